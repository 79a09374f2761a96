//! What the items in the reports of services and agents mean.
//!
//! Reports are part of the state's hash, and other releases read them. So the names and fixed results never change.

use holdfast_proto::{
    fleet::{
        ALL_PREFIXES_ITEM, HEALTH_UNCHECKED, HOOK_NOT_RUN, INCOMPLETE_ITEM, PREFIX_ITEM,
        ROLLOUTS_ITEM,
    },
    v1::FleetItem,
};

use crate::app::AppName;

/// How the name of a set begins with which an agent installs a certificate.
pub const CERTIFICATE_SET: &str = "certificate:";

/// A kind of item. Some are a special case of another kind, and have its name and a fixed result.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ItemKind<'a> {
    /// Its digest is the fingerprint of an agent's installed certificate, or of a version that a service has.
    Certificate,
    /// The same for the certificate that an agent's latest probe has seen. It has failed if that probe has.
    Served,
    /// Its digest is the fingerprint of the newest version with which an agent's service can decrypt.
    Decrypts,
    /// Its digest is the fingerprint of the version with which a service encrypts, also after a restart.
    Encrypts,
    /// Its digest is the number or fingerprint of a version, and its result the last day on which that has decrypted.
    Decrypted,
    /// The holder's keys end with its process, or with its container.
    MemoryOnly,
    /// The result of an agent's hook.
    Hook,
    /// The hook has yet to end with the present files.
    HookNotRun,
    /// The hook has succeeded with the present files.
    HookSucceeded,
    /// The node does not run the service now.
    HookNotNeeded,
    /// The health of a service.
    Health,
    /// No check has ended that began with the present values.
    HealthUnchecked,
    /// The client supports rollouts.
    Rollouts,
    /// Its result is a further prefix of a set.
    Prefix,
    /// The report names every prefix of its set.
    AllPrefixes,
    /// Some installed files of the set are older than its revision.
    Incomplete,
    /// Its result is a key with a plain value, which the service would also read as a secret.
    PlainSecret,
    /// A rejected change, and not a stopped service, has made the hook fail.
    Fallback,
    /// The report says "rejected", but a search has yet to decide that.
    Search,
    /// This is the last report of an agent that stops. With failover, the end of its lease says that.
    Stopped,
    /// Its result says what needs attention on the node.
    Note,
    /// The node has attached another definition of this app than the stored one.
    OtherDefinition(&'a AppName),
    /// Its result says what an app's service knows of the installed files.
    Loaded,
    /// No files are proven on the node, and only a restart can change that.
    Unproven,
    /// The service has saved a change that is not published yet.
    Saving,
    /// Its result is when the newest unresolved conflict arose, in milliseconds since the Unix epoch.
    Conflict,
    /// The passive nodes of Windows must avoid the offered revision. On Linux, the record of the service says that.
    Failed,
    /// A search has yet to confirm that failure.
    FailedOnce,
    /// The installed files lack more than the last change.
    FailedTwoSteps,
    /// Its result tells the passive nodes of Windows the revision of the proven files, or 0.
    Proven,
    /// A start has proven those files.
    Proof,
}

/// An item, as the protocol or the SDK has it.
pub trait Item {
    /// Its name and its result.
    fn texts(&self) -> (&str, &str);

    /// Whether it reports a failure.
    fn has_failed(&self) -> bool;
}

impl ItemKind<'_> {
    /// The name of such items.
    pub const fn name(self) -> &'static str {
        match self {
            Self::Certificate => "certificate",
            Self::Served => "served",
            Self::Decrypts => "decrypts",
            Self::Encrypts => "encrypts",
            Self::Decrypted => "decrypted",
            Self::MemoryOnly => "memory-only",
            Self::Hook | Self::HookNotRun | Self::HookSucceeded | Self::HookNotNeeded => {
                HOOK_NOT_RUN.0
            }
            Self::Health | Self::HealthUnchecked => HEALTH_UNCHECKED.0,
            Self::Rollouts => ROLLOUTS_ITEM,
            Self::Prefix => PREFIX_ITEM,
            Self::AllPrefixes => ALL_PREFIXES_ITEM,
            Self::Incomplete => INCOMPLETE_ITEM,
            Self::PlainSecret => "plain-secret",
            Self::Fallback => "fallback",
            Self::Search => "search",
            Self::Stopped => "stopped",
            Self::Note | Self::OtherDefinition(_) => "note",
            Self::Loaded => "loaded",
            Self::Unproven => "unproven",
            Self::Saving => "saving",
            Self::Conflict => "conflict",
            Self::Failed | Self::FailedOnce | Self::FailedTwoSteps => "failed",
            Self::Proven => "proven",
            Self::Proof => "proof",
        }
    }

    /// The result of a special case. Empty if items of this kind may have any result.
    pub fn result(self) -> String {
        match self {
            Self::HookNotRun => HOOK_NOT_RUN.1.to_owned(),
            Self::HookSucceeded => "succeeded".to_owned(),
            Self::HookNotNeeded => "not needed: the service does not run here".to_owned(),
            Self::HealthUnchecked => HEALTH_UNCHECKED.1.to_owned(),
            Self::FailedOnce => "the newest files have failed once".to_owned(),
            Self::FailedTwoSteps => "the newest files and those before them do not work".to_owned(),
            Self::OtherDefinition(app) => format!(
                "the definition of {app} has changed; run `kvctl app attach {app}` on this node"
            ),
            _ => String::new(),
        }
    }

    /// Whether an item is of this kind.
    pub fn matches(self, item: &impl Item) -> bool {
        let (name, result) = item.texts();
        name == self.name() && ["", result].contains(&self.result().as_str())
    }

    /// The first item of this kind.
    pub fn find<T: Item>(self, items: &[T]) -> Option<&T> {
        items.iter().find(|item| self.matches(*item))
    }

    /// Whether there is an item of this kind.
    pub fn is_in(self, items: &[impl Item]) -> bool {
        self.find(items).is_some()
    }
}

impl Item for FleetItem {
    fn texts(&self) -> (&str, &str) {
        (&self.name, &self.result)
    }

    fn has_failed(&self) -> bool {
        self.failed
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_special_case_needs_its_name_and_its_result() {
        let item = |name: &str, result: &str| FleetItem {
            name: name.to_owned(),
            result: result.to_owned(),
            ..FleetItem::default()
        };
        let pending = item("hook", "not run yet");
        assert!(ItemKind::Hook.matches(&pending) && ItemKind::HookNotRun.matches(&pending));
        assert!(!ItemKind::HookSucceeded.matches(&pending));
        assert!(!ItemKind::HookNotRun.matches(&item("note", "not run yet")));

        let [shop, mail]: [AppName; 2] = ["shop", "mail"].map(|name| name.parse().unwrap());
        let note = item(
            "note",
            "the definition of shop has changed; run `kvctl app attach shop` on this node",
        );
        assert!(ItemKind::OtherDefinition(&shop).matches(&note));
        assert!(!ItemKind::OtherDefinition(&mail).matches(&note));
    }
}
