//! Decides what has become of a version that a client holds.
//!
//! Invariants:
//! 1. **A version is retired only on evidence.** No write removes a version, so it is enough that this history once had it.
//! 2. **A returned version never encrypts, and replaces none.**

use std::sync::Arc;

use holdfast_core::{RESTORE_REVISION_GAP, State};
use holdfast_kernel::{
    context::NodeContext,
    status::{Reason, invalid},
};
use holdfast_model::{
    certificate::CertificatePart::Certificate,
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
    certificates::{change::Change, history::History},
    transit,
};

/// A request, and the newest state.
pub(super) struct Offer {
    pub(super) context: Arc<NodeContext>,
    pub(super) state: State,
    pub(super) holder: String,
    pub(super) id: KeyId,
    pub(super) request: v1::OfferKeyRequest,
}

impl Offer {
    /// The answer, and what must be written first. May read the disk.
    pub(super) fn plan(&self) -> Result<(KeyFate, Option<Change>), Status> {
        let (state, id) = (&self.state, &self.id);
        let known = record(state, id);
        if is_present(&self.context.keys, state, id)? {
            let open = known.filter(LostKey::is_open);
            return Ok((
                KeyFate::Present,
                open.map(|lost| self.change(lost, LossState::Returned)),
            ));
        }
        let lost = match known {
            Some(lost) if lost.is_open() => lost,
            None if !self.is_in_history()? && !self.was_pruned() => {
                return Ok((KeyFate::Lost, Some(self.record_loss()?)));
            }
            _ => return Ok((KeyFate::Retired, None)),
        };
        if lost.state != LossState::Wanted || check_return(state, id, &lost).is_err() {
            return Ok((KeyFate::Lost, None));
        }
        Ok(match &self.request.secret {
            Some(secret) => (
                KeyFate::Present,
                Some(self.take_back(lost, &secret.plaintext)?),
            ),
            None => (KeyFate::Wanted, None),
        })
    }

    /// Whether the history has a certificate at any of its places. Clients look at the place that they know.
    fn is_in_history(&self) -> Result<bool, Status> {
        let KeyId::Certificate(name, fingerprint) = &self.id else {
            return Ok(false);
        };
        let history = History {
            store: self.context.replica.store(),
            state: &self.state,
            keys: &self.context.keys,
        };
        for place in [
            name.previous(fingerprint, Certificate),
            name.key(Certificate),
            name.next(Certificate),
        ] {
            let chains = history.chains(&place)?;
            if chains
                .iter()
                .any(|(_, chain)| chain.info().fingerprint == *fingerprint)
            {
                return Ok(true);
            }
        }
        Ok(false)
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
    fn record_loss(&self) -> Result<Change, Status> {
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
        };
        Ok(self.change(lost, LossState::Lost))
    }

    /// The review of the write checks the secret's length, or that it is the key of the certificate.
    fn take_back(&self, lost: LostKey, secret: &[u8]) -> Result<Change, Status> {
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

/// Adds a new version if the returned one would be the active one, or the highest, which the leader activates.
fn rotate_beyond(
    change: &mut Change,
    key: &KeyVersions,
    returned: u32,
    is_derived: bool,
) -> Result<(), Status> {
    let can_encrypt = key.versions.contains_key(&key.active);
    if can_encrypt && returned < key.latest() {
        return Ok(());
    }
    let next = key.next_version(0, u64::MAX);
    let next = next.ok_or_else(|| invalid(format!("{} has no version left", key.name)))?;
    let secret = SymmetricKey::generate(&mut OsRandom).expose().to_vec();
    change.put_secret(key.name.version_key(next), SecretBytes::new(secret));
    if !can_encrypt {
        change.put(key.name.active_key(), active_value(next, is_derived));
    }
    Ok(())
}

/// For one named key or certificate.
const MAX_OPEN_RECORDS: usize = 100;
const MAX_LOST_NUMBERS: u32 = 100_000;
