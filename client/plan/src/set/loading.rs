//! Gives the installed files to the service.
//!
//! Rule 3: a restart installs the files again while the service is stopped. So a service that saves its settings when it stops
//! cannot undo a change.
//!
//! ```text
//! Check ─► Hook ──────────────────────────────► Probe ─► Done
//!            └─► Stop ─► Reinstall ─► Start ──────┘
//! ```

use super::{Activity, Evidence, Hook, Kind, Load, Rules, Task};
use crate::{Time, time::Clock};

pub(super) struct Loading {
    stage: Stage,
    /// The attempts that have failed with these files, and the last error.
    failures: Option<(u32, String)>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Stage {
    /// The time of the next attempt, if one is left.
    Waiting(Option<Time>),
    /// With evidence, the service has these files already, and needs no hook.
    Check(Option<Evidence>),
    Hook,
    Stop,
    Reinstall(Starter),
    Start(Starter),
    /// A service with failover has been started, and is not healthy yet.
    Starting,
    Probe(Evidence),
    Done(Evidence),
}

/// Who starts the stopped service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Starter {
    /// A task of this set.
    Set,
    /// The holder of a service with failover, or a failover cluster.
    Holder,
}

/// What the next step depends on.
pub(super) struct Circumstances {
    /// What all services that need the set do.
    pub(super) activity: Option<Activity>,
    /// What the service does that a restart is meant for.
    pub(super) restarted: Option<Activity>,
    /// Whether a push has asked for a restart, or a reload would not help the service.
    pub(super) needs_restart: bool,
    /// Whether the service has failed. A start then tells more than the check, which may even need a running service.
    pub(super) skips_check: bool,
    /// Whether the service may fail for another reason than this certificate.
    pub(super) skips_probe: bool,
}

impl Loading {
    /// Continues where the last agent has ended. The hook runs again at once.
    pub(super) fn resume(load: Load) -> Self {
        let (stage, failures) = match load {
            Load::Pending => (Stage::Check(None), None),
            Load::Restarting => (Stage::Stop, None),
            Load::Failed { attempts, why } => (Stage::Check(None), Some((attempts, why))),
            Load::Done(evidence) => (Stage::Done(evidence), None),
        };
        Self { stage, failures }
    }

    pub(super) fn load(&self) -> Load {
        match (self.stage, self.failures.clone()) {
            (Stage::Done(evidence), _) => Load::Done(evidence),
            _ if self.is_restarting() => Load::Restarting,
            (_, Some((attempts, why))) => Load::Failed { attempts, why },
            (_, None) => Load::Pending,
        }
    }

    /// Other files were installed. With `known`, the service has them already.
    pub(super) fn begin(&mut self, activity: Option<Activity>, known: Option<Evidence>) {
        self.failures = None;
        self.stage = match self.stage {
            Stage::Stop | Stage::Reinstall(_) | Stage::Start(Starter::Set) => self.stage,
            Stage::Done(_) | Stage::Start(Starter::Holder) if is_down(activity) => {
                Stage::Start(Starter::Holder)
            }
            _ => Stage::Check(known),
        };
    }

    pub(super) fn evidence(&self) -> Option<Evidence> {
        match self.stage {
            Stage::Done(evidence) => Some(evidence),
            _ => None,
        }
    }

    pub(super) fn failures(&self) -> Option<&(u32, String)> {
        self.failures.as_ref()
    }

    pub(super) fn has_given_up(&self) -> bool {
        self.stage == Stage::Waiting(None)
    }

    /// Whether an attempt is due or under way.
    pub(super) fn is_pending(&self) -> bool {
        !matches!(self.stage, Stage::Waiting(_) | Stage::Done(_))
    }

    /// Whether the next task may let the service read its files.
    pub(super) fn is_about_to_load(&self) -> bool {
        matches!(self.stage, Stage::Hook | Stage::Start(Starter::Set))
    }

    pub(super) fn is_hook_due(&self) -> bool {
        self.is_pending() && !matches!(self.stage, Stage::Starting | Stage::Probe(_))
    }

    /// Whether the service may be stopped by this set, or have written over its files.
    pub(super) fn is_restarting(&self) -> bool {
        matches!(
            self.stage,
            Stage::Stop | Stage::Reinstall(_) | Stage::Start(Starter::Set)
        )
    }

    /// Whether the service may still run with the files before the installed ones.
    pub(super) fn is_before_start(&self) -> bool {
        self.is_hook_due() && !matches!(self.stage, Stage::Start(_))
    }

    pub(super) fn wants_stop(&self) -> bool {
        self.stage == Stage::Stop
    }

