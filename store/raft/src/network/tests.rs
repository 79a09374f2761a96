//! A peer that answers one append, and then freezes.

use std::future::pending;

use futures::stream;
use holdfast_disk::{Log, LogOptions};
use hyper_util::rt::TokioIo;
use tokio::{sync::watch, time::timeout};
use tonic::{
    Request, Response, Result, Streaming,
    transport::{Channel, Endpoint, Server, Uri},
};
use wire::{append_response::Outcome, raft_server};

use super::*;
use crate::{
    options::{Dial, DialError},
    peer::log_loss::LogLossDetector,
    types::{AppendError, Entry, Payload, log_id},
};

/// Consensus takes each answer as proof that the peer still follows, and confirms reads with it.
#[tokio::test(start_paused = true)]
async fn an_append_succeeds_only_if_the_peer_answers_it() {
    let (mut peer, _dir) = peer(wire::AppendResponse {
        outcome: Some(Outcome::Matched(wire::AppendMatched::default())),
        ..Default::default()
    });
    let answered = peer.append_entries(append_after(50), option()).await;
    assert_eq!(answered.unwrap(), Ok(Some(log_id(1, 51))));
    let known_to_match = peer.append_entries(append_after(75), option()).await;
    assert!(known_to_match.is_err(), "{known_to_match:?}");
}

#[tokio::test(start_paused = true)]
async fn the_end_of_its_log_becomes_a_hint() {
    let (mut peer, _dir) = peer(wire::AppendResponse {
        outcome: Some(Outcome::Conflict(true)),
        next_index: Some(41),
        hint: vec![log_id_to_wire(&log_id(1, 40))],
        ..Default::default()
    });
    let answer = peer.append_entries(append_after(50), option()).await;
    let Ok(Err(AppendError::Conflict { hint, .. })) = answer else {
        panic!("{answer:?}");
    };
    assert_eq!(hint.unwrap().log_ids, [log_id(1, 40)]);
}

#[tokio::test(start_paused = true)]
async fn votes_and_transfers_end_without_an_answer() {
    let (mut peer, _dir) = peer(wire::AppendResponse::default());
    let hour = Duration::from_secs(3_600);
    let vote = VoteRequest::new(Vote::new(2, 1), None);
    assert!(
        timeout(hour, peer.vote(vote, option()))
            .await
            .unwrap()
            .is_err()
    );
    let transfer = TransferLeaderRequest::new(Vote::new_committed(2, 1), 2, None);
    assert!(
        timeout(hour, peer.transfer_leader(transfer, option()))
            .await
            .unwrap()
            .is_err()
    );
}

fn option() -> RPCOption {
    RPCOption::new(Duration::from_secs(2))
}

fn append_after(index: u64) -> AppendEntriesRequest {
    AppendEntriesRequest {
        vote: Vote::new_committed(2, 1),
        prev_log_id: Some(log_id(1, index)),
        entries: vec![Entry {
            log_id: log_id(1, index + 1),
            payload: Payload::Blank,
        }],
        leader_commit: None,
    }
}

fn peer(answer: wire::AppendResponse) -> (Peer, tempfile::TempDir) {
    let dir = tempfile::tempdir().unwrap();
    let log = Log::open(dir.path(), LogOptions::default()).unwrap();
    let loss = LogLossDetector::open(dir.path().to_owned(), Arc::default()).unwrap();
    let network = Network {
        channels: Arc::new(Channels::new(Arc::new(Freezing(answer)))),
        log_check: Arc::new(LogCheck::new(1, log, watch::channel(None).1, loss)),
        suspicion: Suspicion::default(),
        lease: Duration::from_secs(1),
    };
    (network.peer(2, &NodeInfo::default(), Purpose::Append), dir)
}

#[derive(Clone)]
struct Freezing(wire::AppendResponse);

impl Dial for Freezing {
    fn channel(&self, _: &PeerNode, _: Purpose) -> Result<Channel, DialError> {
        let service = raft_server::RaftServer::new(self.clone());
        let connector = tower::service_fn(move |_: Uri| {
            let (client, server) = tokio::io::duplex(64 * 1024);
            let incoming = stream::iter([std::io::Result::Ok(server)]).chain(stream::pending());
            tokio::spawn(Server::builder().serve_with_incoming(service.clone(), incoming));
            async { std::io::Result::Ok(TokioIo::new(client)) }
        });
        Ok(Endpoint::from_static("http://peer").connect_with_connector_lazy(connector))
    }
}

#[tonic::async_trait]
impl raft_server::Raft for Freezing {
    type AppendStream = BoxStream<'static, Result<wire::AppendResponse>>;
    type ForwardStream = BoxStream<'static, Result<wire::ForwardReplies>>;
    type ReadIndexStream = BoxStream<'static, Result<wire::ReadIndexResponse>>;

    async fn append(
        &self,
        requests: Request<Streaming<wire::AppendRequest>>,
    ) -> Result<Response<Self::AppendStream>> {
        let mut answer = Some(wire::AppendResponse {
            sequence: 1,
            ..self.0.clone()
        });
        let answers = requests
            .into_inner()
            .flat_map(move |_| stream::iter(answer.take().map(Ok)));
        Ok(Response::new(answers.boxed()))
    }

    async fn vote(&self, _: Request<wire::VoteRequest>) -> Result<Response<wire::VoteResponse>> {
        pending().await
    }

    async fn pre_vote(
        &self,
        _: Request<wire::VoteRequest>,
    ) -> Result<Response<wire::VoteResponse>> {
        pending().await
    }

    async fn ping(&self, _: Request<wire::PingRequest>) -> Result<Response<wire::PingResponse>> {
        pending().await
    }

    async fn install_snapshot(
        &self,
        _: Request<Streaming<wire::SnapshotChunk>>,
    ) -> Result<Response<wire::SnapshotResponse>> {
        pending().await
    }

    async fn transfer_leader(
        &self,
        _: Request<wire::TransferLeaderRequest>,
    ) -> Result<Response<wire::TransferLeaderResponse>> {
        pending().await
    }

    async fn forward(
        &self,
        _: Request<Streaming<wire::ForwardBatch>>,
    ) -> Result<Response<Self::ForwardStream>> {
        pending().await
    }

    async fn read_index(
        &self,
        _: Request<Streaming<wire::ReadIndexRequest>>,
    ) -> Result<Response<Self::ReadIndexStream>> {
        pending().await
    }
}
