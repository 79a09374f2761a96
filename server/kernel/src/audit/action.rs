//! The names of the actions that code outside the gate records or looks for.

pub use holdfast_model::audit::{REVEAL, SECRET_PUT};

// Methods. The table of the gate uses these constants, and its test compares them with the protocol.
pub const RANGE: &str = "holdfast.v1.Kv/Range";
pub const APPROVE: &str = "holdfast.v1.Kv/Approve";
pub const WATCH: &str = "holdfast.v1.Watch/Watch";
pub const JOIN: &str = "holdfast.v1.Cluster/Join";
pub const REMOVE: &str = "holdfast.v1.Cluster/Remove";
pub const SECRET_DESTROY: &str = "holdfast.v1.Secrets/Destroy";
pub const RESTORE: &str = "holdfast.v1.Backup/Restore";
pub const ENROLL: &str = "holdfast.v1.Access/Enroll";
pub const IDENTITY_RENEW: &str = "holdfast.v1.Access/IdentityRenew";

// Effects of writes that have no method of their own.
pub const SECRET_DELETE: &str = "holdfast.v1.Secrets/Delete";
pub const SERVICE_CHANGE: &str = "holdfast.v1.Services/Change";
pub const ALERT_PUT: &str = "holdfast.v1.Alerts/Put";
pub const ALERT_DELETE: &str = "holdfast.v1.Alerts/Delete";
