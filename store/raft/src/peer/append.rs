//! Sends appends and heartbeats to a peer.
//!
//! Consensus opens a new "stream" for every heartbeat and after every error. Here they all share one gRPC
//! stream, whose answers carry the sequence number of their request. Consensus limits neither the bytes in flight
//! nor the wait for an answer. Here a stream and its connection are closed when answers stop, not when they are late.
//!
//! Consensus takes an answer as valid for every request up to the log id in it, and assumes that the peer
//! followed this leader when the last of them was *sent*. But a request without entries ends where the previous
//! one ended, so an old answer would also confirm it. After a pause in which another leader was elected, a
//! leader could then confirm a read with an answer from before the pause. [`Session::next_matched`] therefore
//! delays such an answer until the later request has its own.

use std::{collections::VecDeque, pin::Pin, sync::Arc};

use futures::{Stream, StreamExt as _, stream};
use holdfast_proto::peer::v1 as wire;
use prost::Message as _;
use tokio::{
    sync::mpsc,
    time::{Instant, Sleep, sleep_until, timeout},
};
use tokio_stream::wrappers::ReceiverStream;
use tonic::Streaming;

use crate::{
    options::{PeerNode, Purpose},
    peer::{
        channels::{ANSWER_TIMEOUT, Channels, answer_timeout},
        log_check::LogCheck,
        shortcut::Shortcut,
    },
    record::{entry_to_wire, log_id_from_wire, log_id_to_wire, vote_from_wire, vote_to_wire},
    types::{
        AppendEntriesRequest, LogId, NetworkError, RpcError, StreamAppendError, StreamAppendResult,
        Unreachable, log_id, term_of,
    },
};

/// Most requests without an answer.
const WINDOW: usize = 64;
/// No more requests are sent while those without an answer have this size, bytes.
const WINDOW_BYTES: usize = 4 * 1024 * 1024;

/// The stream to one peer for one purpose.
pub(crate) struct AppendLink {
    channels: Arc<Channels>,
    log_check: Arc<LogCheck>,
    peer: PeerNode,
    purpose: Purpose,
    sequence: u64,
    stream: Option<OpenStream>,
}

struct OpenStream {
    requests: mpsc::Sender<wire::AppendRequest>,
    answers: Streaming<wire::AppendResponse>,
    /// Sequence numbers without an answer, and the sizes of their requests. Includes those of earlier sessions.
    unanswered: VecDeque<(u64, usize)>,
    /// When the last answer arrived, or the first request after it was sent.
    progress_at: Instant,
    /// For the first request, so that a peer learns of lost entries before it receives them again.
    summary: Option<wire::LogSummary>,
    shortcut: Shortcut,
}

impl OpenStream {
    /// When the next answer has to be here.
    fn due(&self) -> Option<Instant> {
        let (_, bytes) = self.unanswered.front()?;
        Some(self.progress_at + answer_timeout(*bytes))
    }

    fn has_room(&self) -> bool {
        let bytes: usize = self.unanswered.iter().map(|(_, bytes)| bytes).sum();
        self.unanswered.len() < WINDOW && bytes < WINDOW_BYTES
    }
}

/// A request of a session without an answer.
struct Sent {
    sequence: u64,
    /// The entry before the request's entries.
    previous: Option<LogId>,
    /// The last of its entries, or `previous` if it has none.
    last: Option<LogId>,
}

/// One "stream" of consensus. The gRPC stream outlives it.
struct Session<'a, S> {
    link: &'a mut AppendLink,
    input: Option<S>,
    sent: VecDeque<Sent>,
    /// Answers that have not been returned to consensus: up to where the peer's log matches.
    matched: VecDeque<Option<LogId>>,
    timeout: Pin<Box<Sleep>>,
    is_over: bool,
}

impl AppendLink {
    pub(crate) fn new(
        channels: Arc<Channels>,
        log_check: Arc<LogCheck>,
        peer: PeerNode,
        purpose: Purpose,
    ) -> Self {
        Self {
            channels,
            log_check,
            peer,
            purpose,
            sequence: 0,
            stream: None,
        }
    }

