//! Rule 2: files are rejected only if they fail and earlier files then work, twice in a row.
//!
//! ```text
//!          failure          earlier files work        newer files fail again          work again
//! Settled ────────► Searching ──────────────► Confirming ──────────────────► Returning ────────► Rejected
//!    ▲                │   ▲                       │                              │
//!    │  nothing works ▼   │ failure after a pause │                              │
//!    ├──────────────  Waiting ◄───────────────────┼──── earlier files fail ──────┘
//!    └────────────── the newest files work ───────┘
//! ```
//!
//! A failure in `Rejected` begins a new search. Other files from the store end every search.

use std::time::Duration;

use holdfast_proto::Backoff;
use serde::{Deserialize, Serialize};

use super::{Digest, Files, Shared, StepBack, probation::PROOF_TIME};
use crate::{
    Time,
    time::{Clock, Retry},
};

/// The search for the newest files with which the service works.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Search {
    /// The newest files belong on the disk.
    #[default]
    Settled,
    /// The set tries these files, because all newer ones have failed.
    Searching(Case, Digest),
    /// These files get their second try, because the last of the case's states has worked.
    Confirming(Case, Digest),
    /// The files that have worked get their second try, because all newer ones have failed again.
    ///
    /// Earlier releases must be able to read the record, so an agent that starts in this state repeats both second tries.
    #[serde(rename(serialize = "searching"))]
    Returning(Case, Digest),
    /// The set stays on these files, because all newer ones have failed twice.
    Rejected(Case, Digest),
    /// Nothing has worked, so the cause is elsewhere. The set waits on these files, which are the newest that are not rejected.
    Waiting(Case, Digest),
}

/// The failure that a search examines.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Case {
    /// The newest files that have failed.
    pub suspect: Digest,
    /// The first revision that is known to give the suspect.
    pub(super) revision: u64,
    /// The explanation for the operator.
    pub why: String,
    pub(super) symptom: Symptom,
    /// The files to try, newest first.
    states: Vec<Digest>,
    /// How long the service had been healthy when it failed.
    lasted: Duration,
    is_without_edits: bool,
    /// Whether the suspect has had a try together with the rejected files of other sets.
    #[serde(skip)]
    pub(super) was_tried_together: bool,
    /// How many searches have ended with a service that ran, but was not healthy in time.
    #[serde(skip)]
    pub(super) timeouts: u32,
    /// When to search again, or to repeat a harmless attempt.
    #[serde(skip)]
    retry: Retry,
}

/// What has failed, from the cheapest test to the dearest. A search repeats that test with other files.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Symptom {
    /// A reload or a probe outside an app. The service keeps running, so the attempt can be repeated at any time.
    Harmless,
    /// The check of an app. The service has not seen the files.
    Check,
    /// A hook that may have disturbed the service.
    Hook,
    /// The service itself. Each step of the search restarts it.
    Service,
}

impl Case {
    /// The files `suspect`, which `revision` gives, have failed.
    pub fn new(suspect: Digest, revision: u64, symptom: Symptom, why: String) -> Self {
        Self {
            suspect,
            revision,
            why,
            symptom,
            states: vec![suspect],
            lasted: Duration::ZERO,
            is_without_edits: false,
            was_tried_together: false,
            timeouts: 0,
            retry: Retry::default(),
        }
    }

    /// How long files must stay healthy to count as working. The margin covers a cause that takes about as long with all files.
    pub(super) fn hold_time(&self) -> Duration {
        PROOF_TIME.min(self.lasted * 2)
    }

    /// How many searches or harmless attempts have failed.
    pub(super) fn rounds(&self) -> u32 {
        self.retry.failures
    }

    pub(super) fn is_due(&self, clock: &Clock) -> bool {
        self.retry.is_due(clock)
    }

    /// The files with which the search has begun.
    pub(super) fn first(&self) -> Digest {
        self.states.first().copied().unwrap_or(self.suspect)
    }

    fn position(&self, files: Digest) -> Option<usize> {
        self.states.iter().position(|state| *state == files)
    }

    fn after(&self, files: Digest) -> Option<Digest> {
        self.states.get(self.position(files)? + 1).copied()
    }

    /// Ends the search on these files.
    fn close(mut self, now: Time, files: Digest) -> Search {
        if files == self.suspect {
            return Search::Settled;
        }
        if self.symptom == Symptom::Harmless {
            self.retry.fail(now, ATTEMPT_BACKOFF);
        }
        self.timeouts = 0;
        Search::Rejected(self, files)
    }
}

impl Search {
    /// The case, and the files that belong on the disk for it.
    pub(super) fn open(&self) -> Option<(&Case, Digest)> {
        match self {
            Self::Settled => None,
            Self::Searching(case, files)
            | Self::Confirming(case, files)
            | Self::Returning(case, files)
            | Self::Rejected(case, files)
            | Self::Waiting(case, files) => Some((case, *files)),
        }
    }

    /// The case, while other files than its suspect belong on the disk.
    pub fn avoided(&self) -> Option<&Case> {
        let (case, files) = self.open()?;
        (files != case.suspect).then_some(case)
    }

    pub(super) fn case(&self) -> Option<&Case> {
        self.open().map(|(case, _)| case)
    }

    pub(super) fn files(&self) -> Option<Digest> {
        self.open().map(|(_, files)| files)
    }

    pub(super) fn symptom(&self) -> Option<Symptom> {
        self.case().map(|case| case.symptom)
    }

    /// Whether files are installed only to see if they work.
    pub(super) fn is_running(&self) -> bool {
        matches!(
            self,
            Self::Searching(..) | Self::Confirming(..) | Self::Returning(..)
        )
    }

