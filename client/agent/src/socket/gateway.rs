//! Reads as the socket does them, with its audit and its behaviour without servers, for callers of another API.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_client::{Capability, Client, MirrorView, ReadError, Secret, secret::SecretType};
use holdfast_model::layer::Selector;
use holdfast_proto::{KeyRange, folder_versions::FolderVersions, reason::Reason, v1};
use http::uri::PathAndQuery;
use prost::Message;
use tokio::{
    sync::{Mutex, watch},
    task::JoinSet,
    time::sleep,
};
use tonic::{Code, Response, Status};

use super::{
    PreloadedMirrors, Reachability, Shared,
    access::Route,
    answers::NewerAnswers,
    confirmation::{self, Confirmations},
    forward, offline,
};
use crate::{settings::AllowEntry, values::MirrorPool};

/// The servers, or else the agent's mirrors. It authorizes nothing.
pub(crate) struct Gateway {
    pub(super) shared: Arc<Shared>,
    /// Set from a read that found no quorum until one is seen again, so that only the first reads wait.
    lacks_quorum: Arc<watch::Sender<bool>>,
    /// Held while a large secret is revealed. Several would fill a narrow link until every call times out.
    large_reveal: Mutex<()>,
    answers: Arc<NewerAnswers>,
    confirmations: Confirmations,
}

/// What to read below a prefix.
#[derive(Clone, Copy, Default)]
pub(crate) struct Query<'a> {
    pub(crate) prefix: &'a str,
    /// 0 is the newest.
    pub(crate) revision: u64,
    pub(crate) keys_only: bool,
    /// Whether keys in deeper folders are needed. Mirrors always return them.
    pub(crate) is_recursive: bool,
    /// Also reveal the secrets of these layers, in the name of this caller, as far as that needs no further call.
    pub(crate) reveal_for: Option<(&'a str, &'a Selector)>,
}

/// Who answers a read.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Source {
    Quorum,
    /// Or a mirror, if it is newer.
    AnyNode,
}

/// The entries of a range at one revision.
#[derive(Clone, Default)]
pub(crate) struct Snapshot {
    pub(crate) entries: Vec<v1::Entry>,
    pub(crate) revision: u64,
    /// Of a key directly below the prefix. Mirrors know none.
    pub(crate) last_deletion: Option<v1::Entry>,
    /// Mirrors know no skips.
    pub(crate) versions: FolderVersions,
    /// By key, see [`Query::reveal_for`].
    pub(crate) plaintexts: BTreeMap<Bytes, Secret>,
    /// Whether no quorum has confirmed it.
    pub(crate) is_stale: bool,
}

impl Gateway {
    /// Opens the mirrors of these entries in `tasks`.
    pub(crate) fn open(
        client: &Client,
        pool: &Arc<MirrorPool>,
        allowed: &[AllowEntry],
        tasks: &mut JoinSet<()>,
    ) -> Self {
        let shared = Arc::new(Shared {
            client: client.clone(),
            mirrors: PreloadedMirrors::new(AllowEntry::mirrors(allowed)),
            reachability: Reachability::new(),
        });
        for (prefix, reveals) in AllowEntry::mirrors(allowed) {
            let (shared, pool) = (Arc::clone(&shared), Arc::clone(pool));
            tasks.spawn(async move { shared.mirrors.open(&pool, prefix, reveals).await });
        }
        let confirming = Arc::clone(&shared);
        tasks.spawn(async move { confirming.mirrors.confirm_start(&confirming.client).await });
        let probing = Arc::clone(&shared);
        tasks.spawn(async move { probing.reachability.probe(&probing.client).await });
        let lacks_quorum = Arc::new(watch::Sender::new(false));
        tasks.spawn(await_quorum(client.clone(), Arc::clone(&lacks_quorum)));
        let answers = Arc::new(NewerAnswers::default());
        tasks.spawn(Arc::clone(&answers).prune(Arc::clone(&shared)));
        Self {
            confirmations: Confirmations::start(Arc::clone(&shared), tasks),
            shared,
            lacks_quorum,
            large_reveal: Mutex::default(),
            answers,
        }
    }