    /// Sends the requests of `input`, and yields their answers in order.
    pub(crate) async fn run<'a, S>(
        &'a mut self,
        mut input: S,
    ) -> Result<impl Stream<Item = Result<StreamAppendResult, RpcError>> + Send + 'a, RpcError>
    where
        S: Stream<Item = AppendEntriesRequest> + Send + Unpin + 'a,
    {
        // Consensus limits its attempts by delaying the first request. Without waiting for it, a peer that
        // refuses connections would be contacted thousands of times a second.
        let mut first = input.next().await;
        self.check_history()?;
        let due = self.stream.as_ref().and_then(OpenStream::due);
        if due.is_some_and(|due| due < Instant::now()) {
            self.close(true);
        }
        if self.stream.is_none() && first.is_some() {
            self.stream = Some(self.connect().await?);
        }
        let known = self.stream.as_mut().zip(first.as_mut());
        let known = known.and_then(|(open, request)| open.shortcut.apply(request));
        let first = first.filter(|_| known.is_none());
        let session = Session {
            timeout: Box::pin(sleep_until(Instant::now() + ANSWER_TIMEOUT)),
            link: self,
            input: first.map(|first| stream::iter([first]).chain(input)),
            sent: VecDeque::new(),
            matched: known.map(Some).into_iter().collect(),
            is_over: false,
        };
        Ok(stream::unfold(session, |mut session| async move {
            let next = session.next().await?;
            Some((next, session))
        }))
    }

    async fn connect(&mut self) -> Result<OpenStream, RpcError> {
        let mut client = self
            .channels
            .client(&self.peer, self.purpose)
            .map_err(|error| unreachable(error.to_string()))?;
        let (requests, outgoing) = mpsc::channel(WINDOW);
        let opening = client.append(ReceiverStream::new(outgoing));
        match timeout(ANSWER_TIMEOUT, opening).await {
            Ok(Ok(response)) => Ok(OpenStream {
                requests,
                answers: response.into_inner(),
                unanswered: VecDeque::new(),
                progress_at: Instant::now(),
                summary: Some(self.log_check.summary(self.peer.id.0)),
                shortcut: Shortcut::default(),
            }),
            Ok(Err(status)) => Err(unreachable(format!(
                "node {} at {}: {}",
                self.peer.id,
                self.peer.address,
                status.message()
            ))),
            Err(_) => {
                self.channels.forget(&self.peer, self.purpose);
                Err(unreachable(format!(
                    "node {} at {} did not accept a stream within {:?}",
                    self.peer.id, self.peer.address, ANSWER_TIMEOUT
                )))
            }
        }
    }

    /// Refuses a peer with another history.
    pub(crate) fn check_history(&self) -> Result<(), RpcError> {
        let checked = self.log_check.forks.check(self.peer.id.0);
        checked.map_err(|why| unreachable(why.to_owned()))
    }

    /// Closes the stream, and its connection if that hangs.
    fn close(&mut self, hangs: bool) {
        self.stream = None;
        if hangs {
            self.channels.forget(&self.peer, self.purpose);
        }
    }
}

