//! Sends requests that only the leader can handle to the leader.

use std::time::{Duration, Instant};

use futures::future::BoxFuture;
use holdfast_proto::peer::v1::node_client::NodeClient;
use holdfast_raft::Leadership;
use tonic::{Code, Status, transport::Channel};

use crate::{
    context::NodeContext,
    status::{self, Reason},
};

/// The current leader.
pub(crate) enum Leader {
    /// This node.
    Here,
    /// Another node.
    There(NodeClient<Channel>),
}

/// Sends a request to the leader and repeats it while the leader changes, until `deadline`. The request
/// must be idempotent.
pub(crate) async fn at_leader<'a, R>(
    context: &NodeContext,
    deadline: Instant,
    ask: impl Fn(Leader) -> BoxFuture<'a, Result<R, Status>>,
) -> Result<R, Status> {
    let mut leaderships = context.replica.leadership();
    loop {
        let leadership = *leaderships.borrow_and_update();
        let leader = match leadership.leader {
            Some(leader) if leader == context.id => {
                leadership.is_self_ready.then_some(Leader::Here)
            }
            Some(leader) => match context.peer(leader) {
                Some(peer) => Some(Leader::There(context.peers.client(&peer)?)),
                None => None,
            },
            None => None,
        };
        if let Some(leader) = leader {
            // A frozen leader never answers.
            let is_replaced =
                |now: &Leadership| now.leader.is_some() && now.leader != leadership.leader;
            let answer = tokio::select! {
                biased;
                answer = ask(leader) => answer,
                true = async { leaderships.wait_for(is_replaced).await.is_ok() } => continue,
            };
            match answer {
                Err(status) if status.code() == Code::Unavailable => {}
                answer => return answer,
            }
        }
        if Instant::now() >= deadline {
            return Err(Reason::NoQuorum
                .status("no leader responded in time; retry (or check `kvctl status`)"));
        }
        tokio::select! {
            _ = leaderships.changed() => {}
            () = tokio::time::sleep(RETRY_INTERVAL) => {}
            () = context.closing.cancelled() => return Err(status::closing()),
        }
    }
}

/// The error of a node that is not the leader.
pub fn not_leader() -> Status {
    Reason::NotLeader.status("this node is not the leader; send the request to the leader")
}

/// Limits a transfer of leadership.
pub(crate) const TRANSFER_TIMEOUT: Duration = Duration::from_secs(4);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);
