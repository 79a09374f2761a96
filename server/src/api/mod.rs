//! The gRPC API: one module for each service, and what the services share.
//!
//! A service checks the request and the caller's rights, proposes or reads through the
//! [node's context](crate::context), and converts the answer. Work that goes on without a request belongs to
//! [`crate::tasks`], the etcd v3 API to [`crate::etcd`].

pub(crate) mod access;
pub(crate) mod audit;
pub(crate) mod certificates;
mod clones;
pub(crate) mod cluster;
pub(crate) mod convert;
pub(crate) mod health;
pub(crate) mod history;
pub(crate) mod keyring;
pub(crate) mod kv;
pub(crate) mod lease;
pub(crate) mod lock;
pub(crate) mod peer;
pub(crate) mod range;
pub(crate) mod reflection;
pub(crate) mod rollback;
pub(crate) mod secrets;
pub(crate) mod serving;
pub(crate) mod watch;