impl<S> Session<'_, S>
where
    S: Stream<Item = AppendEntriesRequest> + Send + Unpin,
{
    async fn next(&mut self) -> Option<Result<StreamAppendResult, RpcError>> {
        if self.is_over {
            return None;
        }
        let outcome = self.step().await?;
        if !matches!(outcome, Ok(Ok(_))) {
            self.is_over = true;
        }
        Some(outcome)
    }

    async fn step(&mut self) -> Option<Result<StreamAppendResult, RpcError>> {
        loop {
            if let Some(matched) = self.next_matched() {
                return Some(Ok(Ok(matched)));
            }
            if self.sent.is_empty() && self.input.is_none() {
                return None;
            }
            let Some(open) = self.link.stream.as_mut() else {
                return Some(Err(broken("the stream is closed")));
            };
            let may_send = open.has_room() && self.input.is_some();
            tokio::select! {
                request = next_of(self.input.as_mut()), if may_send => match request {
                    Some(request) => {
                        if let Err(error) = self.send(request) {
                            return Some(Err(error));
                        }
                    }
                    None => self.input = None,
                },
                answer = open.answers.message(), if !open.unanswered.is_empty() => {
                    match self.receive(answer) {
                        Ok(None) => {}
                        Ok(Some(Ok(matched))) => self.matched.push_back(matched),
                        // Consensus repeats requests whose answers it has not received.
                        Ok(Some(Err(refusal))) => return Some(Ok(Err(refusal))),
                        Err(error) => return Some(Err(error)),
                    }
                }
                () = &mut self.timeout, if !open.unanswered.is_empty() => {
                    match open.due() {
                        Some(due) if due > Instant::now() => self.timeout.as_mut().reset(due),
                        _ => {
                            self.link.close(true);
                            return Some(Err(broken("no answer in time")));
                        }
                    }
                }
            }
        }
    }

    /// The next answer that does not also cover a request without an answer.
    fn next_matched(&mut self) -> Option<Option<LogId>> {
        let matched = self.matched.front()?;
        let covers = |next: &Sent| next.last <= *matched;
        if self.sent.front().is_some_and(covers) {
            return None;
        }
        self.matched.pop_front()
    }

    fn send(&mut self, request: AppendEntriesRequest) -> Result<(), RpcError> {
        self.link.sequence += 1;
        let sequence = self.link.sequence;
        let last = request.entries.last().map(|entry| entry.log_id);
        self.sent.push_back(Sent {
            sequence,
            previous: request.prev_log_id,
            last: last.or(request.prev_log_id),
        });
        let Some(open) = self.link.stream.as_mut() else {
            return Err(broken("the stream is closed"));
        };
        let message = wire::AppendRequest {
            sequence,
            vote: Some(vote_to_wire(&request.vote)),
            previous: request.prev_log_id.as_ref().map(log_id_to_wire),
            entries: request.entries.iter().map(entry_to_wire).collect(),
            leader_commit: request.leader_commit.as_ref().map(log_id_to_wire),
            log: open.summary.take(),
        };
        if open.unanswered.is_empty() {
            open.progress_at = Instant::now();
            self.timeout
                .as_mut()
                .reset(open.progress_at + ANSWER_TIMEOUT);
        }
        open.unanswered.push_back((sequence, message.encoded_len()));
        // The window limits the queue, too, so this fails only if the stream has ended.
        if open.requests.try_send(message).is_err() {
            self.link.close(false);
            return Err(broken("the peer closed the stream"));
        }
        Ok(())
    }

    fn receive(
        &mut self,
        answer: Result<Option<wire::AppendResponse>, tonic::Status>,
    ) -> Result<Option<StreamAppendResult>, RpcError> {
        let answer = match answer {
            Ok(Some(answer)) => answer,
            Ok(None) => {
                self.link.close(false);
                return Err(broken("the peer ended the stream"));
            }
            Err(status) => {
                self.link.close(false);
                return Err(broken(status.message()));
            }
        };
        if let Some(open) = self.link.stream.as_mut() {
            open.progress_at = Instant::now();
            while open
                .unanswered
                .front()
                .is_some_and(|(sequence, _)| *sequence <= answer.sequence)
            {
                open.unanswered.pop_front();
            }
        }
        // Answers to earlier sessions are ignored.
        if self
            .sent
            .front()
            .is_none_or(|sent| sent.sequence != answer.sequence)
        {
            return Ok(None);
        }
        let Some(sent) = self.sent.pop_front() else {
            return Ok(None);
        };
        self.outcome_of(&sent, answer).map(Some)
    }

    fn outcome_of(
        &mut self,
        sent: &Sent,
        answer: wire::AppendResponse,
    ) -> Result<StreamAppendResult, RpcError> {
        use wire::append_response::Outcome;

        self.link.check_history()?;
        match answer.outcome {
            Some(Outcome::Matched(matched)) => {
                let id = if matched.partial {
                    matched.id.as_ref().map(log_id_from_wire)
                } else {
                    sent.last
                };
                if let Some(open) = self.link.stream.as_mut() {
                    let committed = answer.committed.as_ref().map(log_id_from_wire);
                    open.shortcut.answered(id, committed);
                }
                Ok(Ok(id))
            }
            Some(Outcome::Conflict(_)) => {
                // The peer ends the stream after a conflict.
                self.link.close(false);
                let Some(previous) = sent.previous else {
                    return Err(broken("the peer reported a conflict with an empty log"));
                };
                // Consensus uses only the index: it searches below it.
                let index = previous.index.min(answer.next_index.unwrap_or(u64::MAX));
                Ok(Err(StreamAppendError::Conflict(log_id(
                    term_of(&previous),
                    index,
                ))))
            }
            Some(Outcome::HigherVote(vote)) => {
                self.link.close(false);
                let vote =
                    vote_from_wire(Some(vote)).map_err(|error| broken(&error.to_string()))?;
                Ok(Err(StreamAppendError::HigherVote(vote)))
            }
            Some(Outcome::Failed(why)) => {
                self.link.close(false);
                Err(unreachable(why))
            }
            None => {
                self.link.close(false);
                Err(broken("the peer's answer is empty"))
            }
        }
    }
}

async fn next_of<S: Stream + Unpin>(input: Option<&mut S>) -> Option<S::Item> {
    match input {
        Some(input) => input.next().await,
        None => None,
    }
}

/// An error after which consensus retries at once.
fn broken(why: &str) -> RpcError {
    RpcError::Network(NetworkError::from_string(why))
}

/// An error after which consensus retries later.
pub(crate) fn unreachable(why: String) -> RpcError {
    RpcError::Unreachable(Unreachable::from_string(why))
}
