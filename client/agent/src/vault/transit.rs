//! Vault's transit engine, with the named keys of the cluster. The agent encrypts; no caller receives a named key.

mod description;
mod warnings;

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use futures::future::join_all;
use holdfast_client::{
    Client, KeptMirrorError, ReadError, default_instance,
    transit::{TransitError, TransitKey, TransitName},
};
use holdfast_proto::Backoff;
use http::StatusCode;
use serde_json::{Map, Value as Json, json};
use tokio::{sync::watch, task::JoinSet};
use zeroize::Zeroizing;

use super::{
    Api,
    reply::{Failure, Reply},
    request::{Operation, Request},
    token::Token,
    version,
};
use crate::{agent::Agent, error::chain, settings::TokenSettings};

/// The keys that tokens may use.
pub(super) struct Keys(BTreeMap<TransitName, watch::Receiver<Option<Opened>>>);

/// The result of the last attempt to open a key.
type Opened = Result<TransitKey, (StatusCode, String)>;

#[derive(Clone, Copy)]
enum Action {
    Encrypt,
    Decrypt,
    Rewrap,
    DataKey,
    /// Without its plaintext.
    WrappedDataKey,
}

impl Keys {
    /// Opens them in `tasks`, from a server or from the cache.
    pub(super) fn open(agent: &Agent, tokens: &[TokenSettings], tasks: &mut JoinSet<()>) -> Self {
        let mut keys = BTreeMap::new();
        for name in tokens.iter().flat_map(|token| &token.transit) {
            keys.entry(name.clone()).or_insert_with(|| {
                let (opened, receiver) = watch::channel(None);
                let cache = agent.supervisor.state.join(super::KEY_CACHE);
                let instance = default_instance(agent.supervisor.place.node_name());
                tasks.spawn(open(
                    agent.client.clone(),
                    name.clone(),
                    cache,
                    instance,
                    opened,
                ));
                receiver
            });
        }
        Self(keys)
    }

    /// Those that are missing or denied. An open key reports by itself.
    pub(super) fn problems(&self) -> Vec<String> {
        let problems = self
            .0
            .iter()
            .filter_map(|(name, opened)| match &*opened.borrow() {
                Some(Err((_, why))) => Some(format!("cannot use the named key {name}: {why}")),
                _ => None,
            });
        problems.collect()
    }

    async fn get(&self, name: &TransitName) -> Result<TransitKey, Failure> {
        let mut opened = self.0.get(name).ok_or_else(Failure::not_found)?.clone();
        // After the agent's start, the first attempt may still run.
        let first = tokio::time::timeout(OPEN_TIMEOUT, opened.wait_for(Option::is_some)).await;
        let opened = first
            .ok()
            .and_then(Result::ok)
            .and_then(|opened| opened.clone());
        let opened = opened.ok_or_else(|| {
            Failure::unavailable(format!("the key {name} has not arrived here yet"))
        })?;
        opened.map_err(|(status, why)| Failure::new(status, why))
    }
}

/// Tries until it succeeds. The key then follows the cluster, and its rights, by itself.
async fn open(
    client: Client,
    name: TransitName,
    cache: PathBuf,
    instance: String,
    opened: watch::Sender<Option<Opened>>,
) {
    let mut pause = BACKOFF.pauses();
    loop {
        let loader = client.transit().key(name.clone(), REASON);
        let key = loader.cache(&cache).instance(&instance).open().await;
        let key = key.map_err(|error| (status(&error), chain(&error)));
        opened.send_replace(Some(key.clone()));
        let Err((_, why)) = key else { return };
        tracing::warn!(%name, why, "cannot open a named key yet");
        tokio::time::sleep(pause()).await;
    }
}

pub(super) async fn route(
    api: &Api,
    token: &Token,
    path: &str,
    request: &mut Request,
) -> Result<Reply, Failure> {
    if request.operation == Operation::List && path.trim_end_matches('/') == "keys" {
        return description::list(api, token).await;
    }
    let (endpoint, name) = path.rsplit_once('/').ok_or_else(Failure::unsupported)?;
    let action = match (request.operation, endpoint) {
        (Operation::Write, "encrypt") => Some(Action::Encrypt),
        (Operation::Write, "decrypt") => Some(Action::Decrypt),
        (Operation::Write, "rewrap") => Some(Action::Rewrap),
        (Operation::Write, "datakey/plaintext") => Some(Action::DataKey),
        (Operation::Write, "datakey/wrapped") => Some(Action::WrappedDataKey),
        (Operation::Read | Operation::Write, "keys") => None,
        _ => return Err(Failure::unsupported()),
    };
    let name = token
        .transit
        .iter()
        .find(|allowed| allowed.as_str() == name);
    let name = name.ok_or_else(|| {
        Failure::denied("the [[vault.allow]] of this token does not name this key in transit")
    })?;
    let (body, key) = (request.json().await?, api.keys.get(name).await?);
    // A key that is not derived ignores any context, as in Vault.
    let ignores_context =
        warnings::has(&body, "context") && key.versions().await.is_ok_and(|key| !key.is_derived);
    let reply = match action {
        Some(action) => apply_all(action, &key, &body, ignores_context).await?,
        None if request.operation == Operation::Read => description::read(&key).await?,
        None => description::create(&key, &body).await?,
    };
    Ok(warnings::of(&body, ignores_context).fold(reply, Reply::warn))
}

