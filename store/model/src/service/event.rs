//! What can happen to a service, and the transaction for it.

use std::{collections::BTreeSet, time::Duration};

use holdfast_proto::{LeaseId, Value, limits};

use super::{Activity, Maintenance, Move, Phase, Port, Running, Service, ServiceState, Stage};
use crate::{
    format,
    record::{Violation, require},
    transaction::{Condition, Operation, Transaction},
};

/// A change of the state.
#[derive(Clone, Debug)]
pub enum Event {
    /// Asks the holder to hand over. Without a target, to the [heir](Service::heir).
    Move {
        /// The target.
        to: Option<String>,
        /// For people; may be empty.
        reason: String,
    },
    /// Agents leave the service as it is, for this reason, which may be empty.
    Pause(String),
    /// Like a pause, and asks the holder to disarm its guard.
    Maintain(String),
    /// Ends a pause or a stop, and lets nodes that have failed try again. In a maintenance, asks the holder to arm its guard.
    Resume,
    /// Asks the holder to stop the service, for this reason, which may be empty. No node takes over.
    Stop(String),
    /// Like [`Self::Resume`], unless a node holds the service and is meant to.
    Start,
    /// Before this event, ends a pause, and declares a node in maintenance switched off. Its lease must still expire.
    Forced(Box<Self>),
    /// The node in maintenance reports that the service has ended while its agent did not hold it.
    Vacate,
    /// An agent writes back a maintenance that the cluster [has lost](Service::has_lost).
    Recall(Maintenance),
    /// An agent becomes the holder.
    TakeOver {
        /// Its node.
        node: String,
        /// Its lease.
        lease: LeaseId,
    },
    /// The holder with this token reports.
    Holder(u64, Step),
}

/// What a holder reports.
#[derive(Clone, Debug)]
pub enum Step {
    /// The service is healthy. With the time that its last start took, if that is known.
    Running(Option<Duration>),
    /// The files of a set are proven.
    Worked {
        /// The name of the set.
        set: String,
        /// The revision of their values.
        revision: u64,
        /// The digest of their templates.
        templates: Option<String>,
    },
    /// It is healthy with these files of a set.
    Uses(String, Running),
    /// It has failed with this revision of a set, and is healthy with the last good one.
    Rejected(String, u64),
    /// It serves its addresses on these ports.
    Listens(BTreeSet<Port>),
    /// It has failed for this reason, and stays here.
    Failing(String),
    /// It has failed too often, and stays here only because there is no heir.
    GivingUp(String),
    /// It has been healthy for so long that the failures of nodes no longer count.
    Stable,
    /// The target of the move cannot take over any more.
    Staying,
    /// Its guard is disarmed.
    Disarmed,
    /// Its guard is armed. Only valid for the state that has asked for it.
    Armed,
    /// It is stopped, with all its processes.
    Released(Release),
}

/// Why a holder has stopped the service.
#[derive(Clone, Debug)]
pub enum Release {
    /// For the move in progress.
    Move,
    /// It has failed for this reason, and moves to the heir.
    Failure(String),
    /// Its lease was not renewed in time.
    Deadline,
    /// An operator has stopped it.
    Stop,
    /// The machine shuts down.
    Shutdown,
}

/// An event, ready to be written.
#[derive(Clone, Debug)]
pub struct Change {
    /// Does not succeed if the state or the holder has changed since they were read.
    pub transaction: Transaction,
    /// For the history and the audit log.
    pub note: String,
    /// The new state.
    pub state: ServiceState,
}

