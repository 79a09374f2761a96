//! Creates the folder of a node, for a new cluster or an existing one. Used by `kvd` and by embedded replicas.

pub(crate) mod client_caches;
pub mod init;
pub mod join;
pub mod operator;
