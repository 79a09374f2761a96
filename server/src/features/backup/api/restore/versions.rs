//! Returns versions of named keys and encryption certificates from a backup.
//!
//! Invariant: a version returns beside those that the cluster has, and only decrypts.

use std::collections::BTreeMap;

use holdfast_core::State;
use holdfast_kernel::{
    admission::records,
    api::range_write::plain_put,
    keyring::envelopes,
    status::{Reason, invalid},
};
use holdfast_model::{
    certificate::{CertificateName, CertificatePart as Part, CertificatePurpose, approval_key},
    key_life::revival,
    transit::{TransitName, active_value},
};
use holdfast_pki::CertificateChain;
use holdfast_proto::{Key, KeyRange, Value};
use holdfast_seal::{OsRandom, SecretBytes, SymmetricKey};
use tonic::Status;

use super::{Draft, Planner, was_destroyed};
use crate::features::{
    certificates::{history::History, stored},
    transit,
};

/// The versions in a backup that a range selects.
#[derive(Default)]
pub(super) struct Selected {
    named: BTreeMap<TransitName, Vec<u32>>,
    /// Each version with the place of its private key in the backup.
    certificates: BTreeMap<CertificateName, Vec<(Key, CertificateChain)>>,
}

impl Selected {
    pub(super) fn is_empty(&self) -> bool {
        self.named.is_empty() && self.certificates.is_empty()
    }
}

/// The prefixes `…/versions/N/` and `…/previous/SHA-256/` select one version, wherever the backup has it.
pub(super) fn selected(backup: &State, range: &KeyRange) -> Selected {
    let is_selected = |key: &Key, alias: &[u8]| {
        let is_in_range = range.contains(key.as_bytes()) || range.contains(alias);
        is_in_range && !records::is_left_out(backup, range, key)
    };
    let mut selected = Selected::default();
    for (key, _) in backup.range(&KeyRange::prefix(holdfast_model::transit::FOLDER)) {
        if let Some((name, Some(number))) = TransitName::of_key(key)
            && is_selected(key, format!("{key}/").as_bytes())
        {
            selected.named.entry(name).or_default().push(number);
        }
    }
    for name in stored::names(backup)
        .iter()
        .filter(|name| is_for_encryption(backup, name))
    {
        for (place, chain) in stored::keyed_versions(backup, name) {
            let key = stored::beside(&place, "key");
            if is_selected(
                &key,
                name.previous(&chain.info().fingerprint, Part::Key)
                    .as_bytes(),
            ) {
                let versions = selected.certificates.entry(name.clone()).or_default();
                versions.push((key, chain));
            }
        }
    }
    selected
}

/// Adds the missing versions to the draft. Returns the ranges in which the restore changes nothing else.
pub(super) fn plan(
    planner: &Planner,
    state: &State,
    draft: &mut Draft,
) -> Result<Vec<KeyRange>, Status> {
    let selected = selected(&planner.backup, &planner.range);
    let mut returns = Returns {
        planner,
        state,
        draft,
    };
    let mut settled = Vec::new();
    for (name, numbers) in &selected.named {
        returns.named_key(name, numbers)?;
        settled.push(name.range());
    }
    for (name, versions) in &selected.certificates {
        if is_for_encryption(state, name) {
            returns.certificate(name, versions)?;
            settled.extend([name.range(), KeyRange::single(&approval_key(name))]);
        } else {
            returns.check_whole_certificate(name, versions)?;
        }
    }
    Ok(settled)
}

struct Returns<'a> {
    planner: &'a Planner,
    state: &'a State,
    draft: &'a mut Draft,
}

