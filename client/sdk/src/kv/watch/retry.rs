//! What a watch does after its connection has failed.

use std::time::Instant;

use holdfast_proto::{Backoff, Revision};
use tonic::Status;

use super::Watch;
use crate::{
    WatchError,
    error::Failure,
    reason::{self, FailureClass, Reason, describe},
    transport::circuit::jittered,
};

impl Watch {
    /// Handles a lost connection and waits before the next attempt. Returns an error if the watch
    /// has ended.
    pub(super) async fn recover(&mut self, status: Status) -> Result<(), WatchError> {
        let node = self.connection.take().map(|connection| connection.node);
        let node = node.or_else(|| self.avoid.take());
        let since = *self.failing_since.get_or_insert_with(Instant::now);
        self.failures += 1;
        self.met_stranger = reason::is_from_stranger(&status);
        let nodes = self.client.nodes();
        self.timeouts += u32::from(status.code() == tonic::Code::DeadlineExceeded);
        if Reason::of(&status) == Reason::Reverted {
            self.seen
                .record_refusal(reason::found(&status).map_or(0, Revision::get));
            nodes.forget_versions();
        }
        let class = match &node {
            Some(node) => node.classify(&status),
            None => reason::classify(&status),
        };
        if class == FailureClass::Final {
            return Err(Failure::Refused(status).into());
        }
        let last = match &node {
            Some(node) => format!("{}: {}", node.address(), describe(&status)),
            None => describe(&status),
        };
        let all = nodes.len() as u32;
        if class == FailureClass::Untrusted && self.failures >= all {
            return Err(WatchError::Unauthorized { message: last });
        }
        if let Some(node) = &node {
            if !reason::node_is_healthy(&status) {
                nodes.record_unreachable(node, self.connecting_since);
            }
            node.doubt_majority();
            node.note_watch_failure(describe(&status));
            tracing::debug!(last, "watch interrupted");
        }
        self.avoid = node;
        let waited = since.elapsed();
        if self
            .options
            .give_up_after
            .is_some_and(|limit| waited >= limit)
        {
            return Err(WatchError::Unreachable { waited, last });
        }
        if self.failures >= all {
            tokio::time::sleep(jittered(BACKOFF.pause(self.failures / all))).await;
        }
        Ok(())
    }
}

const BACKOFF: Backoff = Backoff::from_millis(20, 1_000);
