//! The watch service. Splits each revision into two messages.

use futures::Stream;
use holdfast_proto::{KeyRange, v1};
use std::pin::Pin;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::{Request, Response, Status, Streaming, async_trait};
use v1::watch_response::Body;

use super::Context;

type Answers = mpsc::Sender<Result<v1::WatchResponse, Status>>;

#[async_trait]
impl v1::watch_server::Watch for Context {
    type WatchStream = Pin<Box<dyn Stream<Item = Result<v1::WatchResponse, Status>> + Send>>;

    async fn watch(
        &self,
        request: Request<Streaming<v1::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        self.apply_local_behavior().await?;
        let mut asked = request.into_inner();
        let Some(v1::watch_request::Request::Create(create)) =
            asked.message().await?.and_then(|message| message.request)
        else {
            return Err(Status::invalid_argument("create first"));
        };
        let (responses, receiver) = mpsc::channel(64);
        let context = self.clone();
        tokio::spawn(async move { context.serve(create, asked, responses).await });
        Ok(Response::new(Box::pin(ReceiverStream::new(receiver))))
    }
}

impl Context {
    async fn serve(
        self,
        create: v1::WatchCreate,
        mut asked: Streaming<v1::WatchRequest>,
        responses: Answers,
    ) -> Option<()> {
        let range = KeyRange::from(create.range?);
        let mut changed = self.shared.changed.subscribe();
        let (newest, compacted) = {
            let state = self.shared.state();
            (state.revision, state.compacted)
        };
        let mut next = match (create.snapshot, create.from) {
            (true, _) | (_, 0) => newest + 1,
            (false, from) => from,
        };
        let created = Body::Created(v1::WatchCreated {
            from: next,
            previous_at_ms: 0,
        });
        self.send(&responses, created).await?;
        let too_old = next <= compacted;
        if too_old {
            let body = Body::Compacted(v1::WatchCompacted { compacted });
            self.send(&responses, body).await?;
        }
        if create.snapshot || too_old {
            next = self.snapshot(&range, &responses).await? + 1;
        }
        loop {
            next = self.deliver(&range, next, &responses).await?;
            tokio::select! {
                _ = changed.changed() => {}
                message = asked.message() => {
                    message.ok()??;
                    self.send(&responses, progress(next)).await?;
                }
                () = tokio::time::sleep(std::time::Duration::from_millis(200)) => {
                    self.apply_local_behavior().await.ok()?;
                    self.send(&responses, progress(next)).await?;
                }
            }
        }
    }

    async fn snapshot(&self, range: &KeyRange, responses: &Answers) -> Option<u64> {
        let (revision, entries) = {
            let state = self.shared.state();
            let all = state.entries.values();
            let inside = all.filter(|entry| range.contains(&entry.key)).cloned();
            (state.revision, inside.collect::<Vec<_>>())
        };
        for entry in entries {
            let part = v1::WatchSnapshot {
                revision,
                entries: vec![entry],
                last: false,
            };
            self.send(responses, Body::Snapshot(part)).await?;
        }
        let last = v1::WatchSnapshot {
            revision,
            entries: Vec::new(),
            last: true,
        };
        self.send(responses, Body::Snapshot(last)).await?;
        Some(revision)
    }

    /// Sends the events starting with `next`. Returns the next revision.
    async fn deliver(&self, range: &KeyRange, next: u64, responses: &Answers) -> Option<u64> {
        let (newest, events) = {
            let state = self.shared.state();
            let new = state.log.iter().filter(|event| {
                let entry = event.entry.as_ref().unwrap();
                entry.modified >= next && range.contains(&entry.key)
            });
            (state.revision, new.cloned().collect::<Vec<_>>())
        };
        let count = events.len();
        for (index, event) in events.into_iter().enumerate() {
            let revision = event.entry.as_ref().unwrap().modified;
            // Like a server with a large revision: an incomplete part first.
            let half = v1::WatchEvents {
                events: vec![event],
                revision: revision - 1,
            };
            self.send(responses, Body::Events(half)).await?;
            let whole = v1::WatchEvents {
                events: Vec::new(),
                revision: if index + 1 == count { newest } else { revision },
            };
            self.send(responses, Body::Events(whole)).await?;
        }
        Some(next.max(newest + 1))
    }

    async fn send(&self, responses: &Answers, body: Body) -> Option<()> {
        let response = v1::WatchResponse {
            header: self.header(),
            body: Some(body),
        };
        responses.send(Ok(response)).await.ok()
    }
}

fn progress(next: u64) -> Body {
    Body::Progress(v1::WatchProgress { revision: next - 1 })
}
