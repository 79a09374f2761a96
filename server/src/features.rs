//! The features of a node.

pub(crate) mod alerts;
pub mod backup;
pub(crate) mod certificates;
pub(crate) mod changes;
pub(crate) mod escrow;
pub(crate) mod fleet;
pub(crate) mod recovery;
pub(crate) mod services;
pub(crate) mod syslog;
pub(crate) mod transit;
