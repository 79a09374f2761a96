//! Operation of the cluster: members, CA, keyring, backups, audit log and status.

pub(super) mod alert;
pub(super) mod audit;
pub(super) mod backup;
pub(super) mod ca;
pub(super) mod check;
mod find_member;
mod findings;
pub(super) mod keyring;
pub(super) mod member;
pub(super) mod status;
