//! The network of consensus: one client for each peer and purpose.

use std::{future::Future, sync::Arc, time::Duration};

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
        AppendEntriesRequest, AppendResult, NetworkError, NodeInfo, RpcError, Snapshot,
        SnapshotResponse, StreamingError, TransferLeaderError, TransferLeaderRequest,
        TransferLeaderResponse, Types, Vote, VoteRequest, VoteResponse,
    },
};

/// Creates clients; clones share channels.
#[derive(Clone)]
pub(crate) struct Network {
    pub(crate) channels: Arc<Channels>,
    pub(crate) log_check: Arc<LogCheck>,
    pub(crate) suspicion: Suspicion,
    pub(crate) lease: Duration,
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
    /// A client for urgent messages.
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
    ) -> Result<AppendResult, RpcError> {
        let input = Box::pin(futures::stream::iter([request]));
        let mut answers = self.stream_append(input, option).await?;
        let answer = answers.next().await;
        answer.ok_or_else(|| unreachable("no answer".to_owned()))?
    }

    fn stream_append<'s, S>(
        &'s mut self,
        input: S,
        _option: RPCOption,
    ) -> BoxFuture<'s, Result<BoxStream<'s, Result<AppendResult, RpcError>>, RpcError>>
    where
        S: Stream<Item = AppendEntriesRequest> + Send + Unpin + 'static,
    {
        Box::pin(async move {
            let is_heartbeat = self.link.purpose == Purpose::Heartbeat;
            if is_heartbeat && self.network.suspicion.is_quiet(self.network.lease) {
                return Err(unreachable("this node reaches no quorum".to_owned()));
            }
            Ok(self.link.run(input).await?.boxed())
        })
    }

    async fn vote(
        &mut self,
        request: VoteRequest,
        option: RPCOption,
    ) -> Result<VoteResponse, RpcError> {
        let answer = in_time(self.client()?.vote(vote_request(&request)), option).await;
        let answer = answer.and_then(vote_response);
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
        option: RPCOption,
    ) -> Result<TransferLeaderResponse, RpcError> {
        let message = transfer_request(&request);
        let answer = in_time(self.client()?.transfer_leader(message), option).await?;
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

/// Consensus would keep a request to a frozen peer open forever, and add one with each election.
async fn in_time<T>(
    call: impl Future<Output = tonic::Result<tonic::Response<T>>>,
    option: RPCOption,
) -> Result<T, RpcError> {
    let response = tokio::time::timeout(option.hard_ttl(), call).await;
    let response = response.map_err(|_| unreachable("no answer in time".to_owned()))?;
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
        leader_transfer: request.leadership_transfer_from.is_some(),
    }
}

fn vote_response(answer: wire::VoteResponse) -> Result<VoteResponse, RpcError> {
    let vote = vote_from_wire(answer.vote)
        .map_err(|error| RpcError::Network(NetworkError::from_string(error)))?;
    let last = answer.last.as_ref().map(log_id_from_wire);
    Ok(VoteResponse::new(vote, last, answer.granted))
}

#[cfg(test)]
mod tests;
