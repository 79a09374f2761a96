//! Comparing servers of the etcd v3 API: etcd and `kvd`.
//!
//! [`Endpoints`] has their addresses. [`differential`] sends the same requests to two servers and compares the
//! responses, [`watching`] compares their watches. Both use the messages of the `etcd-client` crate, which are
//! generated from etcd's interface files, not from those of this repository.

pub mod differential;
pub mod endpoints;
pub mod gateway;
pub mod generate;
pub mod normalize;
pub mod operation;
pub mod readable;
pub mod watchers;
pub mod watching;
pub mod wire;

pub use endpoints::Endpoints;
