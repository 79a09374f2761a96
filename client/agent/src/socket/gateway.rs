//! Reads as the socket does them, with its audit and its behaviour without servers, for callers of another API.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use bytes::Bytes;
use holdfast_client::{Capability, Client, ReadError};
use holdfast_proto::{KeyRange, v1};
use http::uri::PathAndQuery;
use prost::Message;
use tokio::{sync::watch, task::JoinSet, time::sleep};
use tonic::{Code, Response, Status};

use super::{PreloadedMirrors, Reachability, Shared, forward};
use crate::{settings::AllowEntry, values::MirrorPool};

/// The servers, or else the agent's mirrors. It authorizes nothing.
pub(crate) struct Gateway {
    pub(super) shared: Arc<Shared>,
    /// Set from a read that found no quorum until one is seen again, so that only the first reads wait.
    lacks_quorum: Arc<watch::Sender<bool>>,
}

/// The entries of a range at one revision.
pub(crate) struct Snapshot {
    pub(crate) entries: Vec<v1::Entry>,
    pub(crate) revision: u64,
    /// Of a key directly below the prefix. Mirrors and nodes of earlier releases know none.
    pub(crate) last_deletion: Option<v1::Entry>,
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
            mirrors: PreloadedMirrors::default(),
            reachability: Reachability::new(),
        });
        for (prefix, reveals) in AllowEntry::mirrors(allowed) {
            let (shared, pool) = (Arc::clone(&shared), Arc::clone(pool));
            tasks.spawn(async move { shared.mirrors.open(&pool, prefix, reveals).await });
        }
        let probing = Arc::clone(&shared);
        tasks.spawn(async move { probing.reachability.probe(&probing.client).await });
        let lacks_quorum = Arc::new(watch::Sender::new(false));
        tasks.spawn(await_quorum(client.clone(), Arc::clone(&lacks_quorum)));
        Self {
            shared,
            lacks_quorum,
        }
    }

    /// Reads linearizably, and without a quorum what is left. `revision` 0 is the newest.
    pub(crate) async fn read(
        &self,
        range: &KeyRange,
        revision: u64,
        keys_only: bool,
    ) -> Result<Snapshot, Status> {
        if !self.shared.reachability.is_unreachable() && !*self.lacks_quorum.borrow() {
            match self.read_pages(range, revision, keys_only, false).await {
                Err(status) if status.code() == Code::Unavailable => {
                    _ = self.lacks_quorum.send_replace(true)
                }
                result => return result,
            }
        }
        // After a start without servers, the mirrors take a moment to turn to their caches.
        let limit = self.shared.reachability.started + START_TIME;
        while self.shared.mirrors.covering(range).is_none() && Instant::now() < limit {
            sleep(POLL_INTERVAL).await;
        }
        self.read_pages(range, revision, keys_only, true).await
    }

    /// Reads only with a quorum.
    pub(crate) async fn read_current(&self, range: &KeyRange) -> Result<Snapshot, Status> {
        let snapshot = self.read_pages(range, 0, false, false).await?;
        self.lacks_quorum.send_if_modified(std::mem::take);
        Ok(snapshot)
    }

    /// Opens exactly this version of a secret, in the name of `caller`.
    pub(crate) async fn reveal(
        &self,
        entry: &v1::Entry,
        is_stale: bool,
        caller: &str,
    ) -> Result<Bytes, Status> {
        let request = v1::RevealRequest {
            key: entry.key.clone(),
            revision: entry.modified,
            consistency: consistency(is_stale),
            ..v1::RevealRequest::default()
        };
        let path = PathAndQuery::from_static("/holdfast.v1.Secrets/Reveal");
        let response = forward::reveal_for(&self.shared, &path, request, caller, TIMEOUT).await?;
        Ok(decode::<v1::RevealResponse>(response)?.plaintext)
    }

    async fn read_pages(
        &self,
        range: &KeyRange,
        revision: u64,
        keys_only: bool,
        is_stale: bool,
    ) -> Result<Snapshot, Status> {
        let path = PathAndQuery::from_static("/holdfast.v1.Kv/Range");
        let mut range = range.clone();
        let mut snapshot = Snapshot {
            entries: Vec::new(),
            last_deletion: None,
            revision,
            is_stale,
        };
        loop {
            let request = v1::RangeRequest {
                range: Some(range.clone().into()),
                keys_only,
                last_deletion: snapshot.entries.is_empty(),
                revision: snapshot.revision,
                consistency: consistency(is_stale),
                ..v1::RangeRequest::default()
            };
            let page: v1::RangeResponse = decode(
                forward::range(&self.shared, &path, request.encode_to_vec().into(), TIMEOUT)
                    .await?,
            )?;
            snapshot.entries.extend(page.entries);
            snapshot.revision = page.revision;
            snapshot.last_deletion = snapshot.last_deletion.or(page.last_deletion);
            if !page.more {
                return Ok(snapshot);
            }
            range = range.continue_from(page.next_key);
        }
    }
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
    match is_local {
        true => v1::Consistency::Local.into(),
        false => v1::Consistency::Linearizable.into(),
    }
}

fn decode<M: Message + Default>(response: Response<Bytes>) -> Result<M, Status> {
    M::decode(response.into_inner())
        .map_err(|_| Status::internal("the server's response is malformed"))
}

/// Longer than a failover on the slowest supported links.
const TIMEOUT: Duration = Duration::from_secs(5);
const START_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(50);
