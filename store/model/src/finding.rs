//! The kinds of findings, and how urgent they are.

use std::fmt;

use serde::{Deserialize, Serialize};

use crate::app::AppName;

/// How urgent a finding is.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Severity {
    /// The finding is worth knowing.
    Notice,
    /// Someone should act soon.
    Warning,
    /// Something does not work, and someone must act now.
    Critical,
}

impl Severity {
    /// All severities, the most severe first.
    pub const ALL: [Self; 3] = [Self::Critical, Self::Warning, Self::Notice];

    /// Returns the name of the severity in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Notice => "notice",
            Self::Warning => "warning",
            Self::Critical => "critical",
        }
    }
}

impl fmt::Display for Severity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.as_str())
    }
}

/// The subject of a finding, for people. They know an app by its name, and not by the prefix of its keys.
pub fn shown_subject(subject: &str) -> String {
    AppName::of_prefix(subject).map_or_else(|| subject.to_owned(), |name| name.to_string())
}

/// The subject of the reports of agents about themselves. It has no keys, and every client may report on it.
pub const AGENTS: &str = "holdfast/agents/";

/// The kinds of findings of this version.
pub const IDS: &[&str] = &[
    "no-quorum",
    "no-leader",
    "not-committing",
    "node-not-serving",
    "node-reverted",
    "history-forked",
    "membership-changing",
    "disk-stalled",
    "link-slow",
    "elections-frequent",
    "quorum-at-risk",
    "two-voters",
    "node-down",
    "node-failed",
    "node-flapping",
    "node-cloned",
    "node-lagging",
    "clock-wrong",
    "time-jumped",
    "keyring-closed",
    "audit-failed",
    "audit-damaged",
    "audit-nearly-full",
    "audit-not-copied",
    "audit-not-forwarded",
    "history-unavailable",
    "disk-full",
    "disk-nearly-full",
    "disk-slow",
    "mixed-versions",
    "store-nearly-full",
    "backup-failed",
    "backup-missing",
    "backup-old",
    "backup-untested",
    "backup-not-copied",
    "recovery-unverified",
    "ca-rotation",
    "recovered-elsewhere",
    "replicas-split",
    "replica-missing",
    "member-unlisted",
    "argument-ignored",
    "secret-differs",
    "recovery-secret-differs",
    "ca-key-missing",
    "folder-unprotected",
    "operator-key-exposed",
    "recovery-kit-on-node",
    "rule-wildcard",
    "certificate-expiring",
    "machine-waiting",
    "token-expiring",
    "certificate-not-renewed",
    "certificate-not-served",
    "service-ca-changing",
    "cluster-reverted",
    "client-refused",
    "client-silent",
    "client-stale",
    "client-rejected",
    "client-troubled",
    "client-unhealthy",
    "hook-failed",
    "override-active",
    "alert-failed",
    "alert-no-receiver",
    "record-invalid",
    "rollout-reverted",
    "emergency-change",
    "plain-override",
    "secret-expiring",
    "rotation-waiting",
    "rotation-overdue",
    "rotation-in-doubt",
    "service-down",
    "service-unprotected",
    "service-failed",
    "service-paused",
    "service-maintenance",
    "service-stopped",
    "service-moved",
    "key-lost",
    "key-superseded",
    "escrow-in-doubt",
    "transit-unusable",
    "transit-waiting",
];
