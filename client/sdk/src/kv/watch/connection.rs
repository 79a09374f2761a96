//! One connection of a watch to one node.
//!
//! HTTP/2 has one flow-control window per connection, so messages that nobody takes would block all other calls.
//! A task therefore takes them as they arrive. If the program does not read them, the task ends the stream after
//! a few, and the watch continues from its cursor when it is read again.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_proto::v1::{self, watch_request::Request};
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Status, Streaming};

use crate::{
    Client,
    transport::{attempt::Attempt, node::Node},
};

pub(super) struct Connection {
    pub(super) node: Arc<Node>,
    responses: mpsc::Receiver<Result<v1::WatchResponse, Status>>,
    /// Whether the server has confirmed the watch.
    pub(super) created: bool,
    /// When it was opened, or has last delivered a message.
    pub(super) heard_at: Instant,
    requests: mpsc::Sender<v1::WatchRequest>,
}

impl Connection {
    /// Opens the stream in the background, so that a cancelled [`crate::Watch::next`] does not start over.
    pub(super) fn open(
        client: Client,
        node: Arc<Node>,
        create: v1::WatchCreate,
        limit: Duration,
    ) -> Self {
        let (requests, queue) = mpsc::channel(2);
        // Cannot fail: the channel is new and empty.
        let _ = requests.try_send(request(Request::Create(create)));
        let target = Arc::clone(&node);
        let asked = ReceiverStream::new(queue);
        let (queue, received) = mpsc::channel(MAX_UNREAD);
        tokio::spawn(async move {
            client.renew_if_expired(limit).await;
            drop(client);
            // Without a time limit, which would end the watch.
            let mut watch = Attempt::new(&target, limit).watch();
            let opened = tokio::select! {
                opened = tokio::time::timeout(limit, watch.watch(asked)) => opened,
                () = queue.closed() => return,
            };
            let late = |_| {
                Err(Status::deadline_exceeded(format!(
                    "no response within {limit:?}"
                )))
            };
            match opened.unwrap_or_else(late) {
                Ok(responses) => tokio::select! {
                    () = take(responses.into_inner(), queue) => {}
                    () = target.pool.until_replaced() => {}
                },
                Err(status) => drop(queue.send(Err(status)).await),
            }
        });
        Self {
            node,
            responses: received,
            created: false,
            heard_at: Instant::now(),
            requests,
        }
    }

    /// The next message. `None`: the program had stopped reading or the connection was replaced, so the watch has to be
    /// opened again.
    pub(super) async fn next(&mut self) -> Option<Result<v1::WatchResponse, Status>> {
        let response = self.responses.recv().await;
        self.heard_at = Instant::now();
        response
    }

    pub(super) fn request_progress(&self) {
        // If the channel is full, a request is already pending.
        let asked = request(Request::Progress(v1::WatchProgressRequest {}));
        let _ = self.requests.try_send(asked);
    }
}

/// Passes messages on until the stream ends, or nobody reads them.
async fn take(
    mut responses: Streaming<v1::WatchResponse>,
    queue: mpsc::Sender<Result<v1::WatchResponse, Status>>,
) {
    loop {
        let response = tokio::select! {
            response = responses.message() => response,
            () = queue.closed() => return,
        };
        let response = response
            .transpose()
            .unwrap_or_else(|| Err(Status::unavailable("the server ended the watch")));
        let is_end = response.is_err();
        let sent = queue.send_timeout(response, UNREAD_TIMEOUT).await;
        if is_end || sent.is_err() {
            return;
        }
    }
}

/// Messages that wait for the program.
const MAX_UNREAD: usize = 8;
/// How long a program may take for the next message while that many wait. A large snapshot is read more slowly than
/// it arrives, so some patience is needed.
const UNREAD_TIMEOUT: Duration = Duration::from_secs(1);

fn request(request: Request) -> v1::WatchRequest {
    v1::WatchRequest {
        request: Some(request),
    }
}
