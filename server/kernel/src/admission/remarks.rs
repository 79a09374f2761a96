//! What a write does beyond what it names. Its caller gets that in the header of the reply, or from a preview.

use holdfast_core::State;
use holdfast_proto::{
    Key, KeyRange, overrides,
    v1::{self, remark::Kind},
};

use super::{Actor, Change, Step, Write, records::staged};
use crate::{access::Caller, context::NodeContext};

impl NodeContext {
    /// The remarks on a write that is about to be made, if its conditions hold.
    pub fn remarks(&self, write: &Write) -> Vec<v1::Remark> {
        self.read(|state| of_write(state, write))
    }

    /// The same for a transaction whose conditions do not hold.
    pub fn remarks_on_other_branch(&self, write: &Write) -> Vec<v1::Remark> {
        match &write.change {
            Change::Transact(transaction) if !transaction.otherwise.is_empty() => {
                self.read(|state| {
                    let remarks = of_steps(state, Step::all_of(&transaction.otherwise));
                    visible(state, &write.actor, remarks)
                })
            }
            _ => Vec::new(),
        }
    }

    /// The header of the reply to a write.
    pub fn header_with(&self, revision: u64, remarks: Vec<v1::Remark>) -> Option<v1::Header> {
        let header = self.header(revision)?;
        Some(v1::Header { remarks, ..header })
    }
}

/// Like [`NodeContext::remarks`], for any state.
pub fn of_write(state: &State, write: &Write) -> Vec<v1::Remark> {
    let mut remarks = match &write.change {
        Change::Transact(transaction) => of_steps(state, Step::all_of(&transaction.then)),
        Change::Destroy(key, revision, _) => {
            let current = state.get(key.as_bytes()).map(|it| it.meta.revision.get());
            let deletes_key = *revision == 0 || current == Some(*revision);
            Vec::from_iter(reverted_by(state, key.as_bytes()).filter(|_| deletes_key))
        }
        change => of_steps(state, change.steps()),
    };
    if write.encrypts_overrides {
        for (key, _) in super::overrides::stored_plain(state, write) {
            remarks.push(remark(key.as_bytes(), Kind::EncryptsOverride(true)));
            remarks.extend(reverted_by(state, key.as_bytes()));
        }
    }
    visible(state, &write.actor, remarks)
}

/// The rollout that is changing a key, and that any other change of the key therefore reverts.
fn reverted_by(state: &State, key: &[u8]) -> Option<v1::Remark> {
    // Almost every write ends here.
    let new_value = state.get(&[key, overrides::STAGED.as_bytes()].concat())?;
    let name = str::from_utf8(key).ok()?;
    let (rollout, _) = staged::active(state).find(|(it, _)| it.keys.contains_key(name))?;
    let reverted = v1::RevertedRollout {
        prefix: rollout.prefix,
        started: new_value.meta.revision.get(),
    };
    Some(remark(key, Kind::RevertsRollout(reverted)))
}

fn of_steps(state: &State, steps: Vec<Step<'_>>) -> Vec<v1::Remark> {
    let mut remarks = Vec::new();
    for step in steps {
        match step {
            Step::Put(put) => remarks.extend(reverted_by(state, &put.key)),
            Step::Delete(range) => remarks.extend(of_deletion(state, &range)),
            Step::Compare(_) => {}
        }
    }
    remarks
}

fn of_deletion(state: &State, range: &KeyRange) -> Vec<v1::Remark> {
    let reverted = |key: &[u8]| state.get(key).and_then(|_| reverted_by(state, key));
    if let Some(key) = range.as_single() {
        return Vec::from_iter(reverted(key));
    }
    let changing = staged::active(state).flat_map(|(rollout, _)| rollout.keys.into_keys());
    let deleted = changing.filter(|key| range.contains(key.as_bytes()));
    deleted.filter_map(|key| reverted(key.as_bytes())).collect()
}

/// A preview may name any key. Other actors learn about keys that they have changed.
fn visible(state: &State, actor: &Actor, mut remarks: Vec<v1::Remark>) -> Vec<v1::Remark> {
    if let Actor::Client(caller) = actor {
        remarks.retain(|remark| may_know(state, caller, &remark.key));
    }
    remarks
}

fn may_know(state: &State, caller: &Caller, key: &[u8]) -> bool {
    let (permit, Ok(key)) = (caller.permit(state), Key::new(key)) else {
        return false;
    };
    let range = KeyRange::single(&key);
    permit.list(&range).is_ok()
        || permit.write(key.as_bytes()).is_ok()
        || permit.delete(&range).is_ok()
}

fn remark(key: &[u8], kind: Kind) -> v1::Remark {
    v1::Remark {
        key: key.to_vec().into(),
        kind: Some(kind),
    }
}
