//! Answers the requests of peers. The server authorizes the callers.

use std::{pin::Pin, sync::Arc};

use futures::{Stream, StreamExt as _, stream};
use holdfast_proto::{NodeId, peer::v1 as wire};
use prost::Message as _;
use tokio::sync::{mpsc, watch};
use tonic::{Request, Response, Status, Streaming};

use crate::{
    barrier::Barrier,
    election::Elections,
    failure_detector::FailureDetector,
    peer::{log_check::LogCheck, receive_append, receive_snapshot},
    propose::{Local, Outcome},
    record::{RecordError, log_id_from_wire, log_id_to_wire, vote_from_wire, vote_to_wire},
    types::{LogId, Raft, TransferLeaderRequest, VoteRequest, VoteResponse, node_of},
};

/// `holdfast.peer.v1.Raft`.
#[derive(Clone)]
pub(crate) struct PeerService {
    pub(crate) raft: Raft,
    pub(crate) local: Local,
    pub(crate) barrier: Barrier,
    pub(crate) store: holdfast_disk::Store,
    pub(crate) detector: FailureDetector,
    pub(crate) elections: Elections,
    pub(crate) log_check: Arc<LogCheck>,
    pub(crate) failure: watch::Receiver<Option<String>>,
}

impl PeerService {
    /// Waits until this node takes part in consensus.
    async fn started(&self) -> Result<(), Status> {
        if let Some(why) = self.failure.borrow().as_ref() {
            return Err(stopped(why));
        }
        self.log_check.started().await;
        Ok(())
    }

    async fn may_support(&self, candidate: u64, last: Option<LogId>) -> Result<(), Status> {
        self.started().await?;
        let checked = self.elections.may_support(candidate, last);
        checked.map_err(Status::failed_precondition)
    }
}

type Answers<T> = Pin<Box<dyn Stream<Item = Result<T, Status>> + Send>>;

#[tonic::async_trait]
impl wire::raft_server::Raft for PeerService {
    type AppendStream = Answers<wire::AppendResponse>;
    type ForwardStream = Answers<wire::ForwardReplies>;
    type ReadIndexStream = Answers<wire::ReadIndexResponse>;

