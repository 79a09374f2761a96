//! Operation of the cluster: members, CA, keyring, backups, audit log and status.

pub(crate) mod alert;
pub(crate) mod audit;
pub(crate) mod backup;
pub(crate) mod ca;
pub(crate) mod check;
mod find_member;
mod findings;
pub(crate) mod keyring;
pub(crate) mod member;
pub(crate) mod status;
