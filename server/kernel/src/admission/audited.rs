//! Records the writes of clients that change a secret, a service or the receivers of alerts, whichever request they come from.

use futures::future::join_all;
use holdfast_core::{OperationResult, Reply, ReplyBody, State, TransactionResult};
use holdfast_model::{record::ALERTS, service};
use holdfast_proto::{
    KeyRange, ValueKind,
    v1::{self, operation::Operation},
};

use super::{Actor, Change, Failure, Write, change::Step};
use crate::{
    audit::{Audit, Entry, action},
    context::NodeContext,
    status::{self, Reason},
};

/// The records of a write in progress. If the caller leaves before its result, they say that it is unknown.
pub(super) struct Audited<'a> {
    audit: &'a Audit,
    /// Each with the seal of the secret that it writes.
    entries: Vec<(Entry, Option<v1::Seal>)>,
    transaction: Option<v1::Transaction>,
}

impl<'a> Audited<'a> {
    /// `None` for almost all writes.
    pub(super) fn of(context: &'a NodeContext, write: &Write) -> Option<Self> {
        let (Actor::Client(caller)
        | Actor::CertificateOwner(caller, _)
        | Actor::Approver { caller, .. }) = &write.actor
        else {
            return None;
        };
        let entry = |act, key: &[u8]| {
            let entry = Entry::by_caller(caller.who(), act).target(key.to_vec());
            entry
                .reason(write.note.clone())
                .request(write.request.as_ref())
        };
        let (mut entries, mut secrets) = (Vec::new(), Vec::new());
        let mut add = |act, key: &[u8]| entries.push((entry(act, key), None));
        if let Change::Destroy(key, ..) = &write.change {
            add(action::SECRET_DESTROY, key.as_bytes());
        }
        for step in write.change.steps() {
            match step {
                Step::Put(put) if put.key.starts_with(ALERTS.as_bytes()) => {
                    add(action::ALERT_PUT, &put.key)
                }
                Step::Put(put)
                    if put.key.starts_with(service::FOLDER.as_bytes())
                        && put.key.ends_with(b"/state") =>
                {
                    add(action::SERVICE_CHANGE, &put.key)
                }
                Step::Put(put) if put.seal.is_some() => {
                    secrets.push((entry(action::SECRET_PUT, &put.key), put.seal.clone()))
                }
                Step::Put(put) if put.replace_secret => {
                    let key = KeyRange::between(
                        put.key.clone(),
                        Some([&put.key[..], &[0]].concat().into()),
                    );
                    context.read(|state| deleted(state, &key, &mut add));
                }
                Step::Delete(range) => context.read(|state| deleted(state, &range, &mut add)),
                Step::Put(_) | Step::Compare(_) => {}
            }
        }
        entries.append(&mut secrets);
        (!entries.is_empty()).then(|| Self {
            audit: &context.audit,
            entries,
            transaction: match &write.change {
                Change::Transact(transaction) => Some(transaction.clone()),
                _ => None,
            },
        })
    }

    pub(super) async fn record(mut self, result: &Result<Reply, Failure>) {
        let is_unknown = matches!(result, Err(Failure::NotProposed(error))
            if Reason::UnknownOutcome.is_of(&status::not_proposed(error)));
        if is_unknown {
            return;
        }
        let mut entries = std::mem::take(&mut self.entries);
        let Ok(reply) = result else {
            return;
        };
        if let (Some(transaction), ReplyBody::Transact(result)) = (&self.transaction, &reply.body) {
            if !result.succeeded && transaction.otherwise.is_empty() {
                return;
            }
            entries.retain(|(_, seal)| {
                seal.as_ref()
                    .is_none_or(|seal| has_written(transaction, result, seal))
            });
        }
        let entries = entries
            .into_iter()
            .map(|(entry, _)| entry.revision(reply.revision));
        join_all(entries.map(|entry| self.audit.record_done(entry))).await;
    }
}

impl Drop for Audited<'_> {
    fn drop(&mut self) {
        for (entry, _) in self.entries.drain(..) {
            self.audit
                .note(entry.reason("the outcome is unknown; see the history of the key"));
        }
    }
}

/// Whether the secret with this seal is in a branch that was executed.
fn has_written(transaction: &v1::Transaction, result: &TransactionResult, seal: &v1::Seal) -> bool {
    let branch = if result.succeeded {
        &transaction.then
    } else {
        &transaction.otherwise
    };
    let mut steps = branch.iter().zip(&result.results);
    steps.any(|(step, result)| match (&step.operation, result) {
        (Some(Operation::Put(put)), _) => put.seal.as_ref() == Some(seal),
        (Some(Operation::Transaction(inner)), OperationResult::Transaction(result)) => {
            has_written(inner, result, seal)
        }
        _ => false,
    })
}

/// Adds the secrets and receivers in a range; if they are many, the first ones and the range itself.
fn deleted(state: &State, range: &KeyRange, add: &mut impl FnMut(&'static str, &[u8])) {
    let means_alerts =
        range.as_single().is_some() || range.is_within(&KeyRange::prefix("holdfast"));
    let mut found = state.range(range).filter_map(|(key, entry)| {
        if key.as_bytes().starts_with(ALERTS.as_bytes()) {
            means_alerts.then_some((action::ALERT_DELETE, key))
        } else {
            (entry.value.kind() == ValueKind::Sealed).then_some((action::SECRET_DELETE, key))
        }
    });
    for (act, key) in found.by_ref().take(MAX_DELETED) {
        add(act, key.as_bytes());
    }
    if found.next().is_some() {
        add(action::SECRET_DELETE, &[range.start(), &b"*"[..]].concat());
    }
}

const MAX_DELETED: usize = 256;
