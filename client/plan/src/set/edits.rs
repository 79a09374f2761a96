//! The local changes of an app: they are reported, captured, or set aside.
//!
//! Rule 4: a change touches only the files that it changes. Edits of other files stay, unless the service fails with them.
//!
//! Rule 5: what a package manager writes or deletes is not captured, even if the service saves that file again.

use std::{collections::BTreeSet, time::Duration};

use holdfast_model::service::ServiceName;
use serde::{Deserialize, Serialize};

use super::{Edit, EditKind, Outcome, Packages, Purpose, Task};
use crate::{Time, time::Clock};

/// What [`Task::Publish`] writes to the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Publication {
    /// The edits.
    pub paths: Vec<String>,
    /// The write must fail unless this node holds the service with this token.
    pub fence: Option<(ServiceName, u64)>,
    /// If the stored files have failed with this revision and not changed since, all files of this node replace them.
    /// Otherwise the edits would return with the failed change, and be undone with it.
    pub instead_of: Option<u64>,
    /// Whether the service is about to move. It may then end a rollout.
    pub is_last: bool,
    /// How many reloads in a row have led to the edits.
    pub echoes: Option<u8>,
}

/// What a set remembers of its edits.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub struct EditMemory {
    /// The edits that a package manager has made.
    pub packaged: BTreeSet<String>,
    /// Such edits that a change has replaced since the proven files. They may return if the set goes back.
    pub packaged_before: BTreeSet<String>,
    /// The last run of the package manager whose edits are known.
    pub package_run: Option<u64>,
    /// What may happen to the edits.
    #[serde(flatten)]
    pub kind: EditKind,
}

/// Why edits are not in the store.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Unpublished {
    /// These paths wait for a push.
    NotPushed(Vec<String>),
    /// These paths wait for a push, because a package manager has changed them, or a takeover could not set them aside.
    Packaged(Vec<String>),
    /// These paths are published when this reason has passed.
    Delayed(Vec<String>, String),
    /// They are not published until something changes, for this reason.
    Refused(String),
}

/// How the service on this node relates to the edits.
pub(super) enum Role {
    /// The app has no capture.
    Editor,
    /// It runs here. The publication lacks only its paths.
    Saver(Publication),
    /// Its saves have to wait, for this reason.
    Delayed(&'static str),
    /// It runs here with files that lack more than the last change.
    Frozen,
    Spare {
        is_held_elsewhere: bool,
    },
}

#[derive(Default)]
pub(super) struct Edits {
    pub(super) memory: EditMemory,
    found: Vec<Found>,
    /// Whether an installation has left edits that no inspection has listed since.
    are_unlisted: bool,
    is_package_manager_running: bool,
    /// When a program has touched the files after the last inspection began.
    touched_at: Option<Time>,
    /// When to look again, apart from the regular inspections.
    inspect_at: Option<Time>,
    /// When the running or last inspection began, and the touch that has led to it.
    inspection: (Time, Option<Time>),
    capture: Capture,
    order: Option<Order>,
    unpublished: Option<Unpublished>,
}

struct Found {
    edit: Edit,
    /// When the path began to differ.
    since: Time,
    /// When it got this version.
    changed_at: Time,
}

/// How far the edits that were found are published.
#[derive(Clone, Copy, Default, PartialEq, Eq)]
enum Capture {
    #[default]
    Unchecked,
    Checked,
    /// Nothing more is published until the next inspection.
    Ended,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Order {
    SetAside,
    BringBack,
    /// The service has stopped for a move, so no edit needs to settle.
    PublishLast,
}

impl Edits {
    pub(super) fn new(memory: EditMemory) -> Self {
        Self {
            memory,
            ..Self::default()
        }
    }

    pub(super) fn exist(&self) -> bool {
        !self.found.is_empty() || self.are_unlisted
    }

    /// Whether some are no saves that wait for their capture.
    pub(super) fn need_a_person(&self, captures: bool) -> bool {
        let are_saves = captures && !self.are_drafts();
        self.exist() && !(are_saves && self.memory.packaged.is_empty())
    }

