//! A record before it has its position in the chain.

use bytes::Bytes;
use holdfast_proto::v1::{self, AuditDecision, AuditRecord};

use super::Who;

/// An act, its author and the decision. Never contains values, tokens or keys.
#[derive(Clone, Debug, Default, PartialEq)]
pub struct Entry {
    record: AuditRecord,
}

impl Entry {
    /// An act of a request's caller. `act` is the full name of a method, like `holdfast.v1.Secrets/Reveal`.
    pub fn by_caller(caller: Who, act: &str) -> Self {
        Self::by(caller.identity, act).from(caller.address)
    }

    /// An act of `identity`: `client/NAME` or `node/NAME`.
    pub fn by(identity: impl Into<String>, act: &str) -> Self {
        let mut entry = Self::default();
        entry.record.identity = short(identity.into());
        entry.record.act = act.to_owned();
        entry.record.decision = AuditDecision::Allowed.into();
        entry
    }

    /// Adds the caller's address.
    pub(crate) fn from(mut self, address: impl Into<String>) -> Self {
        self.record.address = short(address.into());
        self
    }

    /// Adds the target: a key or a description.
    pub fn target(mut self, target: impl Into<Bytes>) -> Self {
        let target: Bytes = target.into();
        // Copied, because a slice would keep the whole request in memory.
        self.record.target = Bytes::copy_from_slice(&target[..target.len().min(TEXT_BYTES)]);
        self
    }

    /// Adds the affected revision.
    pub fn revision(mut self, revision: u64) -> Self {
        self.record.revision = revision;
        self
    }

    /// Marks the act as allowed by a rule.
    pub fn allowed(mut self, rule: impl Into<String>) -> Self {
        self.record.decision = AuditDecision::Allowed.into();
        self.record.rule = short(rule.into());
        self
    }

    /// Marks the act as denied by a rule.
    pub(crate) fn denied(mut self, rule: impl Into<String>) -> Self {
        self.record.decision = AuditDecision::Denied.into();
        self.record.rule = short(rule.into());
        self
    }

    /// Adds the reason that the caller gave.
    pub fn reason(mut self, reason: impl Into<String>) -> Self {
        self.record.reason = short(reason.into());
        self
    }

    /// Adds the request id.
    pub fn request(mut self, request: Option<&v1::RequestId>) -> Self {
        self.record.request = request.map_or_else(String::new, |request| {
            let session = &request.session[..request.session.len().min(16)];
            format!("{}:{}", hex::encode(session), request.sequence)
        });
        self
    }

    /// Adds the number of denied attempts before this one that were not recorded.
    pub(super) fn unrecorded(mut self, attempts: u64) -> Self {
        self.record.unrecorded = attempts;
        self
    }

    /// A notice about the log itself.
    pub(super) fn of_the_log(act: &str, what: impl Into<String>) -> Self {
        let mut entry = Self::by(String::new(), act).reason(what);
        entry.record.decision = AuditDecision::Unspecified.into();
        entry
    }

    /// The identity, the act, its target and its reason.
    pub(super) fn attempt(&self) -> (&str, &str, &[u8], &str) {
        let record = &self.record;
        (
            &record.identity,
            &record.act,
            &record.target,
            &record.reason,
        )
    }

    pub(super) fn has_rule(&self) -> bool {
        !self.record.rule.is_empty()
    }

    pub(super) fn is_act(&self, act: &str) -> bool {
        self.record.act == act
    }

    /// Converts the entry to a record, which has no sequence number yet.
    pub(super) fn into_record(self, at_ms: u64) -> AuditRecord {
        AuditRecord {
            at_ms,
            ..self.record
        }
    }
}

/// Truncates a text from the caller at a character boundary, so that records have a bounded size.
fn short(mut text: String) -> String {
    if text.len() > TEXT_BYTES {
        text.truncate(text.floor_char_boundary(TEXT_BYTES - '…'.len_utf8()));
        text.push('…');
    }
    text
}

/// The maximum length of a field.
const TEXT_BYTES: usize = 1024;