    async fn append(
        &self,
        request: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>, Status> {
        self.started().await?;
        let answers = receive_append::receive(self, request.into_inner());
        Ok(Response::new(Box::pin(answers.map(Ok))))
    }

    async fn vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteResponse>, Status> {
        let mut request = vote_request(request.into_inner())?;
        self.may_support(node_of(&request.vote), request.last_log_id)
            .await?;
        // Every candidate has a quorum of pre-votes or the consent of the leader, so the lease does not matter. Consensus
        // ignores it only for a transfer from the leader that this node follows.
        let own = self.raft.with_raft_state(|state| *state.vote_ref());
        request.leadership_transfer_from = Some(own.await.map_err(stopped)?);
        let answer = self.raft.vote(request).await.map_err(stopped)?;
        Ok(Response::new(vote_response(&answer)))
    }

    async fn pre_vote(
        &self,
        request: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteResponse>, Status> {
        let request = vote_request(request.into_inner())?;
        self.may_support(node_of(&request.vote), request.last_log_id)
            .await?;
        let answer = self.elections.pre_vote(&request);
        Ok(Response::new(vote_response(&answer)))
    }

    async fn ping(
        &self,
        request: Request<wire::PingRequest>,
    ) -> Result<Response<wire::PingResponse>, Status> {
        let has_stopped = self.failure.borrow().is_some();
        let mut log = None;
        if let Some(theirs) = request.into_inner().log.filter(|_| !has_stopped) {
            log = Some(self.log_check.answer(theirs).await);
        }
        let evidence = self.detector.suspicion.evidence();
        Ok(Response::new(wire::PingResponse {
            vote: evidence.vote.as_ref().map(vote_to_wire),
            suspects: evidence.is_suspected || has_stopped,
            log,
        }))
    }

    async fn install_snapshot(
        &self,
        request: Request<Streaming<wire::SnapshotChunk>>,
    ) -> Result<Response<wire::SnapshotResponse>, Status> {
        self.started().await?;
        let (forks, chunks) = (&self.log_check.forks, request.into_inner());
        let answer = receive_snapshot::receive(&self.raft, &self.store, forks, chunks).await?;
        Ok(Response::new(answer))
    }

    async fn transfer_leader(
        &self,
        request: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderResponse>, Status> {
        let request = request.into_inner();
        self.may_support(*self.raft.node_id(), self.log_check.last())
            .await?;
        let request = TransferLeaderRequest::new(
            vote_from_wire(request.from).map_err(|error| malformed(&error))?,
            request.to,
            request.last.as_ref().map(log_id_from_wire),
        );
        let answer = self
            .raft
            .handle_transfer_leader(request)
            .await
            .map_err(stopped)?;
        Ok(Response::new(wire::TransferLeaderResponse {
            accepted: answer.is_ok(),
        }))
    }

    async fn forward(
        &self,
        request: Request<Streaming<wire::ForwardBatch>>,
    ) -> Result<Response<Self::ForwardStream>, Status> {
        let (answers, outgoing) = mpsc::unbounded_channel();
        tokio::spawn(propose_forwarded(
            self.local.clone(),
            request.into_inner(),
            answers,
        ));
        Ok(Response::new(Box::pin(batches(outgoing).map(Ok))))
    }

    async fn read_index(
        &self,
        request: Request<Streaming<wire::ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexStream>, Status> {
        let requests = request.into_inner();
        let answers = stream::unfold(
            (requests, self.barrier.clone()),
            |(mut requests, barrier)| async move {
                let request = requests.message().await.ok()??;
                let follower = NodeId(request.from);
                // Without a valid vote a quorum is asked.
                let vote = request
                    .vote
                    .and_then(|vote| vote_from_wire(Some(vote)).ok());
                let outcome = match barrier.index_for(follower, vote).await {
                    Ok(index) => wire::read_index_response::Outcome::Index(index),
                    Err(leader) => wire::read_index_response::Outcome::NotLeader(wire::NotLeader {
                        leader: leader.map_or(0, |id| id.0),
                    }),
                };
                let answer = wire::ReadIndexResponse {
                    id: request.id,
                    outcome: Some(outcome),
                };
                Some((Ok(answer), (requests, barrier)))
            },
        );
        Ok(Response::new(Box::pin(answers)))
    }
}

/// Combines replies that are ready. One of a transaction can have half the size of a message, so a message is
/// complete when it exceeds `MAX_REPLY_BYTES`.
fn batches(
    replies: mpsc::UnboundedReceiver<wire::ForwardReply>,
) -> impl Stream<Item = wire::ForwardReplies> {
    stream::unfold(replies, |mut ready| async move {
        let first = ready.recv().await?;
        let mut bytes = first.encoded_len();
        let mut replies = vec![first];
        while bytes < MAX_REPLY_BYTES
            && replies.len() < MAX_REPLIES
            && let Ok(reply) = ready.try_recv()
        {
            bytes += reply.encoded_len();
            replies.push(reply);
        }
        Some((wire::ForwardReplies { replies }, ready))
    })
}

/// Most replies in a message.
const MAX_REPLIES: usize = 512;
const MAX_REPLY_BYTES: usize = 2 * 1024 * 1024;

fn vote_request(request: wire::VoteRequest) -> Result<VoteRequest, Status> {
    let vote = vote_from_wire(request.vote).map_err(|error| malformed(&error))?;
    let last = request.last.as_ref().map(log_id_from_wire);
    Ok(VoteRequest::new(vote, last))
}

fn vote_response(answer: &VoteResponse) -> wire::VoteResponse {
    wire::VoteResponse {
        vote: Some(vote_to_wire(&answer.vote)),
        last: answer.last_log_id.as_ref().map(log_id_to_wire),
        granted: answer.vote_granted,
    }
}

/// Proposes forwarded commands, and sends their replies as they arrive.
async fn propose_forwarded(
    local: Local,
    mut batches: Streaming<wire::ForwardBatch>,
    answers: mpsc::UnboundedSender<wire::ForwardReply>,
) {
    while let Ok(Some(batch)) = batches.message().await {
        for forwarded in batch.proposals {
            let answers = answers.clone();
            let id = forwarded.id;
            local.submit(&forwarded.command, move |outcome| {
                drop(answers.send(forward_reply(id, outcome)));
            });
        }
    }
}

fn forward_reply(id: u64, outcome: Outcome) -> wire::ForwardReply {
    use wire::forward_reply::Outcome as Answer;

    let (mut index, mut term) = (0, 0);
    let outcome = match outcome {
        Outcome::Applied(applied) => {
            (index, term) = (applied.index, applied.term);
            Answer::Reply(applied.reply.into_wire().encode_to_vec().into())
        }
        Outcome::NotLeader(leader) => Answer::NotLeader(wire::NotLeader {
            leader: leader.map_or(0, |id| id.0),
        }),
        Outcome::Refused(why) => Answer::Refused(why),
        Outcome::Unknown(why) => Answer::Unknown(why),
    };
    wire::ForwardReply {
        id,
        outcome: Some(outcome),
        index,
        term,
    }
}

fn malformed(error: &RecordError) -> Status {
    Status::invalid_argument(error.to_string())
}

fn stopped<E: std::fmt::Display>(error: E) -> Status {
    Status::unavailable(format!("consensus has stopped: {error}"))
}
