//! Random roles, and what the manual says that they allow.

use std::fmt;

use rand::{RngExt as _, rngs::StdRng};

/// Rules as effect, capability and prefix. Everyone may read.
pub(super) struct Role(Vec<(&'static str, &'static str, &'static str)>);

impl Role {
    /// Makes sure that there are records to aim at, whatever the other roles are.
    pub(super) fn unrestricted() -> Self {
        Self(
            ["read", "write", "delete"]
                .map(|capability| ("allow", capability, ""))
                .into(),
        )
    }

    pub(super) fn random(random: &mut StdRng) -> Self {
        let mut rules = vec![("allow", "read", ""), ("allow", "write", "bank/")];
        let folders = [
            "",
            "app/",
            "changes/",
            "changes/app/",
            "approvals/app/",
            "a",
            "rollouts/",
            "schemas/app/",
            "certificates/",
        ];
        for (capability, prefix) in ["write", "delete"]
            .into_iter()
            .flat_map(|one| folders.map(|prefix| (one, prefix)))
        {
            if random.random_bool(0.45) {
                rules.push(("allow", capability, prefix));
            }
        }
        for denied in [
            ("write", "app/"),
            ("write", "app/x"),
            ("delete", "bank/"),
            ("write", "emergency/"),
        ] {
            if random.random_bool(0.2) {
                rules.push(("deny", denied.0, denied.1));
            }
        }
        Self(rules)
    }

    pub(super) fn may(&self, capability: &str, key: &str) -> bool {
        let rules = || {
            self.0
                .iter()
                .filter(|(_, _, prefix)| key.starts_with(prefix))
        };
        rules().any(|rule| (rule.0, rule.1) == ("allow", capability))
            && !rules().any(|rule| rule.0 == "deny" && [capability, "write"].contains(&rule.1))
    }

    pub(super) fn may_approve(&self, capability: &str, key: &str) -> bool {
        self.may(capability, key)
            || (key.starts_with("app/") && self.0.contains(&("allow", "write", "approvals/app/")))
    }

    pub(super) fn forbids_emergency(&self) -> bool {
        self.0.contains(&("deny", "write", "emergency/"))
    }
}

/// The options of `kvctl role set`.
impl fmt::Display for Role {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let rules = self
            .0
            .iter()
            .map(|(effect, capability, prefix)| format!("--{effect} {capability}:{prefix}"));
        f.write_str(&rules.collect::<Vec<_>>().join(" "))
    }
}
