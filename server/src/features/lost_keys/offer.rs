//! Decides what has become of a version that a client holds.
//!
//! Invariants:
//! 1. **A version is retired only on evidence.** No write removes a version, so it is enough that this history once had it.
//! 2. **A returned version never encrypts, and replaces none.** If it was lost, a fresh version follows it.

use std::sync::Arc;

use holdfast_core::{RESTORE_REVISION_GAP, State};
use holdfast_kernel::{
    context::NodeContext,
    status::{Reason, invalid},
};
use holdfast_model::{
    certificate::{CertificateName, CertificatePart::Certificate},
    key_life::{Absence, Fate, LastLoss, revival},
    lost_key::{KeyId, LossState, LostKey},
    transit::{KeyVersions, active_value},
};
use holdfast_pki::CertificateChain;
use holdfast_proto::{
    KeyRange, Value,
    revert::ACCEPTED_KEY,
    v1::{self, KeyFate},
};
use holdfast_seal::{OsRandom, SecretBytes, SymmetricKey, transit::digest};
use tonic::Status;

use super::{check_return, is_present, open_records, record};
use crate::features::{
    certificates::{change::Change, history::History, stored},
    transit,
};

/// A request, and the newest state.
pub(super) struct Offer {
    pub(super) context: Arc<NodeContext>,
    pub(super) state: State,
    pub(super) holder: String,
    pub(super) id: KeyId,
    pub(super) request: v1::OfferKeyRequest,
    /// A client that may only encrypt cannot make up a version: it reports only those that the history has.
    pub(super) may_reveal: bool,
}

pub(super) struct Answer {
    pub(super) fate: KeyFate,
    /// Whether the client's mark has served its purpose.
    pub(super) is_decided: bool,
    /// What must be written first.
    pub(super) change: Option<Change>,
}

impl Offer {
    /// May read the disk.
    pub(super) fn plan(&self) -> Result<Answer, Status> {
        let known = record(&self.state, &self.id);
        if is_present(&self.context.keys, &self.state, &self.id)? {
            return Ok(Answer {
                fate: KeyFate::Present,
                is_decided: known.is_some(),
                change: (known.filter(LostKey::is_open))
                    .map(|lost| self.change(lost, LossState::Returned)),
            });
        }
        let is_in_history = self.is_in_history()?;
        let absence = Absence {
            record: known.as_ref().map(|lost| lost.state),
            was_retired: is_in_history || self.was_pruned(),
            is_marked: self.request.is_marked,
        };
        let returning = known.filter(|lost| check_return(&self.state, &self.id, lost).is_ok());
        let (fate, change) = match (absence.fate(), returning, &self.request.secret) {
            (Fate::Delete, ..) => (KeyFate::Retired, None),
            (Fate::Report, ..) if self.may_reveal || is_in_history => {
                (KeyFate::Lost, Some(self.record_loss(absence.was_retired)?))
            }
            (Fate::Return, Some(lost), Some(secret)) => (
                KeyFate::Present,
                Some(self.take_back(lost, &secret.plaintext)?),
            ),
            (Fate::Return, Some(_), None) => (KeyFate::Wanted, None),
            _ => (KeyFate::Lost, None),
        };
        Ok(Answer {
            fate,
            is_decided: matches!(fate, KeyFate::Present | KeyFate::Retired),
            change,
        })
    }

    /// Whether the history has the version at the time of the client's copy or later. A newer copy is from a return that the
    /// cluster has lost since.
    fn is_in_history(&self) -> Result<bool, Status> {
        let mut revisions = match &self.id {
            KeyId::Named(name, number, digest) => {
                let retired = name.retired_key(*number);
                let is_same = stored::text(&self.state, &retired).as_ref() == Some(digest);
                Vec::from_iter(is_same.then(|| stored::revision(&self.state, &retired)))
            }
            KeyId::Certificate(name, fingerprint) => self.writes(name, fingerprint)?,
        };
        revisions.push(stored::revision(&self.state, &self.id.record()));
        let copied = match self.request.written {
            // The client has the version from a file, or has only a mark.
            u64::MAX | 0 => 1,
            written => written,
        };
        Ok(revisions.iter().any(|revision| *revision >= copied))
    }

    /// The revisions that have written a certificate to any of its places. Clients look at the place that they know.
    fn writes(&self, name: &CertificateName, fingerprint: &str) -> Result<Vec<u64>, Status> {
        let history = History {
            store: self.context.replica.store(),
            state: &self.state,
            keys: &self.context.keys,
        };
        let mut chains = history.chains(&name.previous(fingerprint, Certificate))?;
        chains.extend(history.chains(&name.key(Certificate))?);
        chains.extend(history.chains(&name.next(Certificate))?);
        chains.retain(|(_, chain)| chain.info().fingerprint == fingerprint);
        Ok(chains.iter().map(|(written, _)| written.get()).collect())
    }

