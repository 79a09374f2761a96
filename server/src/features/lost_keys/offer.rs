//! Decides what has become of a version that a client holds.
//!
//! Invariants:
//! 1. **A version is retired only on evidence.** No write removes a version, so it is enough that this history once had it.
//! 2. **A returned version never encrypts, and replaces none.** If it was lost, a [fresh version](superseded) follows it.

use std::sync::Arc;

use holdfast_core::{RESTORE_REVISION_GAP, State};
use holdfast_kernel::{
    context::NodeContext,
    status::{Reason, invalid},
};
use holdfast_model::{
    certificate::CertificatePart::Certificate,
    key_life::{Absence, Fate, revival},
    lost_key::{KeyId, LossState, LostKey},
};
use holdfast_pki::CertificateChain;
use holdfast_proto::{
    KeyRange, Value,
    revert::ACCEPTED_KEY,
    v1::{self, KeyFate},
};
use holdfast_seal::{SecretBytes, transit::digest};
use tonic::Status;

use super::{check_return, is_present, open_records, record, superseded};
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
    /// A client that may only encrypt cannot make up a version: it reports only those that the history has, or may have lost.
    pub(super) may_reveal: bool,
}

pub(super) struct Answer {
    pub(super) fate: KeyFate,
    /// Whether the client's mark has served its purpose.
    pub(super) is_decided: bool,
    /// Since which revision an open record covers the client's use, or 0.
    pub(super) reported: u64,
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
                reported: 0,
                change: (known.filter(LostKey::is_open))
                    .map(|lost| self.change(lost, LossState::Returned)),
            });
        }
        let is_in_history = self.is_in_history()?;
        let absence = Absence {
            record: known.as_ref().map(|lost| lost.state),
            was_retired: is_in_history || self.was_pruned(),
            recorded: stored::revision(&self.state, &self.id.record()),
            is_marked: self.request.is_marked,
            reported: self.request.reported,
        };
        let has_lost_history = superseded::last_loss(&self.context, &self.state).follows(0);
        let is_credible = self.may_reveal || is_in_history || has_lost_history;
        let can_return = |lost: &LostKey| {
            !self.request.lacks_secret && check_return(&self.state, &self.id, lost).is_ok()
        };
        let is_open = known.as_ref().is_some_and(LostKey::is_open);
        let (fate, change) = match (absence.fate(), known) {
            (Fate::Delete, _) => (KeyFate::Retired, None),
            (Fate::Report, closed) if is_credible => (
                KeyFate::Lost,
                Some(self.record_loss(closed, absence.was_retired)?),
            ),
            (Fate::Keep | Fate::Return, Some(lost))
                if lost.lacks_secret && !self.request.lacks_secret =>
            {
                (KeyFate::Lost, Some(self.record_holder(lost)))
            }
            (Fate::Return, Some(lost)) if can_return(&lost) => match &self.request.secret {
                Some(secret) => (
                    KeyFate::Present,
                    Some(self.take_back(lost, &secret.plaintext)?),
                ),
                None => (KeyFate::Wanted, None),
            },
            _ => (KeyFate::Lost, None),
        };
        let reported = match self.request.reported {
            _ if !is_open && change.is_none() => 0,
            0 => self.state.revision(),
            // A reverted cluster uses revisions again.
            earlier => earlier.min(self.state.revision()),
        };
        Ok(Answer {
            fate,
            is_decided: matches!(fate, KeyFate::Present | KeyFate::Retired),
            reported,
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
            KeyId::Certificate(name, fingerprint) => {
                History::of(&self.context, &self.state).writes(name, fingerprint)?
            }
        };
        revisions.push(stored::revision(&self.state, &self.id.record()));
        let copied = match self.request.written {
            // The client has the version from a file, or has only a mark.
            u64::MAX | 0 => 1,
            written => written,
        };
        Ok(revisions.iter().any(|revision| *revision >= copied))
    }

    fn note_superseded(&self, lost: &mut LostKey) -> Result<(), Status> {
        let written = match self.request.written {
            0 => u64::MAX,
            written => written,
        };
        superseded::note(&self.context, &self.state, &self.id, written, lost)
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
    fn record_loss(&self, closed: Option<LostKey>, retired: bool) -> Result<Change, Status> {
        let mut open = open_records(&self.state, &self.id.range());
        // Those who only encrypt cannot crowd out a holder.
        open.retain(|(_, lost)| self.request.lacks_secret || !lost.lacks_secret);
        if open.len() >= MAX_OPEN_RECORDS {
            return Err(Reason::TooMany
                .status("too many versions are lost; return or discard the others first"));
        }
        if let KeyId::Named(name, number, _) = &self.id {
            let key = transit::read(&self.state, name).map_err(invalid)?;
            if number.saturating_sub(key.latest()) > MAX_LOST_NUMBERS {
                return Err(invalid(format!("{name} cannot have had version {number}")));
            }
        }
        let mut lost = LostKey {
            state: LossState::Lost,
            holder: self.holder.clone(),
            derived: self.request.is_derived,
            retired,
            lacks_secret: self.request.lacks_secret,
            supersedes: closed.map(|it| it.supersedes).unwrap_or_default(),
        };
        self.note_superseded(&mut lost)?;
        Ok(self.change(lost, LossState::Lost))
    }

    /// This is the first client that can return the version.
    fn record_holder(&self, lost: LostKey) -> Change {
        let state = lost.state;
        let lost = LostKey {
            holder: self.holder.clone(),
            lacks_secret: false,
            derived: self.request.is_derived,
            ..lost
        };
        self.change(lost, state)
    }

    /// The review of the write checks the secret's length, or that it is the key of the certificate.
    fn take_back(&self, mut lost: LostKey, secret: &[u8]) -> Result<Change, Status> {
        self.note_superseded(&mut lost)?;
        let is_derived = lost.derived;
        let mut change = self.change(lost, LossState::Returned);
        change.put_secret(self.id.place(), SecretBytes::new(secret.to_vec()));
        let is_genuine = match &self.id {
            KeyId::Named(name, number, wanted) => {
                let key = transit::read(&self.state, name).map_err(invalid)?;
                if revival::needs_fresh_version(&key, *number) {
                    transit::FreshVersion::above(&key, None, is_derived)?.add_to(&mut change);
                }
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

/// For one named key or certificate.
const MAX_OPEN_RECORDS: usize = 100;
const MAX_LOST_NUMBERS: u32 = 100_000;
