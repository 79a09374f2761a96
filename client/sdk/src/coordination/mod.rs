//! Leases, and the locks and elections built on them.
//!
//! Operations without a lease belong to [`kv`](crate::kv).

pub(crate) mod election;
pub(crate) mod hold;
pub(crate) mod key_watch;
pub(crate) mod lease;
pub(crate) mod lock;
mod queue;

pub use self::{
    election::{Election, Leadership, Observer},
    hold::Hold,
    lease::LeaseInfo,
};
pub use crate::{error::LockError, options::LockOptions};
pub use holdfast_proto::LeaseId;