impl Service {
    /// `None` if the event changes nothing.
    pub fn change(&self, event: &Event) -> Result<Option<Change>, Violation> {
        let (name, mut state) = (&self.name, self.state.clone());
        self.require_existence()?;
        if matches!(event, Event::Move { .. }) {
            self.require_working_files()?;
        }
        let note = self.transition(&mut state, event)?;
        if state == self.state && !matches!(event, Event::TakeOver { .. }) {
            return Ok(None);
        }
        state.serial += 1;
        let (key, holder) = (name.state_key(), name.holder_key());
        let token = self.holder.as_ref().map_or(0, |holder| holder.token);
        let transaction = Transaction::new()
            .when(Condition::unchanged(&key, self.state_revision))
            .when(Condition::unchanged(&holder, token))
            .then(Operation::put(&key, Value::Json(format::write(&state))));
        let transaction = match event {
            Event::TakeOver { node, lease } => {
                transaction.then(Operation::put_under(&holder, node.as_str(), Some(*lease)))
            }
            Event::Holder(_, Step::Released(_)) | Event::Vacate => {
                transaction.then(Operation::delete(&holder))
            }
            _ => transaction,
        };
        let note = note[..note.floor_char_boundary(limits::NOTE_BYTES)].to_owned();
        Ok(Some(Change {
            transaction,
            note,
            state,
        }))
    }

    /// Applies an event to `state`, and returns its note.
    fn transition(&self, state: &mut ServiceState, event: &Event) -> Result<String, Violation> {
        let name = &self.name;
        Ok(match event {
            Event::Move { to, reason } => self.request_move(state, to.as_deref(), reason, false)?,
            Event::Pause(reason) => {
                self.pause(state)?;
                with_reason("paused".to_owned(), reason)
            }
            Event::Maintain(reason) => {
                self.pause(state)?;
                self.begin_maintenance(state)?;
                with_reason("maintenance requested".to_owned(), reason)
            }
            Event::Start if self.is_occupied() && !state.is_stopped => String::new(),
            Event::Resume | Event::Start => resume(state).to_owned(),
            Event::Stop(reason) => {
                (state.is_stopped, state.is_paused, state.moving) = (true, true, None);
                with_reason("stop requested".to_owned(), reason)
            }
            Event::Forced(event) => {
                let declared = state
                    .maintenance
                    .as_ref()
                    .map(|it| format!("{} declared switched off; ", it.node));
                state.end_maintenance();
                state.is_paused = state.is_stopped;
                let note = match &**event {
                    Event::Move { to, reason } => {
                        self.request_move(state, to.as_deref(), reason, true)?
                    }
                    other => self.transition(state, other)?,
                };
                let note = Some(note).filter(|note| !note.is_empty());
                declared.unwrap_or_default() + note.as_deref().unwrap_or("resumed")
            }
            Event::Vacate => {
                let maintenance = self.state.maintenance.as_ref();
                let maintenance = maintenance
                    .ok_or_else(|| Violation(format!("{name} is not in maintenance")))?;
                state.end_maintenance();
                (state.phase, state.problem, state.is_planned) = (Phase::Stopped, None, false);
                state.reason = format!("it ended on {} during maintenance", maintenance.node);
                state.reason.clone()
            }
            Event::Recall(lost) => {
                self.recall(state, lost);
                format!(
                    "the restored cluster had lost the maintenance on {}",
                    lost.node
                )
            }
            Event::TakeOver { node, .. } => self.take_over(state, node)?,
            Event::Holder(token, step) => {
                let holder = self.holder.as_ref().filter(|holder| holder.token == *token);
                let holder =
                    holder.ok_or_else(|| Violation(format!("{name} has another holder")))?;
                self.step(state, &holder.node, step)
            }
        })
    }

    /// A move would stop a healthy service that may then start nowhere.
    fn require_working_files(&self) -> Result<(), Violation> {
        let agent = self
            .active_readiness()
            .filter(|_| self.activity() == Activity::Running);
        match agent.and_then(|agent| agent.refused_set.as_ref()) {
            None => Ok(()),
            Some(set) => Err(Violation(format!(
                "the hook of {set} fails, so {} may not start with these files on another node; `kvctl fleet` says why. \
                 Correct that (or add --force in `kvctl`)",
                self.name
            ))),
        }
    }

    fn pause(&self, state: &mut ServiceState) -> Result<(), Violation> {
        require(self.activity() != Activity::Moving, || {
            format!("{} is moving; pause it when that has ended", self.name)
        })?;
        (state.is_paused, state.moving) = (true, None);
        // A resume that still waits for the holder would end this pause.
        state.advance(Stage::Ending, Stage::Beginning);
        Ok(())
    }

