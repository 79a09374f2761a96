//! The write that approves a proposal, and what would refuse it. Approvals and their previews share both.

use std::{sync::Arc, time::Duration};

use holdfast_core::{Entry, State};
use holdfast_kernel::{
    access::Caller,
    admission::{Actor, Failure, Write, records, review::with_remark},
    api::range_write::is_leased,
    context::NodeContext,
    status::{Reason, invalid},
};
use holdfast_model::{
    proposal::{self, ChangeState, ProposedChange},
    record::{Record, Violation},
    rollout::{self, NewValue, Rollout},
    transaction::{Condition, Transaction},
};
use holdfast_proto::{Key, v1};
use tonic::Status;

use crate::features::changes::open_staged;

pub(super) struct Approval {
    pub(super) change: ProposedChange,
    pub(super) write: Write,
    /// Whether the caller has made the proposal.
    pub(super) is_alone: bool,
}

impl Approval {
    /// Fails if nobody can approve the proposal in `entry`.
    pub(super) fn plan(
        context: &NodeContext,
        state: &State,
        key: &Key,
        entry: &Entry,
        request: &v1::ApproveRequest,
        caller: &Caller,
    ) -> Result<Self, Status> {
        if records::kind(state, key) != Some(Record::Proposal) {
            return Err(invalid(format!("{key} is not a proposal")));
        }
        let change = super::stored(state, key, entry).map_err(|why| {
            Reason::NotPossible.status(format!("the proposal is invalid: {why}; reject it"))
        })?;
        if change.state != ChangeState::Proposed {
            return Err(
                Reason::NotPossible.status(format!("the proposal is {} already", change.state))
            );
        }
        let read_at = entry.meta.revision;
        let (proposer, reason) = (entry.meta.author.clone(), request.emergency.trim());
        let is_alone = proposer == *caller.author();
        let (decision, remark) = if is_alone {
            (
                ChangeState::Emergency,
                format!("EMERGENCY, without approval: {reason}"),
            )
        } else {
            (
                ChangeState::Approved,
                format!("approved by {}", caller.author()),
            )
        };
        let note = with_remark(&change.note, &remark);
        let mut decided = change.decided(&proposer, decision, reason.to_owned());
        if !is_alone {
            decided.approver = caller.author().to_string();
        }
        let mut decided = decided.change(key, read_at);
        for secret in change.secret_keys(key).map_err(invalid)? {
            decided = decided.when(Condition::modified_at(&secret, read_at));
        }
        let transaction = match request.rollout.clone() {
            Some(plan) => {
                start_rollout(state, &change, plan, &note, request.ignore_schemas, decided)
                    .map_err(invalid)?
            }
            None => change.apply(decided).map_err(invalid)?,
        };
        let transaction = transaction.with_secrets(|target| {
            let staged = proposal::secret_key(key, rollout::unstaged(target).unwrap_or(target));
            open_staged(context, state, &staged.map_err(invalid)?)
        })?;
        let actor = Actor::Approver {
            caller: caller.clone(),
            proposal: key.clone(),
            proposer,
        };
        let write = Write {
            request: request.request.clone(),
            note,
            ignores_schemas: request.ignore_schemas,
            ..Write::new(actor, transaction)
        };
        Ok(Self {
            change,
            write,
            is_alone,
        })
    }

    /// Fails as the write would after its admission.
    pub(super) async fn rehearse(
        &self,
        context: &Arc<NodeContext>,
        state: &State,
    ) -> Result<(), Failure> {
        if let Some(changed) = changed_key(state, &self.change) {
            return Err(conflict(&changed).into());
        }
        let mut written = self.change.keys.iter().filter(|it| it.value.is_some());
        if let Some(leased) = written.find(|it| is_leased(state, it.key.as_bytes())) {
            let why = format!(
                "{} has a lease, so it is no stored setting; reject the proposal and make one without this key",
                leased.key
            );
            return Err(Reason::NotPossible.status(why).into());
        }
        context.rehearse(&self.write).await
    }
}

fn start_rollout(
    state: &State,
    change: &ProposedChange,
    plan: v1::ApprovedRollout,
    note: &str,
    ignores_schemas: bool,
    decided: Transaction,
) -> Result<Transaction, Violation> {
    let steps = plan.steps.iter().map(|step| step.parse());
    let steps = steps
        .collect::<Result<_, rollout::RolloutStepError>>()
        .map_err(|error| Violation(error.to_string()))?;
    let values = change.keys.iter().map(|proposed| {
        let deleted = || {
            Violation(format!(
                "the proposal deletes {}, which a rollout cannot do",
                proposed.key
            ))
        };
        Ok(NewValue {
            key: Key::new(&proposed.key)?,
            value: proposed.value.clone().ok_or_else(deleted)?,
            replaces: proposed.replaces,
        })
    });
    let record = rollout::record_key(&plan.prefix)?;
    let previous = state.get(record.as_bytes());
    Record::check_place(&record, previous.map(|entry| &entry.value))?;
    let mut rollout = Rollout::new(
        plan.prefix,
        steps,
        Duration::from_millis(plan.wait_ms),
        note.to_owned(),
    );
    rollout.ignores_schemas = Some(ignores_schemas);
    let previous = previous.map_or(0, |entry| entry.meta.revision.get());
    rollout.start(decided, values.collect::<Result<_, Violation>>()?, previous)
}

/// A key that has changed since it was proposed.
pub(super) fn changed_key(state: &State, change: &ProposedChange) -> Option<String> {
    let revision = |key: &str| {
        state
            .get(key.as_bytes())
            .map_or(0, |entry| entry.meta.revision.get())
    };
    let mut keys = change.keys.iter();
    let changed = keys.find(|proposed| revision(&proposed.key) != proposed.replaces);
    changed.map(|proposed| proposed.key.clone())
}

pub(super) fn conflict(changed: &str) -> Status {
    Reason::Conflict.status(format!(
        "{changed} has changed since it was proposed; reject the proposal and make a new one"
    ))
}
