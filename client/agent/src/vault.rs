//! A part of Vault's HTTP API, for services in languages without an SDK.
//!
//! | path below `/v1/` | module |
//! |---|---|
//! | `secret/` | `kv`: version 2 of the key-value engine. A path is the [`folder`] of the keys directly below it |
//! | `transit/` | `transit`: [named keys](holdfast_client::transit) |
//! | `sys/`, `auth/token/` | `system`: what clients ask before they begin |
//!
//! Invariants:
//!
//! 1. **Access, audit and the behaviour without servers are those of the socket**, through its [`Grants`](crate::socket::Grants)
//!    and its [`Gateway`].
//! 2. **A body is read only from a caller with a token**, and no web page gets an answer.
//! 3. **No error and no log quotes a token or a value.**
//!
//! Not here: dynamic secrets, policies, namespaces, login methods, TLS.

mod conditions;
mod folder;
mod kv;
mod listener;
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
};
use crate::{
    agent::Agent,
    error::{CommandError, Exit},
    settings::{TokenSettings, VaultSettings},
    socket::Gateway,
    values::MirrorPool,
};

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
    /// By their hashes, so that the time of a search tells nothing about them.
    tokens: BTreeMap<[u8; 32], Token>,
}

impl Vault {
    /// Creates the files of the tokens, and serves in the background.
    pub(crate) async fn open(settings: VaultSettings, agent: &Agent) -> Result<Self, CommandError> {
        let address = settings.listen;
        let listener = TcpListener::bind(address).await;
        let listener = listener.map_err(|error| {
            let why = format!("cannot listen on {address}: {error}; change listen in [vault]");
            CommandError::new(Exit::Failed, why)
        })?;
        let tokens = settings
            .allow
            .iter()
            .map(Token::load)
            .collect::<Result<_, _>>()?;
        let (mut tasks, supervisor) = (JoinSet::new(), &agent.supervisor);
        let access: Vec<_> = settings.allow.iter().map(TokenSettings::access).collect();
        let api = Arc::new(Api {
            client: agent.client.clone(),
            gateway: Gateway::open(&agent.client, &supervisor.mirrors, &access, &mut tasks),
            selector: Selector {
                roles: supervisor.place.roles().to_vec(),
                node: supervisor.place.node_name().map(str::to_owned),
            },
            keys: Keys::open(agent, &settings.allow, &mut tasks),
            tokens,
        });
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
        let token = request
            .token()
            .and_then(|token| self.tokens.get(&token::hash(token)));
        let token = token.ok_or_else(|| {
            Failure::denied("the token is missing or wrong; read it from its file again")
        })?;
        let path = request.path.clone();
        match path.split_once('/') {
            Some(("secret", path)) => kv::route(self, token, path, &mut request).await,
            Some(("transit", path)) => transit::route(self, token, path, &mut request).await,
            _ => system::with_token(token, &request),
        }
    }
}
