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
    certificate::{CertificateName, CertificatePart as Part, approval_key},
    key_life::revival,
    lost_key::{KeyId, LossState, LostKey},
    transit::TransitName,
};
use holdfast_pki::CertificateChain;
use holdfast_proto::{Key, KeyRange, Value};
use holdfast_seal::{SecretBytes, transit::digest};
use tonic::Status;

use super::{Draft, Planner, was_destroyed};
use crate::features::{
    certificates::{
        history::History,
        stored::{self, is_for_encryption},
    },
    lost_keys::{self, superseded},
    transit::{self, FreshVersion},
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
        collisions: Vec::new(),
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
    let collisions = returns.collisions;
    if draft.plan.is_empty() && !collisions.is_empty() {
        return Err(invalid(format!(
            "{}; nothing was changed",
            collisions.join("; ")
        )));
    }
    draft.warnings.extend(collisions);
    Ok(settled)
}

struct Returns<'a> {
    planner: &'a Planner,
    state: &'a State,
    draft: &'a mut Draft,
    /// Why versions cannot return.
    collisions: Vec<String>,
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
            if self.named_version(name, number, saved.is_derived)? {
                needs_fresh_version |= revival::needs_fresh_version(&present, number);
            }
        }
        if !needs_fresh_version {
            return Ok(());
        }
        let fresh = FreshVersion::above(&present, Some(&saved), saved.is_derived)?;
        if let Some((key, value)) = fresh.activation {
            self.put(key, value);
        }
        self.put_secret(fresh.place, &fresh.secret)
    }

    /// Returns whether it comes back.
    fn named_version(
        &mut self,
        name: &TransitName,
        number: u32,
        is_derived: bool,
    ) -> Result<bool, Status> {
        let key = name.version_key(number);
        let Some(secret) = self.planner.saved_secret(self.state, &key)? else {
            return Ok(false);
        };
        let saved = digest(secret.expose());
        let id = KeyId::Named(name.clone(), number, saved.clone());
        let present = envelopes::open_current(&self.planner.context.keys, self.state, &key)?;
        let present = present.map(|it| digest(it.expose()));
        let retired = stored::text(self.state, &name.retired_key(number));
        if present
            .as_ref()
            .or(retired.as_ref())
            .is_some_and(|it| *it != saved)
        {
            self.collisions.push(format!(
                "{id} cannot return, because it collides with another version of that number; to decrypt its data, restore \
                 the backup as a separate cluster with `kvd restore`"
            ));
            return Ok(false);
        }
        if present.is_some() {
            return Ok(false);
        }
        let then = self.planner.backup.get(key.as_bytes());
        let is_retired =
            retired.is_some() || then.is_some_and(|it| was_destroyed(self.state, &key, it));
        self.record_return(&id, &key, is_retired, is_derived)?;
        self.put_secret(key, &secret)?;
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
            let id = KeyId::Certificate(name.clone(), fingerprint.clone());
            self.record_return(&id, key, retired.contains(chain.info()), false)?;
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
             one, or issue one with `kvctl certificate issue {name} --purpose encryption`, and repeat the restore"
        )))
    }

    /// Tells the caller and the cluster what the return of a version means. The backup has its secret at `source`.
    fn record_return(
        &mut self,
        id: &KeyId,
        source: &Key,
        retired: bool,
        derived: bool,
    ) -> Result<(), Status> {
        let Planner {
            context, backup, ..
        } = self.planner;
        let mut lost = lost_keys::record(self.state, id).unwrap_or(LostKey {
            state: LossState::Returned,
            holder: String::new(),
            lacks_secret: false,
            derived,
            retired,
            supersedes: Vec::new(),
        });
        superseded::note(
            context,
            self.state,
            id,
            stored::revision(backup, source),
            &mut lost,
        )?;
        if retired {
            self.draft.warnings.push(format!(
                "{id} was retired and destroyed; this restore brings it back, only to decrypt"
            ));
        } else if !lost.supersedes.is_empty() {
            self.draft.warnings.push(format!(
                "{id} only decrypts; `kvctl check` shows key-superseded while a version that it had replaced still encrypts"
            ));
        }
        if lost.is_open() || !lost.supersedes.is_empty() {
            self.put(id.record(), lost.in_state(LossState::Returned));
        }
        Ok(())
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
        History::of(&self.planner.context, self.state)
    }
}
