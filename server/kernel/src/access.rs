//! Access control: each request passes the check of its method, and its service checks the keys.
//!
//! The policy is replicated (`holdfast_core::access`), and each node applies its own copy.
//!
//! Invariants:
//!
//! * **Access is denied by default.** [`crate::gate`] lists what each method requires, and a test compares it
//!   with the descriptors. A caller without any right for a method is refused before its message is read.
//! * **A lagging node never denies access on its own.** It first confirms with a quorum that it has the
//!   newest policy ([`NodeContext::permit`](crate::context::NodeContext::permit)). Allowed requests need
//!   no confirmation: a revoked right ends at a node when it applies the change. Linearizable reads are
//!   checked after their barrier, so they obey every acknowledged change.
//! * **Streams are checked continuously**: a watch before each message, a lock again when it is granted.
//! * **Results have no gaps.** A range is allowed as a whole or refused.
//!
//! Refusals are recorded in the [audit log](crate::audit).

mod caller;
mod denied;
mod lease;
mod permit;
pub mod required;
mod transaction;

pub use self::{
    caller::Caller,
    denied::Denied,
    permit::{CachedRights, Permit},
    required::Required,
};
