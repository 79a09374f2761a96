//! What the report of a service or an agent says about its versions of a key.

use holdfast_proto::v1::FleetReport;

use crate::{
    report::{CERTIFICATE_SET, ItemKind},
    transit,
};

/// A version as reports refer to it.
#[derive(Clone, Copy, Debug, Default)]
pub struct Version<'a> {
    /// The revision that has put it into its present stage.
    pub since: u64,
    /// For a certificate, its SHA-256.
    pub fingerprint: &'a [u8],
}

/// A process or a member that has reported on a named key or an encryption certificate, whether it runs or not.
#[derive(Clone, Debug)]
pub struct Holder {
    /// Its last report.
    pub report: FleetReport,
    /// Whether its identity is revoked.
    pub is_revoked: bool,
    /// Whether it has missed several reports.
    pub is_silent: bool,
    /// Whether it is the embedded client of a member. Its replica is a cache, whatever an earlier release reports.
    pub is_member: bool,
}

impl Holder {
    /// Whether a waiting version must not encrypt yet. A stopped holder counts, because it may start while no server answers.
    /// Without a cache it cannot. A revoked one never gets the version, and its thief may know the present one.
    pub fn delays(&self, waiting: Version<'_>) -> bool {
        let has_cache = self.is_member || !self.says(ItemKind::MemoryOnly);
        let has_ended = self.is_silent && !has_cache;
        !self.is_revoked && !has_ended && self.lacks(waiting)
    }

    /// The same for a version that has only decrypted so far, as in a rollback.
    pub fn delays_return(&self, kept: Version<'_>) -> bool {
        let has_it = self.report.revision >= kept.since || self.names(ItemKind::Certificate, kept);
        !has_it && self.delays(kept)
    }

    /// Whether it keeps the versions before the one in use from being retired.
    pub fn may_encrypt_with_older(&self, in_use: Version<'_>) -> bool {
        if self.report.prefix.starts_with(transit::FOLDER.as_bytes()) {
            // A revoked one keeps what it encrypts with. The encryptor of a certificate has no private key to keep.
            !self.is_revoked && self.lacks(in_use)
        } else if self.is_agent() {
            // One that names no version may have stopped just after its first installation.
            let hook = ItemKind::Hook.find(&self.report.items);
            let awaits_hook =
                hook.is_some_and(|hook| hook.failed || ItemKind::HookNotRun.matches(hook));
            awaits_hook || !self.names(ItemKind::Certificate, in_use)
        } else {
            self.says(ItemKind::Encrypts) && !self.names(ItemKind::Encrypts, in_use)
        }
    }

    /// Whether it decrypts with the key, but not with this version, which is the newest.
    pub fn lacks(&self, version: Version<'_>) -> bool {
        if self.says(ItemKind::Decrypts) {
            !self.names(ItemKind::Decrypts, version)
        } else {
            let has_all_keys = self.report.set.is_empty() && self.report.prefix.ends_with(b"/");
            has_all_keys && self.report.revision < version.since
        }
    }

    /// Whether it installs the certificate as files.
    pub fn is_agent(&self) -> bool {
        self.report.set.starts_with(CERTIFICATE_SET)
    }

    fn names(&self, kind: ItemKind<'_>, version: Version<'_>) -> bool {
        let mut items = self.report.items.iter();
        items.any(|item| kind.matches(item) && item.digest == version.fingerprint)
    }

    fn says(&self, kind: ItemKind<'_>) -> bool {
        kind.is_in(&self.report.items)
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::v1::FleetItem;

    use super::*;

    #[test]
    fn only_a_silent_process_without_a_cache_is_passed_over_and_it_still_blocks_retirement() {
        let version = Version {
            since: 2,
            ..Version::default()
        };
        for (item, is_silent, is_member, delays) in [
            (ItemKind::MemoryOnly, true, false, false),
            (ItemKind::MemoryOnly, true, true, true),
            (ItemKind::MemoryOnly, false, false, true),
            (ItemKind::Decrypted, true, false, true),
        ] {
            let report = FleetReport {
                prefix: "holdfast/transit/data/".into(),
                revision: 1,
                items: vec![FleetItem {
                    name: item.name().to_owned(),
                    ..FleetItem::default()
                }],
                ..FleetReport::default()
            };
            let holder = Holder {
                report,
                is_revoked: false,
                is_silent,
                is_member,
            };
            assert_eq!(holder.delays(version), delays, "{holder:?}");
            assert!(holder.may_encrypt_with_older(version), "{holder:?}");
        }
    }
}
