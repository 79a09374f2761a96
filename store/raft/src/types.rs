//! Aliases for openraft's generic types. No other module names its type parameters.

use std::fmt;

use futures::FutureExt as _;
use holdfast_core::Reply;
use tokio::sync::oneshot;

use crate::{record::Record, state_machine::StateMachine};

/// The type parameters of consensus. Standard leader ids allow one leader a term, so a term is a valid
/// fencing token.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Types;

impl openraft::RaftTypeConfig for Types {
    type D = Record;
    type R = Response;
    type NodeId = u64;
    type Node = NodeInfo;
    type Term = u64;
    type LeaderId = LeaderId;
    type Vote = Vote;
    type Membership = Membership;
    type MembershipEdit = ChangeMembers;
    type Payload = Payload;
    type Entry = Entry;
    type AsyncRuntime = openraft::impls::TokioRuntime;
    type Responder<T>
        = Responder<T>
    where
        T: Send + 'static;
    type Batch<T>
        = openraft::impls::InlineBatch<T>
    where
        T: Send + 'static;
    type ErrorSource = openraft::impls::BoxedErrorSource;
}

/// What consensus stores about a member.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct NodeInfo {
    pub(crate) name: String,
    pub(crate) address: String,
}

pub(crate) type Raft = openraft::Raft<Types, StateMachine>;
pub(crate) type LeaderId = openraft::impls::leader_id_std::LeaderId<u64, u64>;
pub(crate) type CommittedLeaderId = <LeaderId as openraft::vote::RaftLeaderId>::Committed;
pub(crate) type LogId = openraft::LogId<CommittedLeaderId>;
pub(crate) type Vote = openraft::impls::Vote<LeaderId>;
pub(crate) type Payload = openraft::EntryPayload<Record, Membership>;
pub(crate) type Entry = openraft::Entry<CommittedLeaderId, Payload>;
pub(crate) type Membership = openraft::Membership<u64, NodeInfo>;
pub(crate) type StoredMembership = openraft::StoredMembership<CommittedLeaderId, Membership>;
pub(crate) type SnapshotMeta = openraft::SnapshotMeta<CommittedLeaderId, Membership>;
pub(crate) type Snapshot =
    openraft::Snapshot<CommittedLeaderId, Membership, crate::snapshot::SnapshotData>;
pub(crate) type LogState = openraft::LogState<Types>;
pub(crate) type IoFlushed = openraft::storage::IOFlushed<Types>;
pub(crate) type EntryResponder = openraft::storage::EntryResponder<Types>;
pub(crate) type ApplyResponder = openraft::storage::ApplyResponder<Types>;
pub(crate) type AppendEntriesRequest = openraft::raft::AppendEntriesRequest<Types>;
pub(crate) type AppendResult = openraft::raft::AppendResult<Types>;
pub(crate) type AppendError = openraft::raft::AppendError<Types>;
pub(crate) type ConflictHint = openraft::raft::ConflictHint<Types>;
pub(crate) type VoteRequest = openraft::raft::VoteRequest<Types>;
pub(crate) type VoteResponse = openraft::raft::VoteResponse<Types>;
pub(crate) type SnapshotResponse = openraft::raft::SnapshotResponse<Types>;
pub(crate) type TransferLeaderRequest = openraft::raft::TransferLeaderRequest<Types>;
pub(crate) type TransferLeaderResponse = openraft::raft::TransferLeaderResponse<Types>;
pub(crate) type TransferLeaderError = openraft::raft::TransferLeaderError<Types>;
pub(crate) type RpcError = openraft::errors::RPCError<Types>;
pub(crate) type StreamingError = openraft::errors::StreamingError<Types>;
pub(crate) type Unreachable = openraft::errors::Unreachable<Types>;
pub(crate) type NetworkError = openraft::errors::NetworkError<Types>;
pub(crate) type Fatal = openraft::errors::Fatal<Types>;
pub(crate) type ClientWriteError = openraft::errors::ClientWriteError<Types>;
pub(crate) type ChangeMembershipError = openraft::errors::ChangeMembershipError<
    CommittedLeaderId,
    u64,
    openraft::impls::BoxedErrorSource,
>;
pub(crate) type WriteError = openraft::errors::RaftError<Types, ClientWriteError>;
pub(crate) type LinearizableReadError = openraft::errors::LinearizableReadError<Types>;
pub(crate) type ReadError = openraft::errors::RaftError<Types, LinearizableReadError>;
pub(crate) type InitializeError =
    openraft::errors::RaftError<Types, openraft::errors::InitializeError<Types>>;
pub(crate) type WriteResult = openraft::raft::ClientWriteResult<Types>;
pub(crate) type RaftMetrics = openraft::RaftMetrics<Types>;
pub(crate) type ServerMetrics = openraft::metrics::RaftServerMetrics<Types>;
pub(crate) type ServerMetricsReceiver =
    openraft::type_config::alias::WatchReceiverOf<Types, ServerMetrics>;
pub(crate) type ChangeMembers = openraft::ChangeMembers<u64, NodeInfo>;
pub(crate) use openraft::ServerState;

/// The result of applying an entry; `None` if the entry was not a command.
#[derive(Clone)]
pub(crate) struct Response(pub(crate) Option<Reply>);

impl fmt::Debug for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(if self.0.is_some() { "reply" } else { "none" })
    }
}

/// Answers a proposer exactly once: with `None` if it is dropped before there is a result.
pub(crate) struct Responder<T>(Option<Box<dyn FnOnce(Option<T>) + Send>>);

impl<T> Responder<T> {
    pub(crate) fn new(answer: impl FnOnce(Option<T>) + Send + 'static) -> Self {
        Self(Some(Box::new(answer)))
    }

    /// The responder, and a future that completes when it has answered.
    pub(crate) fn watched(mut self) -> (Self, impl Future<Output = ()> + Send)
    where
        T: 'static,
    {
        let (answered, completed) = oneshot::channel::<()>();
        let answer = self.0.take();
        let watched = Self::new(move |outcome| {
            if let Some(answer) = answer {
                answer(outcome);
            }
            drop(answered);
        });
        (watched, completed.map(drop))
    }
}

impl<T: Send + 'static> openraft::raft::responder::Responder<Types, T> for Responder<T> {
    fn on_complete(mut self, outcome: T) {
        if let Some(answer) = self.0.take() {
            answer(Some(outcome));
        }
    }
}

impl<T> Drop for Responder<T> {
    fn drop(&mut self) {
        if let Some(answer) = self.0.take() {
            answer(None);
        }
    }
}

pub(crate) fn log_id(term: u64, index: u64) -> LogId {
    LogId::new_term_index(term, index)
}

pub(crate) fn term_of(id: &LogId) -> u64 {
    id.leader_id.term
}

/// The leader or candidate that a vote is for.
pub(crate) fn node_of(vote: &Vote) -> u64 {
    *openraft::vote::RaftLeaderId::node_id(&vote.leader_id)
}

pub(crate) fn index_of(id: &Option<LogId>) -> Option<u64> {
    id.as_ref().map(|id| id.index)
}