    pub(super) fn are_drafts(&self) -> bool {
        self.memory.kind == EditKind::Drafts
    }

    /// The service runs here. Drafts that could not be set aside wait for a push, as the edits of a package manager do.
    pub(super) fn note_service(&mut self) {
        if self.are_drafts() {
            self.memory.packaged.extend(self.paths(|_| true));
            self.memory.kind = EditKind::Own;
        }
    }

    pub(super) fn unpublished(&self) -> Option<&Unpublished> {
        self.unpublished.as_ref()
    }

    pub(super) fn touch(&mut self, now: Time) {
        self.touched_at = Some(now);
        self.inspect_within(now + INSPECTION_DELAY);
    }

    /// The last inspection no longer tells what is on the disk.
    pub(super) fn outdate(&mut self, now: Time) {
        self.capture = Capture::Ended;
        self.inspect_within(now);
    }

    pub(super) fn is_inspection_due(&self, clock: &Clock) -> bool {
        self.inspect_at.is_some_and(|at| clock.has_reached(at))
    }

    pub(super) fn begin_inspection(&mut self, now: Time) {
        self.inspection = (now, self.touched_at.take());
        self.inspect_at = None;
    }

    pub(super) fn note_installed(&mut self, now: Time, leaves_edits: bool) {
        if !leaves_edits {
            self.found = Vec::new();
            self.unpublished = None;
        }
        self.are_unlisted = leaves_edits;
        self.outdate(now);
    }

    /// A change may replace edits, and going back may restore them.
    pub(super) fn expect_installation(&mut self, purpose: Purpose) {
        let memory = &mut self.memory;
        memory.packaged_before.extend(memory.packaged.clone());
        if matches!(purpose, Purpose::Search | Purpose::Return | Purpose::Follow) {
            memory.packaged.extend(memory.packaged_before.clone());
        }
    }

    /// Edits were set aside or brought back.
    pub(super) fn note_moved(&mut self, now: Time, task: &Task, has_succeeded: bool) {
        match task {
            Task::SetAside(_) if !has_succeeded => {
                self.capture = Capture::Ended;
                self.delay(now, "they cannot be set aside");
            }
            Task::SetAside(paths) => {
                self.found.retain(|found| !paths.contains(&found.edit.path));
                self.note_installed(now, self.exist());
            }
            _ => {
                self.memory.kind.forget_return();
                self.note_installed(now, true);
            }
        }
    }

    pub(super) fn inspected(&mut self, now: Time, edits: Vec<Edit>, packages: Packages) {
        self.capture = Capture::Unchecked;
        self.is_package_manager_running = packages == Packages::Running;
        if self.is_package_manager_running && !edits.is_empty() {
            self.inspect_within(now + RETRY_DELAY);
        }
        let has_run = match packages {
            Packages::Idle(run) => self.memory.package_run.replace(run) != Some(run),
            Packages::None | Packages::Running => false,
        };
        let (began_at, touched_at) = self.inspection;
        self.are_unlisted = false;
        let earlier = std::mem::take(&mut self.found);
        for edit in edits {
            let known = earlier.binary_search_by(|it| it.edit.path.cmp(&edit.path));
            let known = known.ok().map(|index| &earlier[index]);
            let same = known.filter(|known| known.edit.version == edit.version);
            let is_packaged =
                self.is_package_manager_running || (has_run && edit.precedes_packages);
            if is_packaged && same.is_none() {
                self.memory.packaged.insert(edit.path.clone());
            }
            self.found.push(Found {
                since: known.map_or(began_at, |known| known.since),
                changed_at: same.map_or(touched_at.unwrap_or(began_at), |it| it.changed_at),
                edit,
            });
        }
        if !self.memory.kind.is_returning() {
            let found = &self.found;
            let is_found = |path: &String| found.binary_search_by(|it| it.edit.path.cmp(path));
            self.memory.packaged.retain(|path| is_found(path).is_ok());
        }
        if !self.exist() {
            self.unpublished = None;
        }
    }

