//! Administration of a cluster: access control, members, keyring, backups, audit log, fleet, health and alerts.
//!
//! A module has at most one client type, created by a method of [`Client`](crate::Client). Reading and
//! writing keys belongs to [`kv`](crate::kv).

pub(crate) mod access;
pub(crate) mod alerts;
pub(crate) mod audit;
pub(crate) mod audit_search;
pub(crate) mod backup;
#[cfg(feature = "identities")]
pub(crate) mod client_key;
pub(crate) mod cluster;
pub(crate) mod fleet;
pub(crate) mod health;
pub(crate) mod keyring;
pub(crate) mod recovery;
pub(crate) mod removal;
pub(crate) mod rotation;
pub(crate) mod status;