/// Applies an action to the body, or to each item of its batch.
async fn apply_all(
    action: Action,
    key: &TransitKey,
    body: &Map<String, Json>,
    ignores_context: bool,
) -> Result<Reply, Failure> {
    let Some(batch) = body.get("batch_input").filter(|batch| !batch.is_null()) else {
        return action
            .apply(key, body, ignores_context)
            .await
            .map(Reply::data);
    };
    let batch = batch.as_array().filter(|batch| !batch.is_empty());
    let batch = batch.ok_or_else(|| Failure::invalid("missing batch input to process"))?;
    let (mut results, mut failures, empty) = (Vec::new(), 0, Map::new());
    for items in batch.chunks(ITEMS_AT_ONCE) {
        let items = Vec::from_iter(items.iter().map(|item| item.as_object().unwrap_or(&empty)));
        let mut applying = Vec::new();
        for item in &items {
            applying.push(action.apply(key, item, ignores_context));
        }
        for (item, applied) in items.iter().zip(join_all(applying).await) {
            let mut result = match applied {
                Ok(result) => result,
                Err(Failure(StatusCode::BAD_REQUEST, why)) => {
                    failures += 1;
                    json!({ "error": why.concat() })
                }
                Err(failure) => return Err(failure),
            };
            result["reference"] = item.get("reference").cloned().unwrap_or_else(|| "".into());
            results.push(result);
            // A large batch must not delay the renewals of leases.
            tokio::task::coop::consume_budget().await;
        }
    }
    let partial = body
        .get("partial_failure_response_code")
        .and_then(Json::as_u64)
        .filter(|_| failures < results.len());
    let partial = partial.and_then(|code| {
        StatusCode::from_u16(
            code.try_into()
                .ok()
                .filter(|code| (200..600).contains(code))?,
        )
        .ok()
    });
    let status = if failures == 0 {
        StatusCode::OK
    } else {
        partial.unwrap_or(StatusCode::BAD_REQUEST)
    };
    Ok(Reply(
        status,
        Reply::data(json!({ "batch_results": results })).1,
    ))
}

impl Action {
    async fn apply(
        self,
        key: &TransitKey,
        item: &Map<String, Json>,
        ignores_context: bool,
    ) -> Result<Json, Failure> {
        let text = |name: &str| item.get(name).and_then(Json::as_str);
        let decoded = |name: &str| {
            let bytes = text(name).map(|text| {
                BASE64_STANDARD
                    .decode(text.replace(['\n', '\r'], ""))
                    .map(Zeroizing::new)
            });
            bytes
                .transpose()
                .map_err(|_| Failure::invalid(format!("failed to base64-decode {name}")))
        };
        let associated = decoded("associated_data")?.unwrap_or_default();
        let ciphertext = || {
            text("ciphertext")
                .filter(|text| !text.is_empty())
                .ok_or_else(|| Failure::invalid("missing ciphertext to decrypt"))
        };
        let context = if ignores_context {
            None
        } else {
            decoded("context")?
        };
        let derived = context.map(|context| key.with_context(&context));
        let key = derived.as_ref().unwrap_or(key);
        let mut result = json!({});
        let encrypted = match self {
            Self::Decrypt => {
                let plaintext = key
                    .decrypt(ciphertext()?, &associated)
                    .await
                    .map_err(failed)?;
                return Ok(json!({ "plaintext": BASE64_STANDARD.encode(plaintext.expose()) }));
            }
            Self::Rewrap => key.rewrap(ciphertext()?, &associated).await,
            Self::DataKey | Self::WrappedDataKey => {
                let plaintext = new_data_key(item)?;
                if matches!(self, Self::DataKey) {
                    result["plaintext"] = BASE64_STANDARD.encode(&plaintext).into();
                }
                key.encrypt(&plaintext, &associated).await
            }
            Self::Encrypt => {
                let plaintext = decoded("plaintext")?
                    .ok_or_else(|| Failure::invalid("missing plaintext to encrypt"))?;
                key.encrypt(&plaintext, &associated).await
            }
        };
        let encrypted = encrypted.map_err(failed)?;
        let version = TransitKey::version_of(&encrypted).unwrap_or_default();
        let asked = item.get("key_version").and_then(version::parse);
        if asked.is_some_and(|asked| ![0, version.into()].contains(&asked)) {
            return Err(Failure::invalid(format!(
                "only the active version, {version}, encrypts; leave out key_version"
            )));
        }
        result["ciphertext"] = encrypted.into();
        result["key_version"] = version.into();
        Ok(result)
    }
}

fn new_data_key(item: &Map<String, Json>) -> Result<Zeroizing<Vec<u8>>, Failure> {
    let bits = item.get("bits").filter(|bits| !bits.is_null());
    let Some(bits @ (128 | 256 | 512)) = bits.map_or(Some(256), version::parse) else {
        return Err(Failure::invalid("invalid bit length; use 128, 256 or 512"));
    };
    let mut key = Zeroizing::new(vec![0; bits as usize / 8]);
    getrandom::fill(&mut key).map_err(Failure::unavailable)?;
    Ok(key)
}

fn failed(error: TransitError) -> Failure {
    Failure::new(status(&error), chain(&error))
}

fn status(error: &TransitError) -> StatusCode {
    match error {
        TransitError::Open(KeptMirrorError::Read(ReadError::Denied { .. }))
        | TransitError::Read(ReadError::Denied { .. }) => StatusCode::FORBIDDEN,
        TransitError::Open(_) | TransitError::Read(_) | TransitError::Unavailable { .. } => {
            StatusCode::SERVICE_UNAVAILABLE
        }
        _ => StatusCode::BAD_REQUEST,
    }
}

/// In the audit log.
const REASON: &str = "kvagent encrypts and decrypts with it for services of this node";
/// Their rewraps share a question to the cluster.
const ITEMS_AT_ONCE: usize = 128;
const OPEN_TIMEOUT: Duration = Duration::from_secs(10);
const BACKOFF: Backoff = Backoff::from_millis(1_000, 5_000);