    /// Reads linearizably, and without a quorum the newest state that is left.
    pub(crate) async fn read(&self, query: Query<'_>) -> Result<Snapshot, Status> {
        let reads_fields = query.revision == 0 && !query.keys_only && !query.is_recursive;
        let reveals = query.reveal_for.is_some();
        if !self.shared.reachability.is_unreachable() && !*self.lacks_quorum.borrow() {
            match self.read_pages(query, Source::Quorum).await {
                Err(status) if status.code() == Code::Unavailable => {
                    _ = self.lacks_quorum.send_replace(true)
                }
                Ok(answer) if reads_fields => {
                    self.answers
                        .record(&self.shared.mirrors, query.prefix, reveals, &answer);
                    return Ok(answer);
                }
                result => return result,
            }
        }
        // After a start without servers, the mirrors take a moment to turn to their caches.
        let limit = self.shared.reachability.started + START_TIME;
        while self.mirrored(query.prefix).is_none() && Instant::now() < limit {
            sleep(POLL_INTERVAL).await;
        }
        let served = self
            .answers
            .find(&self.shared.mirrors, query.prefix, reveals)
            .filter(|_| reads_fields);
        let left = self.read_pages(query, Source::AnyNode).await?;
        Ok(served
            .filter(|served| served.revision > left.revision)
            .unwrap_or(left))
    }

    /// Reads only with a quorum.
    pub(crate) async fn read_current(&self, query: Query<'_>) -> Result<Snapshot, Status> {
        let snapshot = self.read_pages(query, Source::Quorum).await?;
        self.lacks_quorum.send_if_modified(std::mem::take);
        Ok(snapshot)
    }

    /// The view of a mirror that contains the prefix.
    pub(crate) fn mirrored(&self, prefix: &str) -> Option<Arc<MirrorView>> {
        let range = KeyRange::prefix(prefix);
        Some(self.shared.mirrors.covering(&range)?.view())
    }

    /// Opens exactly this version of a secret, in the name of `caller`.
    pub(crate) async fn reveal(
        &self,
        entry: &v1::Entry,
        is_stale: bool,
        caller: &str,
    ) -> Result<Secret, Status> {
        let mut request = v1::RevealRequest {
            key: entry.key.clone(),
            revision: entry.modified,
            consistency: consistency(is_stale),
            ..v1::RevealRequest::default()
        };
        let path = PathAndQuery::from_static("/holdfast.v1.Secrets/Reveal");
        let send = |only_if_small| {
            let request = v1::RevealRequest {
                only_if_small,
                ..request.clone()
            };
            forward::reveal_for(&self.shared, &path, request, caller, is_stale, TIMEOUT)
        };
        let mut response = send(true).await;
        let is_large = |status: &Status| Reason::TooLarge.is_of(status);
        if response.as_ref().is_err_and(is_large) {
            let _turn = self.large_reveal.lock().await;
            // Otherwise each waiting call would add its own timeout.
            if !is_stale && *self.lacks_quorum.borrow() {
                return Err(Status::unavailable(
                    "the cluster has no quorum or does not answer; nothing was changed",
                ));
            }
            response = send(false).await;
        }
        let response = match response {
            // The node that is left has not received this version.
            Err(status) if is_stale && status.code() == Code::OutOfRange => {
                forward::name_caller(&mut request, caller);
                offline::reveal(&self.shared, &request)?
            }
            Err(status) if status.code() == Code::Unavailable => {
                self.lacks_quorum.send_replace(true);
                return Err(status);
            }
            response => decode(response?)?,
        };
        Ok(secret(response.plaintext, response.secret_type))
    }

