//! Tells whether a restore of a backup would bring back a right that was taken away, or a secret that was destroyed.
//!
//! Changes of the policy have no revision, and destructions no time. So a node keeps a summary of its newest backup, and compares
//! it with a summary of the present state. The sessions of a console and the roles that each sign-in replaces are left out.

use std::{collections::BTreeSet, fmt, path::Path};

use holdfast_core::{
    State, VersionId,
    access::{Access, IdentityInfo, Rule},
};
use holdfast_kernel::dir::{DirError, files};
use serde::{Deserialize, Serialize};

use crate::features::certificates::stored;

/// Digests of what a state grants and of what it has withdrawn.
#[derive(Default, Serialize, Deserialize)]
pub(super) struct Summary {
    granted: BTreeSet<u64>,
    withdrawn: BTreeSet<u64>,
}

/// The summary of a backup, as the node's folder has it.
#[derive(Serialize, Deserialize)]
pub(super) struct BackupSummary {
    /// The time of the backup.
    pub(super) at_ms: u64,
    pub(super) summary: Summary,
}

impl Summary {
    /// O(n) in the policy and in all versions.
    pub(super) fn of(state: &State) -> Self {
        let (mut summary, access) = (Self::default(), state.access());
        summary.add_roles(access);
        summary.add_grants(access);
        for (identity, known) in access.identities() {
            summary.add_identity(identity, known);
        }
        for token in access.tokens().filter(|token| token.revoked_at_ms != 0) {
            summary.withdraw(format_args!("token {}", token.id));
        }
        for authority in state.authorities().filter(|it| it.retired.is_some()) {
            summary.withdraw(format_args!("CA {}", authority.generation));
        }
        let lists = stored::revocations(state).unwrap_or_default();
        for revoked in lists.iter().flat_map(|list| list.revoked()) {
            summary.withdraw(format_args!("serial {:?}", revoked.serial));
        }
        let destroyed = state.destroyed_secrets();
        summary.withdrawn.extend(destroyed.iter().map(destruction));
        summary
    }

    /// Whether a later state has withdrawn something.
    pub(super) fn is_outdated_by(&self, later: &Self) -> bool {
        !self.granted.is_subset(&later.granted) || !later.withdrawn.is_subset(&self.withdrawn)
    }

    /// Whether that version of a secret was destroyed.
    pub(super) fn has_destroyed(&self, version: &VersionId) -> bool {
        self.withdrawn.contains(&destruction(version))
    }

    /// A role counts together with its restrictions, so a new restriction ends it.
    fn add_roles(&mut self, access: &Access) {
        for role in access.roles() {
            let (name, rules) = (role.name(), role.rules().iter());
            let restricting = rules.clone().filter(|rule| restricts(rule));
            let restricting: BTreeSet<String> = restricting.map(Rule::to_string).collect();
            self.grant(format_args!("role {name} {restricting:?}"));
            for rule in rules {
                self.grant(format_args!("rule {name} {rule}"));
            }
        }
    }

    /// Likewise, the grant of a restricting role takes a right away.
    fn add_grants(&mut self, access: &Access) {
        let restricting = access.roles().filter(|it| it.rules().iter().any(restricts));
        let restricting: BTreeSet<_> = restricting.map(|role| role.name().clone()).collect();
        for (identity, roles) in access.grants() {
            if access.is_from_sign_in(&identity) {
                continue;
            }
            let own = Vec::from_iter(roles.iter().filter(|role| restricting.contains(*role)));
            for role in &roles {
                self.grant(format_args!("grant {identity} {role} {own:?}"));
            }
        }
    }

    fn add_identity(&mut self, identity: &str, known: &IdentityInfo) {
        if known.revoked.is_some() {
            self.withdraw(format_args!("identity {identity}"));
        }
        if known.is_from_sign_in() {
            self.grant(format_args!("account {identity} {}", known.subject));
            return;
        }
        for revoked in known.certificates.iter().filter(|it| it.revoked_at_ms != 0) {
            self.withdraw(format_args!("certificate {identity} {}", revoked.id));
        }
        if let Some(at) = known.unlisted_revoked {
            self.withdraw(format_args!("certificates {identity} {}", at.as_millis()));
        }
        if let Some(at) = known.replaced {
            self.withdraw(format_args!("machine {identity} {}", at.as_millis()));
        }
    }

    fn grant(&mut self, what: fmt::Arguments<'_>) {
        self.granted.insert(digest(what));
    }

    fn withdraw(&mut self, what: fmt::Arguments<'_>) {
        self.withdrawn.insert(digest(what));
    }
}

impl BackupSummary {
    /// `None` if the file is missing or damaged. Blocks.
    pub(super) fn load(folder: &Path) -> Option<Self> {
        serde_json::from_str(&files::read(&folder.join(FILE)).ok()?).ok()
    }

    /// Blocks.
    pub(super) fn save(&self, folder: &Path) -> Result<(), DirError> {
        let json = serde_json::to_vec(self).expect("numbers can be written as JSON");
        files::write_atomically(&folder.join(FILE), &json, files::Mode::Private)
    }
}

fn restricts(rule: &Rule) -> bool {
    rule.is_deny() || rule.is_reason_required()
}

fn destruction(version: &VersionId) -> u64 {
    digest(format_args!("secret {version}"))
}

fn digest(what: fmt::Arguments<'_>) -> u64 {
    let hash = blake3::hash(what.to_string().as_bytes());
    let first = hash.as_bytes().first_chunk().expect("a hash has 32 bytes");
    u64::from_le_bytes(*first)
}

/// In the node's folder.
const FILE: &str = "backup-summary";

#[cfg(test)]
mod tests;
