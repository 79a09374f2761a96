//! Tells this process from others that run with a copy of its folder, and therefore with its id and keys.

use std::time::Duration;

use holdfast_proto::peer::v1::CheckInstanceRequest;
use tokio_util::sync::CancellationToken;
use tonic::transport::Channel;

use crate::{
    dir::NodeDir,
    identity::tls::{NodeTls, dial},
};

/// One run of a node.
pub struct Instance {
    /// Random, and not 0.
    pub(crate) id: u64,
    /// Cancelled when it turns out to be the second instance of its member.
    pub refused: CancellationToken,
    pub tls: NodeTls,
    /// The revision of its generation.
    pub generation: u64,
}

impl Instance {
    /// For a request on a new connection, which takes three round trips.
    pub(crate) const PROBE_TIMEOUT: Duration = Duration::from_secs(2);
    /// For a request on a new connection to a peer that probes in turn.
    pub const CHECK_TIMEOUT: Duration = Self::PROBE_TIMEOUT.saturating_mul(2);

    pub fn new(tls: NodeTls, generation: u64) -> Self {
        Self {
            id: rand::random::<u64>().max(1),
            refused: CancellationToken::new(),
            tls,
            generation,
        }
    }

    /// A new connection to exactly this address. The shared channels use any address at which a member responds.
    pub fn connect(&self, name: &str, address: &str) -> Option<Channel> {
        let config = self.tls.client_config(&name.parse().ok()?);
        dial::connect_as_node(address, config, self.generation).ok()
    }

    pub fn check_request(&self, dir: &NodeDir, starting: bool) -> CheckInstanceRequest {
        CheckInstanceRequest {
            instance: self.id,
            listen: dir.configuration().listen.clone(),
            starting,
        }
    }
}