    fn request_move(
        &self,
        state: &mut ServiceState,
        to: Option<&str>,
        reason: &str,
        is_forced: bool,
    ) -> Result<String, Violation> {
        let name = &self.name;
        if let Some(maintenance) = &state.maintenance {
            return Err(Violation(maintenance.refusal(self)));
        }
        require(!state.is_stopped, || {
            format!("{name} is stopped; run `kvctl service start {name}` first")
        })?;
        require(!state.is_paused, || {
            format!("{name} is paused; `kvctl service resume {name}` ends that")
        })?;
        if let Some(moving) = state
            .moving
            .as_ref()
            .filter(|_| self.activity() == Activity::Moving)
        {
            require(to.is_none_or(|to| to == moving.to), || {
                format!(
                    "{name} is moving to {}; try again when that has ended",
                    moving.to
                )
            })?;
            return Ok(String::new());
        }
        let to = to.or(self.heir()).ok_or_else(|| {
            Violation(format!(
                "no other node is ready for {name}, or it has failed there; `kvctl service status {name}` says why. A node \
                 on which it has failed takes over only if you name it (--to in `kvctl`)"
            ))
        })?;
        if self.active() == Some(to) {
            return Ok(String::new());
        }
        require(self.nodes.contains_key(to), || {
            let nodes = Vec::from_iter(self.nodes.keys().map(String::as_str));
            format!(
                "{to} is no candidate for {name}; use one of {}",
                nodes.join(", ")
            )
        })?;
        let can_stand_in = self.readiness(to).is_some_and(|it| it.can_stand_in);
        let keeps_edits = is_forced && can_stand_in;
        if let Some(obstacle) = self.obstacle(to).filter(|_| !keeps_edits) {
            let advice = if can_stand_in {
                " (--force in `kvctl` tries the files that it has)"
            } else {
                ""
            };
            return Err(Violation(format!(
                "{to} cannot take over {name}: {obstacle}{advice}"
            )));
        }
        state.failed.remove(to);
        state.moving = Some(Move {
            from: self.active().map(str::to_owned),
            to: to.to_owned(),
            reason: with_reason("on request".to_owned(), reason),
            is_planned: true,
            keeps_edits,
        });
        Ok(with_reason(format!("move to {to} requested"), reason))
    }

    fn take_over(&self, state: &mut ServiceState, node: &str) -> Result<String, Violation> {
        require(self.holder.is_none() && !state.is_paused, || {
            format!("{} is held or paused", self.name)
        })?;
        let last = state.node.replace(node.to_owned());
        (state.reason, state.is_planned) = match (&state.moving, &last) {
            (Some(moving), _) if moving.to == node => (moving.reason.clone(), moving.is_planned),
            (_, Some(last)) if state.phase != Phase::Stopped => {
                (format!("the lease of {last} has expired"), false)
            }
            (Some(moving), _) => (format!("{} did not take over", moving.to), false),
            (None, Some(_)) => (state.reason.clone(), state.is_planned),
            (None, None) => ("first start".to_owned(), true),
        };
        state.moving.take_if(|moving| moving.to != node);
        state.previous = last.filter(|last| last != node);
        (state.phase, state.problem) = (Phase::Starting, None);
        Ok(match &state.previous {
            Some(previous) => format!("moved from {previous} to {node}: {}", state.reason),
            None => format!("starts on {node}: {}", state.reason),
        })
    }

