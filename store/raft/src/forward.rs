//! Forwards a follower's proposals to the leader, over one stream. Proposals that arrive together share a
//! message.
//!
//! The stream ends when it breaks, when answers stop, or when the leader changes. Proposals that
//! were sent and not answered are then *unknown*; others were not accepted.

use std::{
    collections::HashMap,
    sync::{
        Arc,
        atomic::{AtomicU8, Ordering},
    },
};

use bytes::Bytes;
use holdfast_core::Reply;
use holdfast_proto::{
    NodeId,
    log::v1 as log,
    peer::v1::{self as wire, forward_reply::Outcome as Answer},
};
use prost::Message as _;
use tokio::{
    sync::{mpsc, oneshot, watch},
    time::{Instant, sleep_until, timeout, timeout_at},
};
use tokio_stream::wrappers::UnboundedReceiverStream;
use tonic::Streaming;

use crate::{
    leadership::replaced,
    options::{PeerNode, Purpose},
    peer::channels::{ANSWER_TIMEOUT, Channels, answer_timeout},
    propose::{Applied, Outcome},
    status::Leadership,
};

/// Most proposals in a message.
const MAX_BATCH: usize = 512;
/// Most bytes of proposals in a message, unless a single one is larger.
const MAX_BATCH_BYTES: usize = 256 * 1024;
/// No more proposals are sent while those without an answer have this size, bytes.
const WINDOW_BYTES: usize = 16 * 1024 * 1024;

/// Passes proposals to the task that forwards them; clones share it. The queue needs no limit: each proposal has a
/// caller that waits for its answer.
#[derive(Clone)]
pub(crate) struct ForwardQueue(mpsc::UnboundedSender<Proposal>);

struct Proposal {
    command: Bytes,
    answer: oneshot::Sender<Outcome>,
    /// `WAITING`, `SENT` or `WITHDRAWN`.
    stage: Arc<AtomicU8>,
}

const WAITING: u8 = 0;
const SENT: u8 = 1;
const WITHDRAWN: u8 = 2;

impl ForwardQueue {
    /// The handle, and the task that the caller must run.
    pub(crate) fn new(
        channels: Arc<Channels>,
        leader: impl Fn() -> Option<PeerNode> + Send + Sync + 'static,
        leadership: watch::Receiver<Leadership>,
    ) -> (Self, impl Future<Output = ()> + Send) {
        let (proposals, queue) = mpsc::unbounded_channel();
        let task = Forwarder {
            channels,
            leader: Box::new(leader),
            leadership,
            queue,
            stream: None,
            pending: HashMap::new(),
            pending_bytes: 0,
            next_id: 0,
        };
        (Self(proposals), task.run())
    }

    /// Makes one attempt to propose a command.
    pub(crate) async fn propose(&self, command: Bytes, deadline: Instant) -> Outcome {
        let (answer, outcome) = oneshot::channel();
        let stage = Arc::new(AtomicU8::new(WAITING));
        let proposal = Proposal {
            command,
            answer,
            stage: stage.clone(),
        };
        if self.0.send(proposal).is_err() {
            return Outcome::NotLeader(None);
        }
        match timeout_at(deadline, outcome).await {
            Ok(Ok(outcome)) => outcome,
            Ok(Err(_)) => Outcome::Unknown("the replica stopped".to_owned()),
            Err(_) => {
                let was = stage.swap(WITHDRAWN, Ordering::AcqRel);
                if was == WAITING {
                    Outcome::NotLeader(None)
                } else {
                    Outcome::Unknown("the leader did not answer in time".to_owned())
                }
            }
        }
    }
}

struct Forwarder {
    channels: Arc<Channels>,
    leader: Box<dyn Fn() -> Option<PeerNode> + Send + Sync>,
    leadership: watch::Receiver<Leadership>,
    queue: mpsc::UnboundedReceiver<Proposal>,
    stream: Option<LeaderStream>,
    /// Proposals without an answer, and their sizes.
    pending: HashMap<u64, (oneshot::Sender<Outcome>, usize)>,
    pending_bytes: usize,
    next_id: u64,
}

struct LeaderStream {
    leader: PeerNode,
    batches: mpsc::UnboundedSender<wire::ForwardBatch>,
    answers: Streaming<wire::ForwardReplies>,
    /// When the leader last answered, or when the oldest unanswered message was sent.
    last_answer: Instant,
}

enum Event {
    Queued,
    Closed,
    Answers(Result<Option<wire::ForwardReplies>, tonic::Status>),
    LeaderChanged,
    Timeout,
}

impl Forwarder {
    async fn run(mut self) {
        let mut proposals = Vec::with_capacity(MAX_BATCH);
        loop {
            match self.event(&mut proposals).await {
                Event::Closed => return,
                Event::Queued => self.send(&mut proposals).await,
                Event::Answers(Ok(Some(replies))) => self.answer(replies),
                Event::Answers(Ok(None)) => self.end_stream("the leader ended the stream", false),
                Event::Answers(Err(status)) => {
                    let why = format!("the stream to the leader broke: {}", status.message());
                    self.end_stream(&why, false);
                }
                Event::LeaderChanged => self.check_leader(),
                Event::Timeout => self.end_stream("the leader stopped answering", true),
            }
        }
    }

