//! gRPC clients for the other nodes of the cluster.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_proto::{
    limits,
    peer::v1::{node_client::NodeClient, raft_client::RaftClient},
};
use holdfast_raft::{Dial as _, PeerNode, Purpose};
use tonic::{Request, Status, transport::Channel};

use crate::{
    identity::tls::{PeerAddresses, PeerDialer, release::PeerReleases},
    status::Reason,
};

/// Creates clients for peers. The dialer keeps their connections.
pub struct Peers {
    dial: Arc<PeerDialer>,
}

impl Peers {
    pub(crate) fn new(dial: Arc<PeerDialer>) -> Self {
        Self { dial }
    }

    /// Where nodes that moved were announced.
    pub fn addresses(&self) -> &PeerAddresses {
        self.dial.addresses()
    }

    pub(crate) fn releases(&self) -> &PeerReleases {
        self.dial.releases()
    }

    /// Returns a client for `peer`. It connects on first use.
    pub fn client(&self, peer: &PeerNode) -> Result<NodeClient<Channel>, Status> {
        self.client_for(peer, Purpose::Heartbeat)
    }

    /// Like [`Peers::client`], on a separate connection for large or slow requests.
    pub fn bulk_client(&self, peer: &PeerNode) -> Result<NodeClient<Channel>, Status> {
        self.client_for(peer, Purpose::Snapshot)
    }

    /// Like [`Peers::client`], on a new connection. For streams to a client, which may stop reading and would then block
    /// everything else on the same connection.
    pub fn isolated_client(&self, peer: &PeerNode) -> Result<NodeClient<Channel>, Status> {
        self.dial.forget(peer, Purpose::Snapshot);
        let client = self.client_for(peer, Purpose::Snapshot);
        self.dial.forget(peer, Purpose::Snapshot);
        client
    }

    pub(crate) fn raft_client(&self, peer: &PeerNode) -> Option<RaftClient<Channel>> {
        self.dial
            .channel(peer, Purpose::Heartbeat)
            .ok()
            .map(RaftClient::new)
    }

    fn client_for(&self, peer: &PeerNode, purpose: Purpose) -> Result<NodeClient<Channel>, Status> {
        let channel = self
            .dial
            .channel(peer, purpose)
            .map_err(|error| Reason::NoQuorum.status(error.to_string()))?;
        Ok(NodeClient::new(channel).max_decoding_message_size(limits::MESSAGE_BYTES))
    }
}

/// Creates a request that times out at `deadline`.
pub fn request_until<T>(message: T, deadline: Instant) -> Request<T> {
    request_within(message, deadline.saturating_duration_since(Instant::now()))
}

/// Creates a request that times out after `timeout`.
pub fn request_within<T>(message: T, timeout: Duration) -> Request<T> {
    let mut request = Request::new(message);
    request.set_timeout(timeout);
    request
}