    fn step(&self, state: &mut ServiceState, node: &str, step: &Step) -> String {
        if !matches!(
            step,
            Step::Worked { .. }
                | Step::Uses(..)
                | Step::Rejected(..)
                | Step::Listens(_)
                | Step::Stable
                | Step::Staying
                | Step::Released(_)
        ) {
            state.moving.take_if(|moving| moving.to == node);
        }
        match step {
            Step::Running(start_time) => {
                let start_ms = start_time.and_then(|time| time.as_millis().try_into().ok());
                state.start_ms = start_ms.or(state.start_ms);
                (state.phase, state.problem) = (Phase::Running, None);
                format!("healthy on {node}")
            }
            Step::Worked {
                set,
                revision,
                templates,
            } => {
                match templates {
                    Some(digest) => state.templates.insert(set.clone(), digest.clone()),
                    None => state.templates.remove(set),
                };
                state.worked.insert(set.clone(), *revision);
                state.proven_by_start.insert(set.clone());
                format!("works on {node} with {}", files_in_note(set, *revision))
            }
            Step::Uses(set, running) => {
                // What an agent of an earlier release has proven can turn out to be bad.
                if state.worked.get(set) > Some(&running.revision) {
                    state.worked.remove(set);
                    state.proven_by_start.remove(set);
                }
                state.running.insert(set.clone(), *running);
                format!("uses {} on {node}", files_in_note(set, running.revision))
            }
            Step::Rejected(set, revision) => {
                state.rejected.insert(set.clone(), *revision);
                // The files were at fault, and not the nodes.
                state.failed.clear();
                let files = files_in_note(set, *revision);
                format!("failed on {node} with {files}, and uses the last good one")
            }
            Step::Listens(ports) => {
                state.ports = ports.clone();
                format!("serves its address on {} port(s) on {node}", ports.len())
            }
            Step::Failing(why) | Step::GivingUp(why) => {
                (state.phase, state.problem) = (Phase::Failing, Some(shorten(why)));
                if matches!(step, Step::GivingUp(_)) {
                    state.failed.insert(node.to_owned(), shorten(why));
                }
                format!("failed on {node}: {why}")
            }
            Step::Stable => {
                state.failed.clear();
                format!("stable on {node}; earlier failures no longer count")
            }
            Step::Staying => {
                let moving = state
                    .moving
                    .take_if(|moving| moving.to != node && self.obstacle_to(moving).is_some());
                let to = moving.map(|moving| moving.to).unwrap_or_default();
                format!("stays on {node}: {to} is no longer ready")
            }
            Step::Disarmed => {
                state.advance(Stage::Beginning, Stage::Disarmed);
                format!("in maintenance on {node}")
            }
            Step::Armed => {
                state.end_maintenance();
                format!("maintenance has ended on {node}")
            }
            Step::Released(release) => {
                state.end_maintenance();
                (state.phase, state.problem) = (Phase::Stopped, None);
                (state.reason, state.is_planned) = match release {
                    Release::Move => ("for a move".to_owned(), true),
                    Release::Failure(why) => {
                        (format!("it failed on {node}: {}", shorten(why)), false)
                    }
                    Release::Deadline => (format!("{node} did not renew its lease in time"), false),
                    Release::Stop => ("on request".to_owned(), true),
                    Release::Shutdown => (format!("{node} shuts down"), true),
                };
                if let Release::Failure(why) = release {
                    state.failed.insert(node.to_owned(), shorten(why));
                    state.moving = self.heir().map(|heir| Move {
                        from: None,
                        to: heir.to_owned(),
                        reason: state.reason.clone(),
                        is_planned: false,
                        keeps_edits: false,
                    });
                }
                format!("stopped on {node}: {}", state.reason)
            }
        }
    }
}

/// How the note of an event names the files of a set, in all releases.
pub fn files_in_note(set: &str, revision: u64) -> String {
    format!("revision {revision} of {set}")
}

fn resume(state: &mut ServiceState) -> &'static str {
    let was_stopped = std::mem::take(&mut state.is_stopped);
    state.failed.clear();
    state.is_paused = state.maintenance.is_some();
    match &mut state.maintenance {
        Some(maintenance) => {
            maintenance.stage = Stage::Ending;
            "end of maintenance requested"
        }
        None if was_stopped => "start requested",
        None => "resumed",
    }
}

fn with_reason(what: String, reason: &str) -> String {
    match reason {
        "" => what,
        reason => format!("{what} ({})", shorten(reason)),
    }
}

fn shorten(text: &str) -> String {
    text[..text.floor_char_boundary(MAX_REASON_BYTES)].replace(char::is_control, " ")
}

const MAX_REASON_BYTES: usize = 300;