    /// Whether the disk is as a stopped service should find it.
    pub(super) fn is_ready_for_start(&self) -> bool {
        matches!(self.stage, Stage::Done(_) | Stage::Start(Starter::Holder))
    }

    /// The service has started with the installed files, and no other needs the hook.
    pub(super) fn note_start(&mut self) {
        self.stage = match self.stage {
            Stage::Done(_) => Stage::Done(Evidence::Started),
            _ => Stage::Starting,
        };
    }

    /// One of several services has started with the installed files. The others need the hook, unless it was this restart.
    pub(super) fn note_start_of_one(&mut self, is_restarted: bool) {
        if self.stage == Stage::Start(Starter::Holder) && is_restarted {
            self.stage = Stage::Probe(Evidence::Signalled);
        }
    }

    /// Moves on to the next stage that needs the executor, or has to wait.
    pub(super) fn next(
        &mut self,
        clock: &Clock,
        rules: &Rules,
        now: &Circumstances,
    ) -> Option<Task> {
        loop {
            let next = match self.stage {
                Stage::Done(_) => return None,
                Stage::Reinstall(starter) if rules.is_certificate() => Stage::Start(starter),
                Stage::Reinstall(_) => return Some(Task::Reinstall),
                Stage::Start(Starter::Set) => return Some(Task::Start),
                Stage::Start(Starter::Holder) => match now.restarted.or(now.activity) {
                    Some(Activity::Stopped) => return None,
                    _ => Stage::Done(Evidence::Unread),
                },
                _ if is_down(now.activity) => Stage::Reinstall(Starter::Holder),
                Stage::Stop => match now.restarted {
                    None if rules.unit.is_some() => return Some(Task::Stop),
                    None | Some(Activity::Spare | Activity::Stopped) => {
                        Stage::Reinstall(Starter::Holder)
                    }
                    Some(_) => return None,
                },
                Stage::Waiting(Some(time)) if clock.has_reached(time) => Stage::Check(None),
                Stage::Waiting(_) => return None,
                Stage::Check(_) if rules.checks_in_place() && !now.skips_check => {
                    return Some(Task::Check { is_spare: false });
                }
                Stage::Check(known) => known.map_or(Stage::Hook, Stage::Done),
                Stage::Hook if restarts(rules, now) => Stage::Stop,
                Stage::Hook if rules.hook == Hook::None => Stage::Done(Evidence::Unread),
                // A signal would end many a program that is just starting.
                Stage::Hook | Stage::Starting if now.activity == Some(Activity::Changing) => {
                    return None;
                }
                Stage::Hook => return Some(Task::Reload),
                Stage::Starting => Stage::Probe(Evidence::Started),
                Stage::Probe(_)
                    if rules.kind == (Kind::Certificate { has_probe: true })
                        && !now.skips_probe =>
                {
                    return Some(Task::Probe);
                }
                Stage::Probe(evidence) => Stage::Done(evidence),
            };
            self.enter(next);
        }
    }

    /// The task of the present stage has succeeded.
    pub(super) fn succeed(&mut self, rules: &Rules) {
        self.enter(match self.stage {
            Stage::Check(known) => known.map_or(Stage::Hook, Stage::Done),
            Stage::Hook if rules.has_check => Stage::Probe(Evidence::Checked),
            Stage::Hook => Stage::Probe(Evidence::Signalled),
            Stage::Stop => Stage::Reinstall(Starter::Set),
            Stage::Reinstall(starter) => Stage::Start(starter),
            Stage::Start(_) => Stage::Probe(Evidence::Started),
            Stage::Probe(evidence) => Stage::Done(evidence),
            stage @ (Stage::Waiting(_) | Stage::Starting | Stage::Done(_)) => stage,
        });
    }

    pub(super) fn restart_instead(&mut self) {
        self.stage = Stage::Stop;
    }

    pub(super) fn fail(&mut self, now: Time, rules: &Rules, why: String) {
        let earlier = self.failures.as_ref().map_or(0, |(attempts, _)| *attempts);
        let attempts = earlier.saturating_add(1);
        let has_more = rules.attempts.is_none_or(|most| attempts < most);
        self.stage = Stage::Waiting(has_more.then(|| now + rules.backoff.pause(earlier)));
        self.failures = Some((attempts, why));
    }

    fn enter(&mut self, stage: Stage) {
        self.stage = stage;
        if matches!(stage, Stage::Done(_)) {
            self.failures = None;
        }
    }
}

fn is_down(activity: Option<Activity>) -> bool {
    matches!(activity, Some(Activity::Spare | Activity::Stopped))
}

fn restarts(rules: &Rules, now: &Circumstances) -> bool {
    rules.can_restart() && (rules.hook == Hook::Restart || now.needs_restart)
}
