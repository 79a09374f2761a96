//! The next step of a rotation, as a pure function.
//!
//! A node calls [`next`] with a request until the result is an answer, and stores each other result. A request that is repeated, or
//! that arrives late, changes nothing.

use super::{Phase, Rotation, Run};
use crate::{
    reader::{Presence, Progress, Reader},
    record::{Violation, require},
};

/// What a caller wants, and what it has done.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// The key with the name of the user.
    pub user_key: Option<String>,
    /// The users that take turns. Empty: the user stays.
    pub users: Vec<String>,
    /// No rotation begins until this long after the last one.
    pub every_ms: Option<u64>,
    /// How long all readers must have had the new login before the old one ends.
    pub overlap_ms: u64,
    /// Whether it rotates as usual.
    pub mode: Mode,
    /// Whether the present user may be ended although it is not among `users`, or the store lacks its password.
    pub ends_other_user: bool,
    /// From [`Answer::Follow`].
    pub follows: Option<u64>,
    /// What the caller has to say about its program.
    pub event: Option<Event>,
}

/// How a password is rotated.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mode {
    /// The old login ends when every reader has the new one.
    #[default]
    Ordinary,
    /// The password has leaked. This waits for nobody, finishes a running rotation, and then makes another.
    Now,
    /// A running rotation returns to the old login, waits for the readers, and ends the new one.
    Cancel,
}

/// Each has the lease under which the program runs.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Event {
    /// The caller wants to run the program. After a failure, it just ends the lease.
    Claim(u64),
    /// The program has succeeded.
    Succeeded(u64),
}

/// What the node knows.
#[derive(Clone, Copy, Debug)]
pub struct Seen<'a> {
    /// Cluster time.
    pub now_ms: u64,
    /// Whether the cluster has lost history since the record was written.
    pub is_in_doubt: bool,
    /// When the key of the secret was last written. `None`: it does not exist.
    pub written_at_ms: Option<u64>,
    /// The stored user.
    pub user: Option<&'a str>,
    /// Whether the lease of [`Run::runner`] exists.
    pub has_runner: bool,
    /// The readers of the stored login, with their progress towards it. Needed only in [`Phase::Waiting`], or in doubt.
    pub readers: &'a [Reader],
}

/// The result of [`next`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// The caller gets this answer.
    Answer(Answer),
    /// The node stores this record, unless the present one has changed.
    Store(Rotation, Option<Effect>),
}

/// What the node does together with storing a record.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effect {
    /// In the same revision, it stores a new password as the spare.
    Generate,
    /// In the same revision, it exchanges the spare and the stored password, and stores [`Run::user`].
    Exchange,
    /// Before that, it destroys the spare, and after an exchange also the older versions of the secret.
    Destroy,
}

/// What a caller has to do.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Answer {
    /// Name this rotation in all further requests. The caller ends with it, and so starts no other.
    Follow(u64),
    /// Nothing, for this many ms.
    NotDue(u64),
    /// Confirm that this user is to be ended.
    Confirm(String),
    /// Ask again: another caller runs the program.
    Busy,
    /// Ask again: a reader does not have the new login.
    AwaitsReaders,
    /// Ask again: the overlap lasts for this many more ms.
    Overlaps(u64),
    /// Ask again with [`Event::Claim`].
    Claimable,
    /// Run the program.
    Run(Call),
    /// Nothing: the password is replaced.
    Rotated,
    /// Nothing: the rotation was cancelled.
    Cancelled,
}

/// A call of the program. It gets the spare password to set, and the stored one to revoke the other.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Call {
    /// Whether it ends the old login. Otherwise it makes the new one work.
    pub revokes: bool,
    /// The user that stays.
    pub user: String,
    /// The user whose login ends.
    pub old_user: String,
    /// Whether it also has to end sessions.
    pub is_urgent: bool,
}

/// `stored` is the default for a secret that was never rotated.
pub fn next(stored: &Rotation, request: &Request, seen: &Seen<'_>) -> Result<Step, Violation> {
    request.check(stored)?;
    // After a loss of history, the program may have done anything since.
    let run = stored.run.as_ref().filter(|_| !seen.is_in_doubt);
    let Some(follows) = request.follows else {
        return first_step(stored, run, request, seen);
    };
    let is_new_leak = request.mode == Mode::Now && stored.number < follows && !stored.has_leaked;
    match run {
        Some(_) if is_new_leak => {
            let leaked = Rotation {
                has_leaked: true,
                ..stored.clone()
            };
            Ok(Step::Store(leaked, None))
        }
        Some(run) if stored.number <= follows => advance(stored, run, request, seen),
        None if stored.number < follows || seen.is_in_doubt => {
            begin(stored, follows, request, seen)
        }
        _ if stored.number == follows && stored.is_cancelled => Ok(Step::Answer(Answer::Cancelled)),
        _ => Ok(Step::Answer(Answer::Rotated)),
    }
}