    /// Returns whether there are edits to set aside.
    pub(super) fn set_aside(&mut self) -> bool {
        let can = self.exist() && !self.is_package_manager_running;
        if can {
            self.order = Some(Order::SetAside);
        }
        can
    }

    /// Whether the steps of a search have replaced all edits.
    pub(super) fn are_replaced(&self) -> bool {
        !self.exist() && self.memory.kind.is_returning()
    }

    /// Only the present edits may return. What the service saves during a search builds on earlier files.
    pub(super) fn expect_search(&mut self) {
        let paths = self.paths(|_| true);
        self.memory.kind.expect_return(paths);
    }

    pub(super) fn bring_back(&mut self) {
        if self.memory.kind.is_returning() {
            self.order = Some(Order::BringBack);
        }
    }

    /// What was set aside stays a copy.
    pub(super) fn leave_aside(&mut self) {
        if self.order != Some(Order::SetAside) {
            self.memory.kind.forget_return();
            self.order.take_if(|order| *order == Order::BringBack);
        }
    }

    pub(super) fn publish_last(&mut self, now: Time) {
        self.order.get_or_insert(Order::PublishLast);
        self.outdate(now);
    }

    pub(super) fn has_order(&self) -> bool {
        self.order.is_some()
    }

    /// Whether edits are to be set aside that only an inspection can name.
    pub(super) fn awaits_listing(&self) -> bool {
        self.order == Some(Order::SetAside) && self.are_unlisted
    }

    /// The task that sets edits aside or brings them back, if one is due.
    pub(super) fn take_move(&mut self, may_bring_back: bool) -> Option<Task> {
        let task = match self.order? {
            Order::SetAside => Task::SetAside(self.paths(|_| true)),
            Order::BringBack if may_bring_back => Task::BringBack,
            Order::BringBack | Order::PublishLast => return None,
        };
        self.order = None;
        Some(task)
    }

    pub(super) fn skip_last_publication(&mut self) {
        self.order.take_if(|order| *order == Order::PublishLast);
    }

    /// The next step towards the store, after an inspection.
    pub(super) fn next(&mut self, now: Time, role: Role, has_check: bool) -> Option<Task> {
        if self.capture == Capture::Ended && self.inspect_at.is_some() {
            return None;
        }
        // Without saves that the service has left, every later edit is a draft.
        if matches!(
            role,
            Role::Spare {
                is_held_elsewhere: true
            }
        ) && self.saves().is_empty()
        {
            self.memory.kind = EditKind::Drafts;
        }
        let task = match self.capture {
            Capture::Ended => None,
            Capture::Unchecked | Capture::Checked => self.capture(now, role, has_check),
        };
        if task.is_none() {
            self.capture = Capture::Ended;
            self.skip_last_publication();
        }
        task
    }

    pub(super) fn checked(&mut self, outcome: Outcome) {
        match outcome {
            Outcome::Succeeded => self.capture = Capture::Checked,
            Outcome::Refused(why) => self.end(Unpublished::Refused(why)),
            _ => {}
        }
    }

    pub(super) fn published(&mut self, now: Time, outcome: Outcome) {
        self.capture = Capture::Ended;
        self.skip_last_publication();
        match outcome {
            Outcome::Failed(why) => self.delay(now, &why),
            Outcome::Refused(why) => self.unpublished = Some(Unpublished::Refused(why)),
            _ => self.unpublished = self.held_back(),
        }
    }