    async fn read_pages(&self, query: Query<'_>, source: Source) -> Result<Snapshot, Status> {
        let path = PathAndQuery::from_static("/holdfast.v1.Kv/Range");
        let prefix = Bytes::from(query.prefix.to_owned());
        let mut range = KeyRange::prefix(&prefix);
        let mut snapshot = Snapshot {
            revision: query.revision,
            is_stale: source != Source::Quorum,
            ..Snapshot::default()
        };
        let mut first_page = None;
        if let (Some((caller, selector)), 0, Source::Quorum) =
            (query.reveal_for, query.revision, source)
        {
            let confirmed = self
                .confirmations
                .read(&self.shared, query.prefix, caller, selector);
            if let Some(snapshot) = confirmed.await? {
                return Ok(snapshot);
            }
            let folder = self.reveal_folder(prefix.clone(), caller).await?;
            snapshot.plaintexts.extend(
                folder
                    .secrets
                    .into_iter()
                    .map(|it| (it.key, secret(it.plaintext, it.secret_type))),
            );
            first_page = folder.range;
        }
        let folder = if query.is_recursive {
            Bytes::new()
        } else {
            prefix
        };
        loop {
            let request = v1::RangeRequest {
                range: Some(range.clone().into()),
                keys_only: query.keys_only,
                folder: folder.clone(),
                revision: snapshot.revision,
                consistency: consistency(snapshot.is_stale),
                ..v1::RangeRequest::default()
            };
            let page = match (first_page.take(), source) {
                (Some(page), _) => page,
                // `forward::range` would advise a local read, which these callers cannot ask for.
                (None, Source::Quorum) => {
                    let message = request.encode_to_vec().into();
                    decode(
                        forward::forward(&self.shared, &path, Route::Read, message, TIMEOUT)
                            .await?,
                    )?
                }
                (None, Source::AnyNode) => decode(
                    forward::range(&self.shared, &path, request.encode_to_vec().into(), TIMEOUT)
                        .await?,
                )?,
            };
            snapshot.entries.extend(page.entries);
            snapshot.revision = page.revision;
            snapshot.versions = page.version_skips.into();
            snapshot.last_deletion = snapshot.last_deletion.or(page.last_deletion);
            if !page.more {
                return Ok(snapshot);
            }
            range = range.continue_from(page.next_key);
        }
    }

    async fn reveal_folder(
        &self,
        folder: Bytes,
        caller: &str,
    ) -> Result<v1::RevealFolderResponse, Status> {
        let request = v1::RevealFolderRequest {
            folder,
            generated_reason: caller.to_owned(),
        };
        self.call("/holdfast.v1.Secrets/RevealFolder", request)
            .await
    }

    /// Needs a quorum.
    pub(crate) async fn history(&self, prefix: &str) -> Result<v1::FolderHistoryResponse, Status> {
        let folder = prefix.to_owned().into();
        self.call(
            "/holdfast.v1.Secrets/FolderHistory",
            v1::FolderHistoryRequest { folder },
        )
        .await
    }

    /// Of the last change that each mirror has.
    pub(crate) fn mirrored_revisions(&self) -> Vec<u64> {
        self.shared.mirrors.changes()
    }

    /// Needs a quorum.
    pub(crate) async fn versions(&self) -> Result<FolderVersions, Status> {
        let nothing = v1::ConfirmFoldersRequest::default();
        let response: v1::ConfirmFoldersResponse = self.call(confirmation::METHOD, nothing).await?;
        Ok(response.version_skips.into())
    }

    async fn call<M: Message + Default>(
        &self,
        method: &'static str,
        request: impl Message,
    ) -> Result<M, Status> {
        let (path, message) = (PathAndQuery::from_static(method), request.encode_to_vec());
        decode(forward::forward(&self.shared, &path, Route::Read, message.into(), TIMEOUT).await?)
    }
}

fn secret(plaintext: Bytes, secret_type: i32) -> Secret {
    Secret::from(Vec::from(plaintext)).with_type(SecretType::from_wire(secret_type))
}

/// Ends each lack of a quorum. Never returns.
async fn await_quorum(client: Client, lacks_quorum: Arc<watch::Sender<bool>>) {
    let (mut lacks, access) = (
        lacks_quorum.subscribe(),
        client.with_timeout(TIMEOUT).access(),
    );
    while lacks.wait_for(|lacks| *lacks).await.is_ok() {
        // It is linearizable, and needs no right.
        match access
            .can("", Capability::Read, Some(KeyRange::all()))
            .await
        {
            Err(ReadError::Unreachable { .. }) => sleep(POLL_INTERVAL).await,
            _ => _ = lacks_quorum.send_replace(false),
        }
    }
}

fn consistency(is_local: bool) -> i32 {
    if is_local {
        v1::Consistency::Local.into()
    } else {
        v1::Consistency::Linearizable.into()
    }
}

pub(super) fn decode<M: Message + Default>(response: Response<Bytes>) -> Result<M, Status> {
    M::decode(response.into_inner())
        .map_err(|_| Status::internal("the server's response is malformed"))
}

/// Longer than a failover on the slowest supported links.
pub(super) const TIMEOUT: Duration = Duration::from_secs(5);
const START_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
