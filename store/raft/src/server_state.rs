//! The vote, the role and the members of this node, for the tasks that wait for a change of them.
//!
//! Consensus publishes them together with the time of the last append, which changes thousands of times a second.

use openraft::async_runtime::watch::WatchReceiver as _;
use tokio::sync::watch;

use crate::types::{ServerMetrics, ServerMetricsReceiver};

/// Closes when consensus stops.
pub(crate) type ServerWatch = watch::Receiver<ServerMetrics>;

/// The receiver, and the task that the caller must run.
pub(crate) fn follow(mut all: ServerMetricsReceiver) -> (ServerWatch, impl Future<Output = ()>) {
    let (changes, receiver) = watch::channel(all.borrow_and_update().clone());
    let following = async move {
        while all.changed().await.is_ok() {
            let now = all.borrow_and_update().clone();
            changes.send_if_modified(|known| {
                known.last_leader_contact = now.last_leader_contact;
                std::mem::replace(known, now) != *known
            });
        }
    };
    (receiver, following)
}

#[cfg(test)]
mod tests {
    use futures::FutureExt as _;
    use openraft::{async_runtime::watch::WatchSender as _, type_config::TypeConfigExt as _};

    use super::*;
    use crate::types::{ServerState, Types, Vote};

    #[tokio::test]
    async fn a_new_leader_wakes_the_tasks_and_an_append_does_not() {
        let mut metrics = ServerMetrics {
            id: 1,
            vote: Vote::new(1, 2),
            state: ServerState::Follower,
            current_leader: None,
            last_leader_contact: None,
            membership_config: Default::default(),
            committed_membership_config: Default::default(),
        };
        let (consensus, all) = Types::watch_channel(metrics.clone());
        let (server, following) = follow(all);
        let mut following = Box::pin(following);
        let mut wakes = |metrics: &ServerMetrics| {
            consensus.send(metrics.clone()).unwrap();
            assert!((&mut following).now_or_never().is_none());
            server.has_changed().unwrap()
        };
        metrics.last_leader_contact = Some(Types::now().into());
        assert!(!wakes(&metrics));
        metrics.current_leader = Some(2);
        assert!(wakes(&metrics));
    }
}
