//! Limits that `apply` enforces. They must be equal on all members.

use holdfast_proto::limits;

/// Limits of the state. Clusters always use [`Limits::default`]; tests may set lower ones.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Limits {
    /// Keys, current values and metadata of older versions, in bytes.
    pub state_bytes: u64,
    /// Room beyond `state_bytes` for takeovers and renewals, in bytes.
    pub reserve_bytes: Option<u64>,
    /// Keys that one command may delete, which also limits its other work.
    pub deleted_keys: Option<usize>,
    /// Metadata of older versions, in bytes. Part of `state_bytes`.
    pub history_bytes: u64,
    /// Revisions kept in memory for watches.
    pub recent_revisions: usize,
    /// Replaced values kept in memory for watches, in bytes.
    pub recent_bytes: usize,
    /// Number of leases.
    pub leases: usize,
    /// Number of sessions.
    pub sessions: usize,
    /// Maximum number of unfinished requests per session.
    pub session_window: u64,
    /// Stored replies per session, in bytes.
    pub session_reply_bytes: u64,
    /// Stored replies of all sessions, in bytes.
    pub reply_bytes: u64,
    /// Number of fleet reports.
    pub fleet_reports: u64,
    /// Number of fleet reports per identity.
    pub fleet_reports_per_identity: u64,
    /// Size of all fleet reports, in bytes.
    pub fleet_bytes: u64,
    /// Number of identities with roles.
    pub grants: usize,
    /// Number of known identities.
    pub identities: usize,
}

impl Limits {
    /// The limits at a cluster version: members before version 3 have other ones.
    pub(crate) fn at_version(self, version: u32) -> Self {
        match version {
            0 | 1 => Self {
                fleet_reports: self.fleet_reports.min(10_000),
                fleet_bytes: self.fleet_bytes.min(8 * 1024 * 1024),
                grants: self.grants.min(4_096),
                identities: self.identities.min(16_384),
                ..self.at_version(2)
            },
            2 => Self {
                reserve_bytes: None,
                deleted_keys: None,
                ..self
            },
            _ => self,
        }
    }
}

impl Default for Limits {
    fn default() -> Self {
        Self {
            state_bytes: limits::STATE_BYTES,
            reserve_bytes: Some(limits::STATE_RESERVE_BYTES),
            deleted_keys: Some(limits::DELETED_KEYS),
            history_bytes: limits::HISTORY_BYTES,
            recent_revisions: limits::RECENT_REVISIONS,
            recent_bytes: limits::RECENT_BYTES,
            leases: limits::LEASES,
            sessions: limits::SESSIONS,
            session_window: limits::SESSION_WINDOW as u64,
            session_reply_bytes: limits::SESSION_ANSWER_BYTES,
            reply_bytes: limits::ANSWER_BYTES,
            fleet_reports: limits::FLEET_REPORTS as u64,
            fleet_reports_per_identity: limits::FLEET_REPORTS_OF_ONE as u64,
            fleet_bytes: limits::FLEET_BYTES,
            grants: limits::GRANTS,
            identities: limits::IDENTITIES,
        }
    }
}
