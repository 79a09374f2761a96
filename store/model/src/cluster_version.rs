//! The cluster version that a feature needs. Nodes enforce it; clients check it where an older node would not refuse.

/// Planned replacements of the CA.
pub const PLANNED_ROTATIONS: u32 = 1;
/// Guards of commands, which also keep bulk commands from deleting records.
pub const GUARDS: u32 = 2;
/// Compactions that only etcd clients see.
pub const ETCD_COMPACTIONS: u32 = 2;
/// Rollouts of proposals.
pub const APPROVED_ROLLOUTS: u32 = 2;
/// Subjects, usages and more key sizes of certificates, and the planned replacement of the service CA.
pub const CERTIFICATE_OPTIONS: u32 = 2;
/// Members with the role of a standby.
pub const STANDBYS: u32 = 2;
/// Enrolment, renewal and revocation of single certificates, and `create` and `{identity}` in rules.
pub const MACHINES: u32 = 2;
/// Services that fail over. Older nodes would let anyone delete the key of their holder.
pub const SERVICES: u32 = 2;
/// Named encryption keys. Older nodes would let a deletion or a rollback lose one.
pub const TRANSIT: u32 = 2;
/// Maintenance of services. Older nodes would allow a takeover while the holder's guard is disarmed.
pub const MAINTENANCE: u32 = 3;
/// Audit records with several keys. The reports of older nodes would not find those keys.
pub const AUDITED_FOLDERS: u32 = 3;
/// Keys with the dialect or the root of an import. Older nodes would list them, and check them against schemas.
pub const IMPORT_ORIGINS: u32 = 3;
/// Commands that set the cluster's time back.
pub const TIME_CORRECTIONS: u32 = 3;
/// Commands that add and remove single rules of a role.
pub const ROLE_CHANGES: u32 = 3;
/// Types of secrets. Older nodes cannot decrypt a typed secret.
pub const SECRET_TYPES: u32 = 3;
/// Secrets in proposals and rollouts. Older nodes would neither protect nor apply them.
pub const STAGED_SECRETS: u32 = 3;
/// Named keys that bind a context. Older nodes could not read their records, and would let a deletion lose them.
pub const DERIVED_KEYS: u32 = 3;
/// The identity of root on a voter. Older nodes would refuse its connections, and give its records no effect.
pub const NODE_ROOTS: u32 = 3;
/// Sign-in tokens, tokens that replace machines, and machines that wait for their admission.
pub const ADMISSIONS: u32 = 3;
/// Records of what machines say about their secrets in escrow. Older nodes would let anyone write or roll back one.
pub const ESCROW_RECORDS: u32 = 3;
/// Commands that create a role unless it exists. All nodes then also enforce the rules of apps and of destructions.
pub const ROLE_CREATIONS: u32 = 4;
