//! A set never goes back to a secret that is older than the last one that has worked, since logins with it may lock an account.
//!
//! A secret has worked when the service has loaded it and stayed healthy for ten minutes, or until the next installation. Unlike
//! a proof, that needs no start. A spare counts the time in which the service runs with the same files on another node.

use super::{Files, Search, Set, probation::PROOF_TIME};
use crate::{Time, time::Clock};

/// The last secret that has worked. Secrets are known by [their revisions](Files::secret).
#[derive(Default)]
pub(super) struct Secrets {
    pub(super) worked: u64,
    /// The secret with which the service works now, and since when.
    working: Option<(u64, Time)>,
}

impl Secrets {
    pub(super) fn resume(worked: u64) -> Self {
        Self {
            worked,
            working: None,
        }
    }

    /// Whether the set may go back to these files.
    pub(super) fn allow(&self, files: &Files) -> bool {
        files.secret.is_none_or(|secret| secret >= self.worked)
    }
}

/// Follows the clock and the health of the service.
pub(super) fn review(set: &mut Set, clock: &Clock) {
    let secret = installed_secret(set).filter(|_| works(set));
    let secrets = &mut set.versions.secrets;
    let Some(secret) = secret.filter(|it| *it != secrets.worked) else {
        secrets.working = None;
        return;
    };
    secrets.working.take_if(|(known, _)| *known != secret);
    let (_, since) = *secrets.working.get_or_insert((secret, clock.now));
    if clock.has_reached(since + PROOF_TIME) {
        secrets.worked = secret;
    }
}

/// The installed files are about to be replaced.
pub(super) fn note_installation(set: &mut Set) {
    let has_worked = set.uptake.setback.is_none() && (works(set) || has_worked_before_start(set));
    if let Some(secret) = installed_secret(set).filter(|_| has_worked) {
        set.versions.secrets.worked = secret;
    }
}

/// Files that a search or a rollout only tries do not count.
fn installed_secret(set: &Set) -> Option<u64> {
    let versions = &set.versions;
    let is_at_rest = matches!(versions.search, Search::Settled | Search::Rejected(..));
    let files = versions.files(set.digest()?)?;
    files
        .secret
        .filter(|_| is_at_rest && !versions.is_on_trial())
}

fn works(set: &Set) -> bool {
    let versions = &set.versions;
    let Some(installed) = versions.installed else {
        return false;
    };
    if set.is_spare() {
        // Of a clustered unit, this node knows only the reports of the others.
        let runs = set.usage.is_healthy_elsewhere || set.usage.activity.is_none();
        return runs && installed.are_of(versions.shared.running);
    }
    set.works() && set.uptake.probation_of(installed.digest).is_some()
}

/// An agent that finds a change at its start has not seen the service yet, and relies on what the last agent has saved.
fn has_worked_before_start(set: &Set) -> bool {
    let is_first_task = !set.agenda.is_tried && !set.is_spare();
    is_first_task && set.uptake.loading.evidence().is_some() && !set.uptake.monitor.is_failing()
}
