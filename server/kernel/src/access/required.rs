//! What a caller needs to use a method.

use holdfast_core::access::{Capabilities, Capability};

/// What a caller needs to use a method.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Required {
    /// Nothing. For health, reflection, and methods with credentials of their own.
    Open,
    /// A certificate of the cluster.
    Certificate,
    /// One of these capabilities on any key. The service checks which.
    Keys(Capabilities),
    /// This cluster-wide capability.
    Cluster(Capability),
    /// The certificate of a node.
    Node,
}

impl Required {
    /// Returns whether the policy decides about the method.
    pub fn is_of_the_policy(self) -> bool {
        !matches!(self, Self::Open | Self::Node)
    }
}

/// Requires one of these capabilities on the keys of the request.
pub const fn keys(any: &[Capability]) -> Required {
    Required::Keys(Capabilities::of(any))
}

/// Requires a cluster-wide capability.
pub const fn cluster(capability: Capability) -> Required {
    Required::Cluster(capability)
}