impl Request {
    fn check(&self, stored: &Rotation) -> Result<(), Violation> {
        let is_new = stored.run.is_none() && stored.rotated_at_ms.is_none();
        require(
            is_new || stored.user_key == self.user_key,
            || match &stored.user_key {
                Some(key) => format!("its user is at {key}, so name that key"),
                None => "it is rotated without a key for its user, so name none".to_owned(),
            },
        )?;
        if self.users.is_empty() {
            return Ok(());
        }
        require(self.user_key.is_some(), || {
            "users that take turns need a key for the user".to_owned()
        })?;
        let is_valid = |(position, user): (usize, &String)| {
            !user.is_empty() && !self.users[..position].contains(user)
        };
        let are_valid = self.users.iter().enumerate().all(is_valid);
        require(self.users.len() > 1 && are_valid, || {
            "name at least two different users".to_owned()
        })
    }

    /// The user after the present one.
    fn next_user(&self, seen: &Seen<'_>) -> Result<String, Violation> {
        let present = seen.user;
        // A stored password has a user, whose login would otherwise never end.
        let needs_user = self.users.is_empty() || seen.written_at_ms.is_some();
        if let Some(key) = self.user_key.as_ref().filter(|_| needs_user) {
            require(present.is_some(), || {
                format!("{key} names no user; correct that key, or store the present user in it")
            })?;
        }
        if self.users.is_empty() {
            return Ok(present.unwrap_or_default().to_owned());
        }
        let position = self.users.iter().position(|it| Some(&**it) == present);
        let next = position.map_or(0, |position| (position + 1) % self.users.len());
        Ok(self.users[next].clone())
    }

    /// The present user, if others may have its login: it does not take turns, or its password is not at the key of the secret.
    fn unconfirmed_user<'a>(&self, seen: &Seen<'a>) -> Option<&'a str> {
        let user = seen.user.filter(|_| !self.ends_other_user)?;
        let is_named = self.users.is_empty() || self.users.iter().any(|it| it == user);
        (!is_named || seen.written_at_ms.is_none()).then_some(user)
    }
}

/// Decides with which rotation a caller ends.
fn first_step(
    stored: &Rotation,
    run: Option<&Run>,
    request: &Request,
    seen: &Seen<'_>,
) -> Result<Step, Violation> {
    let follow = |number| Ok(Step::Answer(Answer::Follow(number)));
    match (request.mode, run) {
        (Mode::Cancel, None) => Err(Violation("no rotation is running".to_owned())),
        (Mode::Ordinary, _) if stored.has_leaked => follow(stored.number + 1),
        (Mode::Ordinary | Mode::Cancel, Some(_)) => follow(stored.number),
        (Mode::Now, _) => follow(stored.number + 1),
        (Mode::Ordinary, None) => {
            let planned = Rotation {
                every_ms: request.every_ms,
                ..stored.clone()
            };
            let due_at_ms = planned.due_at_ms().filter(|_| !seen.is_in_doubt);
            match due_at_ms.filter(|at| *at > seen.now_ms) {
                None => follow(stored.number + 1),
                Some(_) if planned != *stored => Ok(Step::Store(planned, None)),
                Some(at) => Ok(Step::Answer(Answer::NotDue(at - seen.now_ms))),
            }
        }
    }
}

fn begin(
    stored: &Rotation,
    number: u64,
    request: &Request,
    seen: &Seen<'_>,
) -> Result<Step, Violation> {
    require(request.mode != Mode::Cancel, || {
        "no rotation is running".to_owned()
    })?;
    if let Some(user) = request.unconfirmed_user(seen) {
        return Ok(Step::Answer(Answer::Confirm(user.to_owned())));
    }
    let is_urgent = request.mode == Mode::Now || stored.has_leaked;
    if !is_urgent && may_hold_older_login(stored, seen) {
        return Ok(Step::Answer(Answer::AwaitsReaders));
    }
    let run = Run {
        phase: Phase::Setting,
        user: request.next_user(seen)?,
        old_user: seen.user.unwrap_or_default().to_owned(),
        had_login: seen.written_at_ms.is_some(),
        has_exchanged: false,
        is_urgent,
        started_at_ms: seen.now_ms,
        runner: None,
    };
    let rotation = Rotation {
        user_key: request.user_key.clone(),
        number,
        every_ms: request.every_ms.or(stored.every_ms),
        is_cancelled: false,
        has_leaked: false,
        run: Some(run),
        ..stored.clone()
    };
    Ok(Step::Store(rotation, Some(Effect::Generate)))
}

/// A rotation that was lost with the history may have left readers with a login that the next one would end unawares. A reader
/// that has rejected the stored login is not awaited, because that login may have ended.
fn may_hold_older_login(stored: &Rotation, seen: &Seen<'_>) -> bool {
    let is_behind = |reader: &Reader| reader.is_awaited() && reader.progress != Progress::Rejected;
    stored.run.is_some() && seen.readers.iter().any(is_behind)
}

