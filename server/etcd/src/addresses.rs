//! The URLs of the members' etcd listeners.
//!
//! They are set when a node starts and are not replicated, so each member is asked. Its last response
//! is kept for when it is down.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures::future::join_all;
use holdfast_kernel::context::NodeContext;
use holdfast_proto::{NodeId, v1};
use holdfast_raft::PeerNode;
use parking_lot::Mutex;

/// A cache of the members' URLs.
#[derive(Default)]
pub(super) struct Addresses(Mutex<Known>);

/// The last response of each member. The URL is empty if it has no etcd listener.
#[derive(Default)]
struct Known(BTreeMap<NodeId, Reported>);

struct Reported {
    url: Arc<str>,
    at: Instant,
}

impl Addresses {
    /// Returns the known URLs. Members without a recent response are asked, all at once.
    pub(super) async fn of_all(&self, context: &NodeContext) -> BTreeMap<NodeId, Arc<str>> {
        let peers = context.replica.status().nodes;
        let stale: Vec<&PeerNode> = {
            let known = self.0.lock();
            let now = Instant::now();
            let others = peers.iter().filter(|peer| peer.id != context.id);
            others
                .filter(|peer| !known.is_fresh(peer.id, now))
                .collect()
        };
        let answers = join_all(stale.into_iter().map(|peer| async move {
            let url = tokio::time::timeout(
                context.peer_timeout(peer.id, REQUEST_TIMEOUT),
                request_url(context, peer),
            )
            .await
            .ok()??;
            Some((peer.id, url))
        }))
        .await;
        let mut known = self.0.lock();
        known.update(answers.into_iter().flatten(), Instant::now());
        known.keep(|id| peers.iter().any(|peer| peer.id == id));
        let mut all = known.all();
        all.insert(context.id, context.etcd_url.clone());
        all
    }
}

impl Known {
    fn is_fresh(&self, id: NodeId, now: Instant) -> bool {
        let reported = self.0.get(&id);
        reported.is_some_and(|reported| now.saturating_duration_since(reported.at) < CACHE_TTL)
    }

    /// Adds responses. Members without one keep their last URL.
    fn update(&mut self, answers: impl Iterator<Item = (NodeId, Arc<str>)>, at: Instant) {
        for (id, url) in answers {
            self.0.insert(id, Reported { url, at });
        }
    }

    fn keep(&mut self, is_member: impl Fn(NodeId) -> bool) {
        self.0.retain(|id, _| is_member(*id));
    }

    fn all(&self) -> BTreeMap<NodeId, Arc<str>> {
        let urls = self.0.iter().map(|(id, known)| (*id, known.url.clone()));
        urls.collect()
    }
}

async fn request_url(context: &NodeContext, peer: &PeerNode) -> Option<Arc<str>> {
    let mut client = context.peers.client(peer).ok()?;
    let request = v1::StatusRequest { local: true };
    let status = client.status(request).await.ok()?.into_inner();
    let own = status.members.into_iter().next()?;
    Some(own.etcd.into())
}

/// How long a response is used without asking again.
const CACHE_TTL: Duration = Duration::from_secs(5);
const REQUEST_TIMEOUT: Duration = Duration::from_millis(700);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_member_that_is_down_keeps_its_url_until_it_is_removed() {
        let mut known = Known::default();
        let start = Instant::now();
        let urls = [(NodeId(1), "https://one"), (NodeId(2), "https://two")];
        known.update(urls.map(|(id, url)| (id, url.into())).into_iter(), start);
        assert!(known.is_fresh(NodeId(2), start));

        // Later both are asked again, and only the first one responds.
        let later = start + CACHE_TTL * 100;
        assert!(!known.is_fresh(NodeId(2), later));
        known.update([(NodeId(1), "https://moved".into())].into_iter(), later);
        known.keep(|_| true);
        let expected = BTreeMap::from([
            (NodeId(1), "https://moved".into()),
            (NodeId(2), "https://two".into()),
        ]);
        assert_eq!(known.all(), expected);
        assert!(!known.is_fresh(NodeId(2), later), "it is asked each time");

        known.keep(|id| id == NodeId(1));
        assert_eq!(known.all().len(), 1);
    }
}
