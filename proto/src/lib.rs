//! Types that all crates of Holdfast share: protobuf messages, and validated types for their fields.
//!
//! * [`v1`] is the public API (`holdfast.v1`), [`peer::v1`] the API between members, and [`log::v1`] the format of
//!   the raft log and of snapshots. [`etcd`] is the etcd v3 API. All are generated from `proto/proto/`.
//! * The other modules contain types that are validated once, at the edge. Other code uses them instead of plain
//!   strings and numbers.
//! * [`limits`] defines all size limits.
//!
//! This crate contains no business logic, and accesses no clock, disk or network.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod access;
pub mod backoff;
#[cfg(feature = "grpc")]
#[doc(hidden)]
pub mod bytes_codec;
#[cfg(feature = "grpc")]
#[doc(hidden)]
pub mod coalescing_writer;
#[cfg(feature = "grpc")]
pub mod codec;
#[cfg(feature = "grpc")]
#[doc(hidden)]
pub mod deadline;
#[doc(hidden)]
pub mod descriptors;
pub mod etcd;
#[doc(hidden)]
pub mod fleet;
#[doc(hidden)]
pub mod folder_versions;
#[doc(hidden)]
pub mod generation;
pub mod key;
pub mod lease;
pub mod limits;
pub mod member;
#[doc(hidden)]
pub mod name;
#[doc(hidden)]
pub mod overrides;
#[cfg(feature = "grpc")]
pub mod reason;
pub mod request;
#[doc(hidden)]
pub mod revert;
pub mod revision;
pub mod time;
pub mod value;

pub use backoff::Backoff;
pub use key::{Key, KeyBounds, KeyError, KeyRange};
pub use lease::LeaseId;
pub use member::{NodeId, NodeName, NodeNameError};
pub use request::{RequestId, SessionId};
pub use revision::Revision;
pub use time::Timestamp;
pub use value::{Value, ValueKind};

/// `holdfast.v1`: the public services.
#[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
pub mod v1 {
    include!("generated/holdfast.v1.rs");
}

/// Services between the members of a cluster.
pub mod peer {
    /// `holdfast.peer.v1`.
    #[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
    pub mod v1 {
        include!("generated/holdfast.peer.v1.rs");
    }
}

/// Formats of the raft log and of snapshots.
pub mod log {
    /// `holdfast.log.v1`.
    #[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
    pub mod v1 {
        include!("generated/holdfast.log.v1.rs");
    }
}

/// Formats of the client's files.
pub mod cache {
    /// `holdfast.cache.v1`.
    #[allow(missing_docs, unreachable_pub, clippy::all, reason = "generated")]
    pub mod v1 {
        include!("generated/holdfast.cache.v1.rs");
    }
}

/// File descriptors of our own packages, for gRPC reflection.
pub const DESCRIPTORS: &[u8] = include_bytes!("generated/descriptors.bin");