fn advance(
    stored: &Rotation,
    run: &Run,
    request: &Request,
    seen: &Seen<'_>,
) -> Result<Step, Violation> {
    match request.event {
        Some(Event::Succeeded(lease)) if run.runner == Some(lease) => {
            return Ok(after_call(stored, run));
        }
        Some(Event::Claim(lease)) if run.runner == Some(lease) => {
            return Ok(Step::Answer(Answer::Run(call(run))));
        }
        _ if seen.has_runner => return Ok(Step::Answer(Answer::Busy)),
        _ => {}
    }
    if run.phase == Phase::Destroying {
        return Ok(Step::Store(finished(stored, run), Some(Effect::Destroy)));
    }
    if request.mode == Mode::Cancel && !stored.is_cancelled {
        return cancel(stored, run);
    }
    if (request.mode == Mode::Now || stored.has_leaked) && !run.is_urgent {
        return Ok(change(stored, run, |run| run.is_urgent = true));
    }
    if run.phase == Phase::Waiting
        && !run.is_urgent
        && let Some(delay) = delay(request, seen)
    {
        return Ok(Step::Answer(delay));
    }
    Ok(match request.event {
        Some(Event::Claim(lease)) => change(stored, run, |run| run.runner = Some(lease)),
        _ => Step::Answer(Answer::Claimable),
    })
}

/// Why the old login must not end yet.
fn delay(request: &Request, seen: &Seen<'_>) -> Option<Answer> {
    if seen.readers.iter().any(Reader::is_awaited) {
        return Some(Answer::AwaitsReaders);
    }
    let counted = seen
        .readers
        .iter()
        .filter(|it| it.presence != Presence::Revoked);
    let loaded_at_ms = counted
        .map(|it| it.since_ms)
        .chain(seen.written_at_ms)
        .max()?;
    let passed_ms = seen.now_ms.saturating_sub(loaded_at_ms);
    (passed_ms < request.overlap_ms).then(|| Answer::Overlaps(request.overlap_ms - passed_ms))
}

fn after_call(stored: &Rotation, run: &Run) -> Step {
    if run.phase != Phase::Setting {
        return Step::Store(in_phase(stored, run, Phase::Destroying), None);
    }
    let has_nothing_to_end = run.old_user.is_empty() && stored.user_key.is_some();
    let phase = if has_nothing_to_end {
        Phase::Destroying
    } else {
        Phase::Waiting
    };
    let run = Run {
        has_exchanged: true,
        ..run.clone()
    };
    Step::Store(in_phase(stored, &run, phase), Some(Effect::Exchange))
}

/// The old login is set again, because a call that failed may have ended it in part.
fn cancel(stored: &Rotation, run: &Run) -> Result<Step, Violation> {
    let phase = match (run.phase, run.had_login) {
        (Phase::Setting, true) => Phase::Withdrawing,
        // The new login stays, but nobody has its password.
        (Phase::Setting, false) => Phase::Destroying,
        (_, true) => Phase::Setting,
        (_, false) => {
            let why = "the store had no login before this one, so finish the rotation";
            return Err(Violation(why.to_owned()));
        }
    };
    require(!run.is_urgent || run.phase == Phase::Setting, || {
        "the old password has leaked, so finish the rotation".to_owned()
    })?;
    let back = Run {
        user: run.old_user.clone(),
        old_user: run.user.clone(),
        ..run.clone()
    };
    let rotation = Rotation {
        is_cancelled: true,
        ..in_phase(stored, &back, phase)
    };
    Ok(Step::Store(rotation, None))
}

fn finished(stored: &Rotation, run: &Run) -> Rotation {
    let rotated_at_ms = (!stored.is_cancelled).then_some(run.started_at_ms);
    Rotation {
        rotated_at_ms: rotated_at_ms.or(stored.rotated_at_ms),
        run: None,
        ..stored.clone()
    }
}

fn call(run: &Run) -> Call {
    Call {
        revokes: run.phase != Phase::Setting,
        user: run.user.clone(),
        old_user: run.old_user.clone(),
        is_urgent: run.is_urgent,
    }
}

fn in_phase(stored: &Rotation, run: &Run, phase: Phase) -> Rotation {
    let run = Run {
        phase,
        runner: None,
        ..run.clone()
    };
    Rotation {
        run: Some(run),
        ..stored.clone()
    }
}

fn change(stored: &Rotation, run: &Run, edit: impl FnOnce(&mut Run)) -> Step {
    let mut run = run.clone();
    edit(&mut run);
    let rotation = Rotation {
        run: Some(run),
        ..stored.clone()
    };
    Step::Store(rotation, None)
}
