//! The gRPC API: one module for each service, and what the services share.
//!
//! A service checks the request and the caller's rights, proposes or reads through the
//! [node's context](crate::context), and converts the answer. Work that goes on without a request belongs to
//! [`crate::tasks`], the etcd v3 API to `holdfast-etcd`. Services that involve a feature are in `holdfast-server`.
//!
//! A service checks only the preconditions of its own methods, such as the majority that a removal must leave. Rules about
//! keys and records belong to [`crate::admission`] and the features, so that they hold for every API.

pub mod audit;
pub mod certificates;
pub mod clones;
pub mod cluster;
pub mod convert;
pub mod health;
pub mod history;
pub mod keyring;
pub mod lease;
pub mod lock;
pub mod range_write;
pub mod reflection;
pub mod request;
pub mod rollback;
pub mod serving;
pub mod transaction;
pub mod watch;