    /// `states` are the installed files, which have failed, and the kept ones before them. An open case continues.
    pub(super) fn begin(&mut self, new: Case, mut states: Vec<Digest>, lasted: Duration) {
        let installed = new.suspect;
        let earlier = self.case().cloned().unwrap_or(new);
        if earlier.symptom == Symptom::Harmless && earlier.suspect != installed {
            states.insert(0, earlier.suspect);
        }
        let case = Case {
            states,
            lasted,
            is_without_edits: false,
            ..earlier
        };
        *self = Self::Searching(case, installed);
    }

    /// The installed files have failed. Returns whether there are earlier ones to try.
    pub(super) fn step_back(&mut self, now: Time, symptom: Symptom) -> bool {
        let (Self::Searching(case, files) | Self::Confirming(case, files)) = self else {
            return false;
        };
        case.symptom = case.symptom.max(symptom);
        let Some(next) = case.after(*files) else {
            return false;
        };
        *files = next;
        if let Self::Confirming(case, _) = self
            && case.after(next).is_none()
        {
            *self = match case.symptom {
                // Those attempts never end, so a wrong result does not last.
                Symptom::Harmless => case.clone().close(now, next),
                _ => Self::Returning(case.clone(), next),
            };
        }
        true
    }

    /// Going back needs a restart, so further attempts would not be harmless.
    pub(super) fn note_restart(&mut self) {
        if let Self::Searching(case, _) = self {
            case.symptom = case.symptom.max(Symptom::Hook);
        }
    }

    /// Rejected files are the last resort, since an upgraded service may need them. Returns whether they are tried now.
    pub(super) fn try_rejected(&mut self) -> bool {
        match self {
            Self::Searching(case, files) if !case.states.contains(&case.suspect) => {
                case.states.push(case.suspect);
                *files = case.suspect;
                true
            }
            _ => false,
        }
    }

    pub(super) fn is_at_last_resort(&self) -> bool {
        matches!(self, Self::Searching(case, files) if *files == case.suspect && *files != case.first())
    }

    /// Whether all states have yet to be tried without the edits.
    pub(super) fn has_second_pass(&self) -> bool {
        matches!(self, Self::Searching(case, _) if !case.is_without_edits)
    }

    pub(super) fn begin_second_pass(&mut self) {
        if let Self::Searching(case, files) = self {
            case.is_without_edits = true;
            *files = case.first();
        }
    }

    /// No files have worked.
    pub(super) fn wait(&mut self, now: Time, is_timeout: bool) {
        if let Self::Searching(case, _) | Self::Returning(case, _) = self {
            case.timeouts += u32::from(is_timeout);
            case.retry.fail(now, SEARCH_BACKOFF);
            *self = Self::Waiting(case.clone(), case.first());
        }
    }

    /// The installed files work.
    pub(super) fn pass(&mut self, now: Time) {
        match self {
            // The second try of a harmless failure is its next attempt.
            Self::Searching(case, files)
                if *files != case.first() && case.symptom != Symptom::Harmless =>
            {
                let newer = case.states.iter().take_while(|state| *state != files);
                case.states = newer.chain([&*files]).copied().collect();
                *self = Self::Confirming(case.clone(), case.first());
            }
            _ => self.stay(now),
        }
    }

    /// Ends the search on its present files.
    pub(super) fn stay(&mut self, now: Time) {
        if let Self::Searching(case, files)
        | Self::Confirming(case, files)
        | Self::Returning(case, files)
        | Self::Waiting(case, files) = self
        {
            *self = case.clone().close(now, *files);
        }
    }

    /// Ends the search without a result, because the service has left this node.
    pub(super) fn abandon(&mut self, now: Time) {
        if let Self::Searching(case, _)
        | Self::Confirming(case, _)
        | Self::Returning(case, _)
        | Self::Waiting(case, _) = self
        {
            *self = case.clone().close(now, case.first());
        }
    }

    /// The case is obsolete: the store has other files, the suspect works on another node, or nothing can take its place.
    pub(super) fn dismiss(&mut self) {
        *self = Self::Settled;
    }

    /// The node that runs the service has gone back from `suspect` to `used`.
    pub(super) fn adopt(&mut self, shared: &Shared, suspect: Digest, used: Digest) {
        let own = self.case().filter(|it| it.suspect == suspect);
        let why = own.map_or(FAILED_ELSEWHERE, |it| &it.why).to_owned();
        let mut case = Case::new(suspect, shared.rejected, Symptom::Service, why);
        case.states.push(used);
        *self = match shared.step_back {
            StepBack::Unconfirmed => Self::Searching(case, used),
            StepBack::First | StepBack::Second => Self::Rejected(case, used),
        };
    }

    /// Gives rejected files another try. After a failure of the service, that is the one together with other sets.
    pub(super) fn retry(&mut self) {
        if let Self::Returning(case, instead) | Self::Rejected(case, instead) = self {
            case.states = vec![case.suspect, *instead];
            case.was_tried_together = case.symptom == Symptom::Service;
            *self = Self::Confirming(case.clone(), case.suspect);
        }
    }

    /// If the store returns to files that have just failed, they become the suspect. A reload would hide their fault.
    pub(super) fn follow_revert(&mut self, newest: &Files) {
        if let Self::Searching(case, files) = self
            && let Some(position) = case.position(newest.digest)
            && case.suspect != newest.digest
            && Some(position) < case.position(*files)
        {
            case.states.drain(..position);
            (case.suspect, case.revision) = (newest.digest, newest.since);
        }
    }
}

const FAILED_ELSEWHERE: &str =
    "the last good files were restored, because the service failed on the active node";
/// Each attempt runs the hook twice.
const ATTEMPT_BACKOFF: Backoff = Backoff::from_millis(2_000, 600_000);
const SEARCH_BACKOFF: Backoff = Backoff::from_millis(5_000, 300_000);
