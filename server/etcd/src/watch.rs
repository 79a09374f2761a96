//! The etcd Watch service: many watches on one stream.
//!
//! A watch has no queue. It is a position in the history, and HTTP/2 flow control requests the next
//! message. Up-to-date watches of a stream advance together and share one read of the changes; a watch
//! that lags catches up alone.
//!
//! Invariants:
//!
//! 1. A watch receives each revision once, in order, and whole unless it asked for fragments.
//! 2. `created` precedes a watch's first event. Responses to requests keep their order.
//! 3. A progress notification is never ahead of an event of the watches that it covers.
//! 4. A watch is canceled as soon as the caller may not read its whole range.
//! 5. A watch at a compacted revision is canceled with a revision from which it can restart.

mod older;
mod requests;
mod stream;
mod watcher;

use std::{pin::Pin, sync::Arc};

use futures::{Stream, stream as streams};
use holdfast_kernel::access::Caller;
use holdfast_proto::etcd::etcdserverpb::{WatchRequest, WatchResponse, watch_server::Watch};
use tonic::{Request, Response, Status, Streaming};

use self::stream::Watches;
use super::{EtcdApi, protocol::NEEDS_LEADER};

/// `etcdserverpb.Watch` of one node.
pub(super) struct WatchService(pub(super) Arc<EtcdApi>);

#[tonic::async_trait]
impl Watch for WatchService {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<WatchResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<Streaming<WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let caller = Caller::of(&request);
        let needs_leader = request.metadata().get(NEEDS_LEADER);
        let needs_leader = needs_leader.is_some_and(|needs| needs == "true");
        let watches = Watches::new(self.0.clone(), caller, request.into_inner(), needs_leader);
        let responses = streams::unfold(Some(Box::new(watches)), |watches| async move {
            let mut watches = watches?;
            match watches.next().await {
                Ok(response) => Some((Ok(response), Some(watches))),
                Err(status) => Some((Err(status), None)),
            }
        });
        Ok(Response::new(Box::pin(responses)))
    }
}