    fn capture(&mut self, now: Time, role: Role, has_check: bool) -> Option<Task> {
        if !self.exist() {
            return None;
        }
        let mut publication = match role {
            _ if self.are_drafts() => {
                self.end(Unpublished::NotPushed(self.paths(|_| true)));
                return None;
            }
            Role::Saver(publication) => publication,
            Role::Delayed(why) => {
                self.delay(now, why);
                return None;
            }
            Role::Frozen => {
                let why = "the service runs with older files than the stored ones";
                self.end(Unpublished::Refused(why.to_owned()));
                return None;
            }
            Role::Spare { is_held_elsewhere } => {
                return self.yield_to_holder(now, is_held_elsewhere);
            }
            Role::Editor => {
                self.end(Unpublished::NotPushed(self.paths(|_| true)));
                return None;
            }
        };
        if self.is_package_manager_running {
            self.delay(now, "a package manager is running");
            return None;
        }
        publication.is_last = self.order == Some(Order::PublishLast);
        publication.paths = self.settled_saves(publication.is_last)?;
        if publication.paths.is_empty() {
            self.unpublished = self.held_back();
            return None;
        }
        Some(if has_check && self.capture == Capture::Unchecked {
            Task::Check { is_spare: false }
        } else {
            Task::Publish(publication)
        })
    }

    /// What a holder has left waits for its return. If another node runs the service, it is a conflict.
    fn yield_to_holder(&mut self, now: Time, is_held_elsewhere: bool) -> Option<Task> {
        let saves = self.saves();
        if saves.is_empty() {
            self.unpublished = self.held_back();
            return None;
        }
        if !is_held_elsewhere {
            self.delay(now, "this node does not run the service");
            return None;
        }
        self.memory.kind.forget_return();
        Some(Task::SetAside(saves))
    }

    fn saves(&self) -> Vec<String> {
        self.paths(|found| !self.memory.packaged.contains(&found.edit.path))
    }

    /// The saves on which two inspections agree. `None` while others still change, unless they never stop.
    fn settled_saves(&mut self, is_last: bool) -> Option<Vec<String>> {
        let (inspected_at, _) = self.inspection;
        let is_quiet = self.touched_at.is_none();
        let is_settled = |it: &Found| is_last || inspected_at >= it.changed_at + SETTLE_TIME;
        let last_change = self.found.iter().map(|it| it.changed_at).max()?;
        let first_change = self.found.iter().map(|it| it.since).min()?;
        let are_all_settled = (is_quiet || is_last) && self.found.iter().all(is_settled);
        if !are_all_settled {
            self.inspect_within(last_change.max(self.touched_at.unwrap_or_default()) + SETTLE_TIME);
            if inspected_at < first_change + MAX_SETTLE_TIME {
                return None;
            }
        }
        let is_save = |it: &Found| !self.memory.packaged.contains(&it.edit.path);
        Some(self.paths(|it| is_save(it) && is_settled(it) && it.edit.doubt.is_none()))
    }

    /// Why the edits that no capture takes stay here.
    fn held_back(&self) -> Option<Unpublished> {
        let packaged = self.paths(|found| self.memory.packaged.contains(&found.edit.path));
        if !packaged.is_empty() {
            return Some(Unpublished::Packaged(packaged));
        }
        let doubt = self.found.iter().find_map(|it| it.edit.doubt.clone());
        doubt.map(Unpublished::Refused)
    }

    fn delay(&mut self, now: Time, why: &str) {
        self.unpublished = Some(Unpublished::Delayed(self.paths(|_| true), why.to_owned()));
        self.inspect_within(now + RETRY_DELAY);
    }

    fn end(&mut self, why: Unpublished) {
        self.capture = Capture::Ended;
        self.unpublished = Some(why);
    }

    fn paths(&self, is_wanted: impl Fn(&Found) -> bool) -> Vec<String> {
        let wanted = self.found.iter().filter(|found| is_wanted(found));
        wanted.map(|found| found.edit.path.clone()).collect()
    }

    fn inspect_within(&mut self, time: Time) {
        self.inspect_at = Some(self.inspect_at.map_or(time, |known| known.min(time)));
    }
}

/// Lets a program finish most saves before the first inspection.
const INSPECTION_DELAY: Duration = Duration::from_millis(50);
const SETTLE_TIME: Duration = Duration::from_millis(250);
const MAX_SETTLE_TIME: Duration = Duration::from_secs(5);
const RETRY_DELAY: Duration = Duration::from_secs(1);