    async fn event(&mut self, proposals: &mut Vec<Proposal>) -> Event {
        let awaits_answer = !self.pending.is_empty();
        let timeout_at = self.stream.as_ref().map_or_else(Instant::now, |stream| {
            stream.last_answer + answer_timeout(self.pending_bytes)
        });
        let has_stream = self.stream.is_some();
        let answers = async {
            match self.stream.as_mut() {
                Some(stream) => stream.answers.message().await,
                None => Ok(None),
            }
        };
        tokio::select! {
            count = self.queue.recv_many(proposals, MAX_BATCH), if self.pending_bytes < WINDOW_BYTES => {
                if count == 0 { Event::Closed } else { Event::Queued }
            }
            answers = answers, if has_stream => Event::Answers(answers),
            changed = self.leadership.changed() => match changed {
                Ok(()) => Event::LeaderChanged,
                Err(_) => Event::Closed,
            },
            () = sleep_until(timeout_at), if awaits_answer => Event::Timeout,
        }
    }

    /// Ends the stream to a previous leader, which may never answer.
    fn check_leader(&mut self) {
        let leader = self.leadership.borrow_and_update().leader;
        let led_by = self.stream.as_ref().map(|stream| stream.leader.id);
        if leader.is_some() && led_by.is_some() && leader != led_by {
            self.end_stream("the leader changed before the write was confirmed", false);
        }
    }

    async fn send(&mut self, proposals: &mut Vec<Proposal>) {
        if let Err(leader) = self.connect().await {
            for proposal in proposals.drain(..) {
                drop(proposal.answer.send(Outcome::NotLeader(leader)));
            }
            return;
        }
        let mut batch = wire::ForwardBatch::default();
        let mut bytes = 0;
        let mut batches = Vec::new();
        if self.pending.is_empty()
            && let Some(stream) = self.stream.as_mut()
        {
            stream.last_answer = Instant::now();
        }
        for proposal in proposals.drain(..) {
            let sent =
                proposal
                    .stage
                    .compare_exchange(WAITING, SENT, Ordering::AcqRel, Ordering::Acquire);
            if sent.is_err() {
                continue;
            }
            self.next_id += 1;
            self.pending
                .insert(self.next_id, (proposal.answer, proposal.command.len()));
            self.pending_bytes += proposal.command.len();
            if bytes > 0 && bytes + proposal.command.len() > MAX_BATCH_BYTES {
                batches.push(std::mem::take(&mut batch));
                bytes = 0;
            }
            bytes += proposal.command.len();
            batch.proposals.push(wire::Forwarded {
                id: self.next_id,
                command: proposal.command,
            });
        }
        batches.push(batch);
        for batch in batches {
            let Some(stream) = self.stream.as_ref() else {
                return;
            };
            if stream.batches.send(batch).is_err() {
                self.end_stream("the leader closed the stream", false);
            }
        }
    }

    /// Ensures that there is a stream to the leader. The error names the leader if it is known.
    async fn connect(&mut self) -> Result<(), Option<NodeId>> {
        let Some(leader) = (self.leader)() else {
            return Err(None);
        };
        if let Some(stream) = &self.stream {
            if stream.leader.id == leader.id {
                return Ok(());
            }
            self.end_stream("the leader changed before the write was confirmed", false);
        }
        let Ok(mut client) = self.channels.client(&leader, Purpose::Append) else {
            return Err(None);
        };
        let (batches, outgoing) = mpsc::unbounded_channel();
        let opening = client.forward(UnboundedReceiverStream::new(outgoing));
        let opened = tokio::select! {
            opened = timeout(ANSWER_TIMEOUT, opening) => opened,
            () = replaced(&mut self.leadership, Some(leader.id)) => return Err(None),
        };
        match opened {
            Ok(Ok(response)) => {
                self.stream = Some(LeaderStream {
                    leader,
                    batches,
                    answers: response.into_inner(),
                    last_answer: Instant::now(),
                });
                Ok(())
            }
            Ok(Err(status)) => {
                tracing::debug!(
                    leader = leader.id.0,
                    "the leader refused the stream: {}",
                    status.message()
                );
                Err(None)
            }
            Err(_) => {
                self.channels.forget(&leader, Purpose::Append);
                Err(None)
            }
        }
    }

    fn answer(&mut self, replies: wire::ForwardReplies) {
        if let Some(stream) = self.stream.as_mut() {
            stream.last_answer = Instant::now();
        }
        for reply in replies.replies {
            if let Some((waiting, bytes)) = self.pending.remove(&reply.id) {
                self.pending_bytes -= bytes;
                drop(waiting.send(outcome(reply)));
            }
        }
    }

    /// Ends the stream, and its connection if that hangs. Unanswered proposals become unknown.
    fn end_stream(&mut self, why: &str, hangs: bool) {
        if let Some(stream) = self.stream.take()
            && hangs
        {
            self.channels.forget(&stream.leader, Purpose::Append);
        }
        self.pending_bytes = 0;
        for (_, (waiting, _)) in self.pending.drain() {
            drop(waiting.send(Outcome::Unknown(why.to_owned())));
        }
    }
}

fn outcome(reply: wire::ForwardReply) -> Outcome {
    match reply.outcome {
        Some(Answer::Reply(encoded)) => {
            let decoded = log::Reply::decode(encoded)
                .map_err(|error| error.to_string())
                .and_then(|reply| Reply::from_wire(reply).map_err(|error| error.to_string()));
            match decoded {
                Ok(applied) => Outcome::Applied(Applied {
                    reply: applied,
                    index: reply.index,
                    term: reply.term,
                }),
                Err(why) => Outcome::Unknown(format!("the leader's reply does not decode: {why}")),
            }
        }
        Some(Answer::NotLeader(to)) => {
            Outcome::NotLeader((to.leader != 0).then_some(NodeId(to.leader)))
        }
        Some(Answer::Refused(why)) => Outcome::Refused(why),
        Some(Answer::Unknown(why)) => Outcome::Unknown(why),
        None => Outcome::Unknown("the leader's reply is empty".to_owned()),
    }
}
