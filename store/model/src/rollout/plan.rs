//! The transactions of a rollout. Each one moves all instances from one consistent configuration to another, and applies
//! only if the rollout has not changed since it was read.

use std::time::Duration;

use holdfast_proto::{Key, KeyError, Revision, Value};

use super::{Rollout, RolloutState, RolloutStep, instances_key, record_key, staged_key};
use crate::{
    record::Violation,
    transaction::{Condition, Operation, Transaction},
};

/// A value that a rollout introduces.
#[derive(Clone, Debug)]
pub struct NewValue {
    /// The key.
    pub key: Key,
    /// The value.
    pub value: Value,
    /// The present revision of the key; 0: it does not exist.
    pub replaces: u64,
}

#[doc(hidden)]
impl Rollout {
    /// A rollout without keys, for [`Self::start`].
    pub fn new(prefix: String, steps: Vec<RolloutStep>, wait: Duration, note: String) -> Self {
        Self {
            prefix,
            steps,
            wait_ms: u64::try_from(wait.as_millis()).unwrap_or(u64::MAX),
            state: RolloutState::Running,
            step: 0,
            instances: Vec::new(),
            reason: String::new(),
            step_began_ms: 0,
            working_since_ms: 0,
            keys: Default::default(),
            note,
            ignores_schemas: Some(false),
        }
    }

    /// Adds the start with these values to a transaction. `replaces`: the revision of the previous record, or 0.
    pub fn start(
        &mut self,
        mut change: Transaction,
        values: Vec<NewValue>,
        replaces: u64,
    ) -> Result<Transaction, Violation> {
        for NewValue {
            key,
            value,
            replaces,
        } in values
        {
            let staged = Key::new(staged_key(&key.to_string()))?;
            change = change
                .when(Condition::unchanged(&key, replaces))
                .then(Operation::put(&staged, value));
            self.keys.insert(key.to_string(), replaces);
        }
        self.check()?;
        let record = record_key(&self.prefix)?;
        Ok(change
            .when(Condition::unchanged(&record, replaces))
            .then(Operation::put(&record, Value::Json(self.to_json()))))
    }

    /// Selects the instances for the next step.
    pub fn begin_step(
        &self,
        read_at: Revision,
        step: usize,
        instances: Vec<String>,
        now_ms: u64,
    ) -> Result<Transaction, KeyError> {
        let selected = Key::new(instances_key(&self.prefix))?;
        let next = Self {
            step,
            step_began_ms: now_ms,
            working_since_ms: 0,
            instances: instances.clone(),
            ..self.clone()
        };
        let change = next.change(read_at)?;
        Ok(change.then(Operation::put(&selected, Value::List(instances))))
    }

    /// Writes the list of instances again. That is a revision under the prefix, which every running instance reports.
    pub fn ask_for_reports(&self, read_at: Revision, now_ms: u64) -> Result<Transaction, KeyError> {
        let selected = Key::new(self.instances_key())?;
        let next = Self {
            step_began_ms: now_ms,
            ..self.clone()
        };
        let change = next.change(read_at)?;
        Ok(change.then(Operation::put(&selected, Value::List(next.instances))))
    }

    /// Replaces the previous values by the new ones, which `new_value` returns. Does not apply if someone has changed the
    /// previous ones meanwhile.
    pub fn finish(
        &self,
        read_at: Revision,
        new_value: impl Fn(&Key) -> Option<Value>,
    ) -> Result<Transaction, KeyError> {
        let next = Self {
            state: RolloutState::Finished,
            ..self.clone()
        };
        let mut change = next.change(read_at)?;
        for (name, before) in &self.keys {
            let (key, staged) = (Key::new(name)?, Key::new(staged_key(name))?);
            change = change.when(Condition::unchanged(&key, *before));
            if let Some(value) = new_value(&staged) {
                // A secret may be destroyed at any time.
                change = change
                    .when(Condition::exists(&staged))
                    .then(Operation::put(&key, value));
            }
        }
        self.clean_up(change)
    }

    /// Ends the use of the new values.
    pub fn revert(&self, read_at: Revision, reason: &str) -> Result<Transaction, KeyError> {
        let next = Self {
            state: RolloutState::Reverted,
            reason: reason.to_owned(),
            ..self.clone()
        };
        self.clean_up(next.change(read_at)?)
    }

    /// The key that lists the selected instances.
    pub fn instances_key(&self) -> String {
        instances_key(&self.prefix)
    }

    /// The keys with the new values.
    pub fn staged_keys(&self) -> impl Iterator<Item = String> {
        self.keys.keys().map(|key| staged_key(key))
    }

    /// Writes this record if it was last written at `read_at`.
    pub fn change(&self, read_at: Revision) -> Result<Transaction, KeyError> {
        let record = record_key(&self.prefix)?;
        Ok(Transaction::new()
            .when(Condition::modified_at(&record, read_at))
            .then(Operation::put(&record, Value::Json(self.to_json()))))
    }

    fn clean_up(&self, mut change: Transaction) -> Result<Transaction, KeyError> {
        for staged in self.staged_keys().chain([self.instances_key()]) {
            change = change.then(Operation::delete(&Key::new(staged)?));
        }
        Ok(change)
    }
}