impl Returns<'_> {
    fn named_key(&mut self, name: &TransitName, numbers: &[u32]) -> Result<(), Status> {
        let present = transit::read(self.state, name).map_err(invalid)?;
        let saved = transit::read(&self.planner.backup, name).map_err(invalid)?;
        if present.exists() && present.is_derived != saved.is_derived {
            return Err(invalid(format!(
                "the backup has another key {name}, and only one of the two is derived; nothing was changed"
            )));
        }
        let mut needs_fresh_version = false;
        for &number in numbers {
            if self.named_version(name, number)? {
                needs_fresh_version |= revival::needs_fresh_version(&present, number);
            }
        }
        if !needs_fresh_version {
            return Ok(());
        }
        // The history of the backup may have continued, so its next numbers stay free.
        let fresh = present
            .next_version(0, u64::MAX)
            .max(saved.next_version(0, u64::MAX));
        let fresh = fresh.ok_or_else(|| invalid(format!("{name} has no version left")))?;
        let secret = SymmetricKey::generate(&mut OsRandom).expose().to_vec();
        self.put_secret(name.version_key(fresh), &SecretBytes::new(secret))?;
        if !present.versions.contains_key(&present.active) {
            self.put(name.active_key(), active_value(fresh, saved.is_derived));
        }
        Ok(())
    }

    /// Returns whether the cluster lacks it. The review of the write refuses it if another version has its number.
    fn named_version(&mut self, name: &TransitName, number: u32) -> Result<bool, Status> {
        let key = name.version_key(number);
        let then = self
            .planner
            .backup
            .get(key.as_bytes())
            .expect("it was selected from the backup");
        let Some(put) = self.planner.put(self.state, &key, then)? else {
            return Ok(false);
        };
        let record = self.state.get(name.retired_key(number).as_bytes());
        if record.is_some() || was_destroyed(self.state, &key, then) {
            self.warn_of_retired(&format!("version {number} of the key {name}"));
        }
        self.draft.plan.insert(key, Some(put));
        Ok(true)
    }

    fn certificate(
        &mut self,
        name: &CertificateName,
        versions: &[(Key, CertificateChain)],
    ) -> Result<(), Status> {
        let kept = stored::keyed_versions(self.state, name);
        let retired = self.history().destroyed(name)?;
        for (key, chain) in versions {
            if kept.iter().any(|(_, it)| it.info() == chain.info()) {
                continue;
            }
            let Some(secret) = self.planner.saved_secret(self.state, key)? else {
                continue;
            };
            let fingerprint = &chain.info().fingerprint;
            self.put_secret(name.previous(fingerprint, Part::Key), &secret)?;
            self.put(
                name.previous(fingerprint, Part::Certificate),
                Value::Text(chain.to_pem()),
            );
            if retired.contains(chain.info()) {
                self.warn_of_retired(&format!("version {fingerprint} of the certificate {name}"));
            }
        }
        Ok(())
    }

    /// A certificate that the cluster lacks returns as it was, so one of its versions encrypts.
    fn check_whole_certificate(
        &self,
        name: &CertificateName,
        versions: &[(Key, CertificateChain)],
    ) -> Result<(), Status> {
        let retired = self.history().destroyed(name)?;
        let what = if versions.iter().any(|(_, it)| retired.contains(it.info())) {
            "was destroyed"
        } else if !name.range().is_within(&self.planner.range) {
            "is missing"
        } else {
            return Ok(());
        };
        Err(Reason::NotPossible.status(format!(
            "the encryption certificate {name} {what}; nothing was changed. Its versions can return beside a new one: import \
             one, or run `kvctl certificate issue {name} --purpose encryption`, and repeat the restore"
        )))
    }

    fn warn_of_retired(&mut self, version: &str) {
        self.draft.warnings.push(format!(
            "{version} was retired and destroyed; this restore brings it back, only to decrypt"
        ));
    }

    fn put(&mut self, key: Key, value: Value) {
        let put = plain_put(&key, value);
        self.draft.plan.insert(key, Some(put));
    }

    fn put_secret(&mut self, key: Key, secret: &SecretBytes) -> Result<(), Status> {
        let put = envelopes::seal(&self.planner.context.keys, self.state, &key, secret)?;
        self.draft.plan.insert(key, Some(put));
        Ok(())
    }

    fn history(&self) -> History<'_> {
        History {
            store: self.planner.context.replica.store(),
            state: self.state,
            keys: &self.planner.context.keys,
        }
    }
}

fn is_for_encryption(state: &State, name: &CertificateName) -> bool {
    stored::settings(state, name).is_some_and(|it| it.purpose == CertificatePurpose::Encryption)
}
