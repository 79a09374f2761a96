//! The rights of a caller, and the checks that services use.

use std::sync::Arc;

use holdfast_core::access::{APPROVALS, Capability, Decision, PolicyVersion, Rights, Target};
use holdfast_model::{app::AppName, secret};
use holdfast_proto::KeyRange;
use tonic::Status;

use super::{Denied, Required};
use crate::status::Reason;

/// The rights of an identity under one version of the policy.
pub struct CachedRights {
    pub(crate) version: PolicyVersion,
    pub(crate) rights: Rights,
}

/// The rights of a caller.
pub struct Permit {
    author: Arc<str>,
    held: Arc<CachedRights>,
}

impl Permit {
    pub(crate) fn new(author: Arc<str>, held: Arc<CachedRights>) -> Self {
        Self { author, held }
    }

    pub fn rights(&self) -> &Rights {
        &self.held.rights
    }

    /// Checks that the caller may use a method at all.
    pub fn meets(&self, required: Required) -> Result<(), Denied> {
        let rights = self.rights();
        if rights.is_revoked() && !matches!(required, Required::Open) {
            return Err(Denied::revoked(&self.author, rights));
        }
        match required {
            Required::Open | Required::Certificate | Required::Node => Ok(()),
            Required::Keys(any) if rights.has_any(any) => Ok(()),
            Required::Keys(any) => {
                let named = any.iter().filter(|one| *one != Capability::Create);
                let names: Vec<&str> = named.map(Capability::as_str).collect();
                Err(Denied::anywhere(&self.author, &names))
            }
            Required::Cluster(capability) => self.check(capability, Target::Cluster),
        }
    }

    /// Returns whether the caller has no rights, as an identity without a role. It may only ask for its permissions, and
    /// for the addresses that it needs to do so.
    pub fn is_empty(&self) -> bool {
        self.rights().are_empty()
    }

    /// Returns the rule that allows a cluster-wide method, for the audit log.
    pub(crate) fn rule(&self, required: Required) -> Option<String> {
        let Required::Cluster(capability) = required else {
            return None;
        };
        let decision = self.rights().decide(capability, Target::Cluster);
        decision.by.map(ToString::to_string)
    }

    /// Checks listing the keys of a range.
    pub fn list(&self, range: &KeyRange) -> Result<(), Denied> {
        self.check_range(Capability::List, range)
    }

    /// Checks reading the values of a range. More than one key also requires the right to list.
    pub fn read(&self, range: &KeyRange) -> Result<(), Denied> {
        self.check_range(Capability::Read, range)?;
        match range.as_single() {
            Some(_) => Ok(()),
            None => self.list(range),
        }
    }

    /// Checks writing a key.
    pub fn write(&self, key: &[u8]) -> Result<(), Denied> {
        self.check(Capability::Write, Target::Key(key))
    }

    /// Checks writing a key on condition that it does not exist.
    pub fn create(&self, key: &[u8]) -> Result<(), Denied> {
        // Writing `approvals/KEY` has conditions of its own.
        if self.allows(Capability::Create, Target::Key(key)) && !key.starts_with(APPROVALS) {
            Ok(())
        } else {
            self.write(key)
        }
    }

    /// Checks writing any key of a range.
    pub fn write_all(&self, range: &KeyRange) -> Result<(), Denied> {
        self.check_range(Capability::Write, range)
    }

    /// Checks deleting the keys of a range.
    pub fn delete(&self, range: &KeyRange) -> Result<(), Denied> {
        self.check_range(Capability::Delete, range)
    }

    /// Checks destroying a secret.
    pub fn destroy(&self, key: &[u8]) -> Result<(), Denied> {
        self.check(Capability::Delete, Target::Key(secret::final_key(key)))
    }

    /// Checks approving a write or a deletion of a key; `is_own`: of the caller's own proposal.
    pub(crate) fn approve(
        &self,
        capability: Capability,
        key: &[u8],
        is_own: bool,
    ) -> Result<(), Denied> {
        let decision = if is_own {
            self.rights().decide_emergency(capability, key)
        } else {
            self.rights().decide_approval(capability, key)
        };
        if decision.allowed {
            Ok(())
        } else {
            Err(self.denied(capability, Target::Key(key), &decision))
        }
    }

    /// Checks contending for a lock whose contenders are in this range.
    pub fn lock(&self, contenders: &KeyRange) -> Result<(), Denied> {
        self.check_range(Capability::Lock, contenders)
    }

    /// Checks seeing the holder of a lock, which both `lock` and `read` allow.
    pub fn watch_lock(&self, contenders: &KeyRange) -> Result<(), Denied> {
        if self.allows(Capability::Lock, Target::Range(contenders)) {
            Ok(())
        } else {
            self.read(contenders)
        }
    }

    /// Checks reading a secret. Returns the rule that allows it, for the audit log.
    pub fn reveal(&self, key: &[u8], reason: &str) -> Result<String, Status> {
        let target = Target::Key(secret::final_key(key));
        let decision = self.rights().decide(Capability::Reveal, target);
        let Some(rule) = decision.by.filter(|_| decision.allowed) else {
            return Err(self.denied(Capability::Reveal, target, &decision).into());
        };
        if decision.reason_required && reason.trim().is_empty() {
            return Err(Reason::ReasonRequired.status(format!(
                "a reason is required to read this secret, because {} may read it only by a rule that \
                 requires one",
                self.author
            )));
        }
        Ok(rule.to_string())
    }

    pub(super) fn allows(&self, capability: Capability, target: Target<'_>) -> bool {
        self.rights().allow(capability, target) || self.allows_trial(capability, target)
    }

    /// The record of an app's trials counts as one of the app's keys, unless a rule denies it.
    fn allows_trial(&self, capability: Capability, target: Target<'_>) -> bool {
        let Target::Key(key) = target else {
            return false;
        };
        let rights = self.rights();
        AppName::of_rollout(key).is_some_and(|app| {
            rights.decide(capability, target).by.is_none()
                && rights.allow(capability, Target::Key(app.prefix().as_bytes()))
        })
    }

    fn check_range(&self, capability: Capability, range: &KeyRange) -> Result<(), Denied> {
        self.check(capability, target(range))
    }

    pub(super) fn check(&self, capability: Capability, target: Target<'_>) -> Result<(), Denied> {
        if self.allows(capability, target) {
            return Ok(());
        }
        Err(self.denied(
            capability,
            target,
            &self.rights().decide(capability, target),
        ))
    }

    fn denied(
        &self,
        capability: Capability,
        target: Target<'_>,
        decision: &Decision<'_>,
    ) -> Denied {
        if self.rights().is_revoked() {
            Denied::revoked(&self.author, self.rights())
        } else {
            Denied::by(&self.author, capability, target, decision)
        }
    }
}

fn target(range: &KeyRange) -> Target<'_> {
    match range.as_single() {
        Some(key) => Target::Key(key),
        None => Target::Range(range),
    }
}
