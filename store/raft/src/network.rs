//! The network of consensus: one client for each peer and purpose.

use std::{future::Future, sync::Arc};

use futures::{Stream, StreamExt as _, future::BoxFuture, stream::BoxStream};
use holdfast_proto::peer::v1 as wire;
use openraft::{
    errors::ReplicationClosed,
    network::{RPCOption, RaftNetworkFactory, RaftNetworkV2},
};

use crate::{
    options::{PeerNode, Purpose},
    peer::{
        append::{AppendLink, unreachable},
        channels::{Channels, Client},
        log_check::LogCheck,
        send_snapshot,
    },
    record::{log_id_from_wire, log_id_to_wire, vote_from_wire, vote_to_wire},
    snapshot::SnapshotData,
    suspicion::Suspicion,
    types::{
        AppendEntriesRequest, AppendEntriesResponse, NetworkError, NodeInfo, RpcError, Snapshot,
        SnapshotResponse, StreamAppendError, StreamAppendResult, StreamingError,
        TransferLeaderError, TransferLeaderRequest, TransferLeaderResponse, Types, Vote,
        VoteRequest, VoteResponse,
    },
};

/// Creates clients; clones share channels.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) channels: Arc<Channels>,
    pub(crate) log_check: Arc<LogCheck>,
    pub(crate) suspicion: Suspicion,
}

impl Network {
    fn peer(&self, target: u64, info: &NodeInfo, purpose: Purpose) -> Peer {
        let node = PeerNode::new(target, info);
        Peer {
            node: node.clone(),
            network: self.clone(),
            link: AppendLink::new(self.channels.clone(), self.log_check.clone(), node, purpose),
        }
    }
}

impl RaftNetworkFactory<Types> for Network {
    type Network = Peer;

    async fn new_client(&mut self, target: u64, info: &NodeInfo) -> Peer {
        self.peer(target, info, Purpose::Append)
    }

    async fn new_heartbeat_client(&mut self, target: u64, info: &NodeInfo) -> Peer {
        self.peer(target, info, Purpose::Heartbeat)
    }

    async fn new_snapshot_client(&mut self, target: u64, info: &NodeInfo) -> Peer {
        self.peer(target, info, Purpose::Snapshot)
    }
}

/// A peer, as used by one task of consensus.
pub(crate) struct Peer {
    node: PeerNode,
    network: Network,
    link: AppendLink,
}

impl Peer {
    /// A client for urgent messages. Consensus limits the time for their answers.
    fn client(&self) -> Result<Client, RpcError> {
        let client = self.network.channels.client(&self.node, Purpose::Heartbeat);
        client.map_err(|error| unreachable(error.to_string()))
    }
}

impl RaftNetworkV2<Types> for Peer {
    type SnapshotData = SnapshotData;

    async fn append_entries(
        &mut self,
        request: AppendEntriesRequest,
        option: RPCOption,
    ) -> Result<AppendEntriesResponse, RpcError> {
        let input = Box::pin(futures::stream::iter([request]));
        let mut answers = self.stream_append(input, option).await?;
        match answers.next().await {
            Some(Ok(Ok(matched))) => Ok(AppendEntriesResponse::PartialSuccess(matched)),
            Some(Ok(Err(StreamAppendError::Conflict(_)))) => Ok(AppendEntriesResponse::Conflict),
            Some(Ok(Err(StreamAppendError::HigherVote(vote)))) => {
                Ok(AppendEntriesResponse::HigherVote(vote))
            }
            Some(Err(error)) => Err(error),
            None => Err(RpcError::Network(NetworkError::from_string("no answer"))),
        }
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<StreamAppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let answers = self.link.run(input).await?;
            let answers: BoxStream<'s, _> = Box::pin(answers);
            Ok(answers)
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest,
        _option: RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        let answer = self.client()?.vote(vote_request(&request)).await;
        let answer = answer_of(answer).and_then(vote_response);
        if !answer.as_ref().is_ok_and(|answer| answer.vote_granted) {
            self.network.suspicion.refused(request.vote, self.node.id.0);
        }
        answer
    }

    async fn full_snapshot(
        &mut self,
        vote: Vote,
        snapshot: Snapshot,
        cancel: impl Future<Output = ReplicationClosed> + Send + 'static,
        _option: RPCOption,
    ) -> Result<SnapshotResponse, StreamingError> {
        self.link.check_history()?;
        send_snapshot::send(&self.network.channels, &self.node, vote, snapshot, cancel).await
    }

    async fn transfer_leader(
        &mut self,
        request: TransferLeaderRequest,
        _option: RPCOption,
    ) -> Result<TransferLeaderResponse, RpcError> {
        let message = transfer_request(&request);
        let answer = answer_of(self.client()?.transfer_leader(message).await)?;
        Ok(if answer.accepted {
            Ok(())
        } else {
            // The reason is not transmitted. Consensus only logs it.
            Err(TransferLeaderError::LogNotFlushed {
                expected: request.last_log_id().copied(),
                actual: None,
            })
        })
    }
}

fn answer_of<T>(response: tonic::Result<tonic::Response<T>>) -> Result<T, RpcError> {
    let response = response.map_err(|status| unreachable(status.message().to_owned()))?;
    Ok(response.into_inner())
}

fn transfer_request(request: &TransferLeaderRequest) -> wire::TransferLeaderRequest {
    wire::TransferLeaderRequest {
        from: Some(vote_to_wire(request.from_leader())),
        to: *request.to_node_id(),
        last: request.last_log_id().map(log_id_to_wire),
    }
}

fn vote_request(request: &VoteRequest) -> wire::VoteRequest {
    wire::VoteRequest {
        vote: Some(vote_to_wire(&request.vote)),
        last: request.last_log_id.as_ref().map(log_id_to_wire),
        leader_transfer: request.leadership_transfer,
    }
}

fn vote_response(answer: wire::VoteResponse) -> Result<VoteResponse, RpcError> {
    let vote = vote_from_wire(answer.vote)
        .map_err(|error| RpcError::Network(NetworkError::from_string(error)))?;
    let last = answer.last.as_ref().map(log_id_from_wire);
    Ok(VoteResponse::new(vote, last, answer.granted))
}