    /// The version in use and the next one, as far as a lost version may have replaced them.
    fn superseded(&self, name: &CertificateName) -> Result<Vec<String>, Status> {
        let accepted = self.state.get(ACCEPTED_KEY.as_bytes());
        let accepted = accepted.map_or(0, |entry| entry.meta.revision.get());
        let loss = LastLoss {
            revision: self.state.revision(),
            lost_before: accepted.max(self.context.generation.revision()),
        };
        let mut superseded = Vec::new();
        for place in [name.key(Certificate), name.next(Certificate)] {
            if let Some(chain) = stored::chain_in(&self.state, &place)
                && let fingerprint = &chain.info().fingerprint
                && !loss.precedes(
                    self.writes(name, fingerprint)?
                        .into_iter()
                        .min()
                        .unwrap_or(0),
                )
            {
                superseded.push(fingerprint.clone());
            }
        }
        Ok(superseded)
    }

    /// Whether the history of its time was pruned, and none was lost since.
    fn was_pruned(&self) -> bool {
        let (state, written) = (&self.state, self.request.written);
        let may_be_lost = written < self.context.generation.revision()
            || state.compacted().saturating_sub(written) > RESTORE_REVISION_GAP / 2
            // A reverted cluster uses revisions again, so they cannot tell what came first.
            || state.get(ACCEPTED_KEY.as_bytes()).is_some();
        !may_be_lost && written < state.oldest_watchable_in(&KeyRange::single(&self.id.place()))
    }

    /// A client without the right to write must neither fill the store nor use up the numbers of a key.
    fn record_loss(&self, retired: bool) -> Result<Change, Status> {
        if open_records(&self.state, &self.id.range()).len() >= MAX_OPEN_RECORDS {
            return Err(Reason::TooMany
                .status("too many versions are lost; return or discard the others first"));
        }
        if let KeyId::Named(name, number, _) = &self.id {
            let key = transit::read(&self.state, name).map_err(invalid)?;
            if number.saturating_sub(key.latest()) > MAX_LOST_NUMBERS {
                return Err(invalid(format!("{name} cannot have had version {number}")));
            }
        }
        let lost = LostKey {
            state: LossState::Lost,
            holder: self.holder.clone(),
            derived: self.request.is_derived,
            retired,
            supersedes: Vec::new(),
        };
        Ok(self.change(lost, LossState::Lost))
    }

    /// The review of the write checks the secret's length, or that it is the key of the certificate.
    fn take_back(&self, mut lost: LostKey, secret: &[u8]) -> Result<Change, Status> {
        if let KeyId::Certificate(name, _) = &self.id
            && !lost.retired
        {
            lost.supersedes = self.superseded(name)?;
        }
        let is_derived = lost.derived;
        let mut change = self.change(lost, LossState::Returned);
        change.put_secret(self.id.place(), SecretBytes::new(secret.to_vec()));
        let is_genuine = match &self.id {
            KeyId::Named(name, number, wanted) => {
                let key = transit::read(&self.state, name).map_err(invalid)?;
                rotate_beyond(&mut change, &key, *number, is_derived)?;
                digest(secret) == *wanted
            }
            KeyId::Certificate(name, fingerprint) => {
                let chain = CertificateChain::first_in(self.request.certificate.as_bytes())
                    .map_err(invalid)?;
                change.put(
                    name.previous(fingerprint, Certificate),
                    Value::Text(chain.to_pem()),
                );
                chain.info().fingerprint == *fingerprint
            }
        };
        is_genuine
            .then_some(change)
            .ok_or_else(|| invalid(format!("this is not {}; nothing was changed", self.id)))
    }

    fn change(&self, lost: LostKey, state: LossState) -> Change {
        let mut change = Change::within(&self.state, self.id.range());
        change.requires_same(&self.state, &self.id.record());
        change.put(self.id.record(), lost.in_state(state));
        change
    }
}

/// Adds a new version if the returned one would otherwise encrypt.
fn rotate_beyond(
    change: &mut Change,
    key: &KeyVersions,
    returned: u32,
    is_derived: bool,
) -> Result<(), Status> {
    if !revival::needs_fresh_version(key, returned) {
        return Ok(());
    }
    let next = key.next_version(0, u64::MAX);
    let next = next.ok_or_else(|| invalid(format!("{} has no version left", key.name)))?;
    let secret = SymmetricKey::generate(&mut OsRandom).expose().to_vec();
    change.put_secret(key.name.version_key(next), SecretBytes::new(secret));
    if !key.versions.contains_key(&key.active) {
        change.put(key.name.active_key(), active_value(next, is_derived));
    }
    Ok(())
}

/// For one named key or certificate.
const MAX_OPEN_RECORDS: usize = 100;
const MAX_LOST_NUMBERS: u32 = 100_000;
