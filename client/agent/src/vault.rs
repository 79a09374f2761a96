//! A part of Vault's HTTP API, for services in languages without an SDK.
//!
//! | path below `/v1/` | module |
//! |---|---|
//! | `secret/`, or other `kv_mounts` | `kv`: version 2 of the key-value engine. A path is the [`folder`] of the keys directly below it |
//! | `transit/`, or other `transit_mounts` | `transit`: [named keys](holdfast_client::transit) |
//! | `auth/` | `auth`: AppRole logins, and what a token does with itself |
//! | `sys/` | `system`: what clients ask before they begin |
//!
//! Invariants:
//!
//! 1. **Access, audit and the behaviour without servers are those of the socket**, through its [`Grants`](crate::socket::Grants)
//!    and its [`Gateway`].
//! 2. **A body is read only from a caller with a token**, except the small one of a login, and no web page gets an answer.
//! 3. **No error and no log quotes a token or a value.**
//!
//! Not here: dynamic secrets, policies, namespaces, other login methods, TLS.

mod auth;
mod conditions;
mod deletion;
mod folder;
mod kv;
mod listener;
mod logins;
mod metadata;
mod reply;
mod request;
mod system;
mod token;
mod transit;
mod version;
mod write;

use std::{collections::BTreeMap, sync::Arc};

use axum::extract;
use holdfast_client::Client;
use holdfast_model::layer::Selector;
use tokio::{net::TcpListener, task::JoinSet};

use self::{
    reply::{Failure, Reply},
    request::Request,
    token::Token,
    transit::Keys,
    version::KnownVersions,
};
use crate::{
    agent::Agent,
    error::{CommandError, Exit},
    settings::{TokenSettings, VaultSettings},
    socket::Gateway,
    values::MirrorPool,
};

/// The folder in the agent's state with the caches of named keys.
pub(crate) const KEY_CACHE: &str = "cache/transit";

/// The API while it is served. Dropping it stops it.
pub(crate) struct Vault {
    api: Arc<Api>,
    _tasks: JoinSet<()>,
    /// Keeps the cache of the mirrors open.
    _mirrors: Arc<MirrorPool>,
}

/// Shared by all requests.
struct Api {
    client: Client,
    gateway: Gateway,
    selector: Selector,
    keys: Keys,
    versions: KnownVersions,
    /// By their paths, which end with a `/`.
    mounts: Vec<(String, Engine)>,
    /// By their hashes, so that the time of a search tells nothing about them.
    tokens: BTreeMap<[u8; 32], Token>,
}

/// What serves a mount.
enum Engine {
    /// With the prefix of its keys.
    Kv(String),
    Transit,
}

impl Vault {
    /// Creates the files of the tokens, and serves in the background.
    pub(crate) async fn open(settings: VaultSettings, agent: &Agent) -> Result<Self, CommandError> {
        let address = settings.listen;
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|error| {
            let advice = holdfast_os::net::listen_advice(&error);
            let why = format!("cannot listen on {address}: {error}; {advice} (listen in [vault])");
            CommandError::new(Exit::Failed, why)
        })?;
        let tokens = settings
            .allow
            .iter()
            .map(|allow| Token::load(allow, &agent.supervisor.state))
            .collect::<Result<_, _>>()?;
        let (mut tasks, supervisor) = (JoinSet::new(), &agent.supervisor);
        let access: Vec<_> = settings.allow.iter().map(TokenSettings::access).collect();
        let kv = settings
            .kv_mounts
            .into_iter()
            .map(|(name, root)| (name + "/", Engine::Kv(root)));
        let transit = settings
            .transit_mounts
            .into_iter()
            .map(|name| (name + "/", Engine::Transit));
        let api = Arc::new(Api {
            mounts: kv.chain(transit).collect(),
            client: agent.client.clone(),
            gateway: Gateway::open(&agent.client, &supervisor.mirrors, &access, &mut tasks),
            selector: Selector {
                roles: supervisor.place.roles().to_vec(),
                node: supervisor.place.node_name().map(str::to_owned),
            },
            keys: Keys::open(agent, &settings.allow, &mut tasks),
            versions: KnownVersions::load(supervisor.state.join("vault/versions")),
            tokens,
        });
        tasks.spawn(version::maintain(Arc::clone(&api)));
        tasks.spawn(listener::serve(listener, Arc::clone(&api)));
        tracing::info!(%address, "serving clients of Vault");
        Ok(Self {
            api,
            _tasks: tasks,
            _mirrors: Arc::clone(&supervisor.mirrors),
        })
    }

    /// The named keys that it cannot open.
    pub(crate) fn problems(&self) -> Vec<String> {
        self.api.keys.problems()
    }
}

impl Api {
    async fn route(&self, request: extract::Request) -> Result<Reply, Failure> {
        let mut request = Request::parse(request)?;
        if let Some(reply) = system::without_token(self, &request) {
            return Ok(reply);
        }
        if auth::is_login(&request) {
            return auth::login(self, &mut request).await;
        }
        let (token, login) = auth::authenticate(self, &request)?;
        let path = request.path.clone();
        match self.mount(&path) {
            Some((mount, Engine::Kv(root))) => {
                kv::route(self, token, root, &path[mount.len()..], &mut request).await
            }
            Some((mount, Engine::Transit)) => {
                transit::route(self, token, &path[mount.len()..], &mut request).await
            }
            None if path.starts_with("auth/") => auth::route(token, login, request).await,
            None => system::describe_mount(self, &request),
        }
    }

    fn mount(&self, path: &str) -> Option<&(String, Engine)> {
        self.mounts
            .iter()
            .find(|(mount, _)| path.starts_with(mount))
    }
}
