//! The health of the sets, for systemd and the HTTP port.

use std::time::SystemTime;

use tokio::sync::watch;

use super::status::{CertificateStatus, HookStatus, SetStatus, Sets};

/// The health of all sets, including those without a status yet.
#[derive(Clone)]
pub(crate) struct Health {
    names: Vec<String>,
    statuses: watch::Receiver<Sets>,
}

/// The state of a set, from best to worst.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum State {
    /// Installed and current; the hook has succeeded.
    UpToDate,
    /// Installed; the hook has not run yet.
    HookPending,
    /// Installed, but a newer revision is not.
    Outdated,
    /// Installed, but the hook fails.
    HookFailing,
    /// Not installed.
    NotInstalled,
}

impl Health {
    /// Covers the sets with these names.
    pub(crate) fn new(names: Vec<String>, statuses: watch::Receiver<Sets>) -> Self {
        Self { names, statuses }
    }

    /// The current status of each set.
    pub(crate) fn sets(&self) -> Vec<(String, SetStatus)> {
        let statuses = self.statuses.borrow();
        let status = |name: &String| {
            let status = statuses.get(name).cloned().unwrap_or_default();
            (name.clone(), status)
        };
        self.names.iter().map(status).collect()
    }

    /// One line for each set that is not installed or whose hook fails; empty if all sets are ready.
    pub(crate) fn not_ready(&self) -> Vec<String> {
        self.sets()
            .iter()
            .filter_map(|(name, status)| {
                Some(one_line(&format!("{name}: {}", readiness_problem(status)?)))
            })
            .collect()
    }

    /// One line for each certificate: its expiry, what the service uses, and why it is not up to date.
    pub(crate) fn certificates(&self, now: SystemTime) -> Vec<String> {
        let sets = self.sets();
        let lines = sets.iter().filter_map(|(name, status)| {
            let certificate = status.certificate.as_ref()?;
            let mut line = format!("{name}: {}", describe(certificate, now));
            if let Some(problem) = &status.problem {
                line.push_str(&format!("; not up to date: {problem}"));
            }
            if let Some(node) = &status.waits_for {
                line.push_str(&format!("; a new one is installed on {node} first"));
            }
            Some(one_line(&line))
        });
        lines.collect()
    }

    /// Whether an installation of every set has been tried.
    pub(crate) fn is_all_tried(&self) -> bool {
        let is_tried = |status: &SetStatus| {
            status.problem.is_some() || status.confirmed.is_some() || status.is_offline
        };
        self.sets().iter().all(|(_, status)| is_tried(status))
    }

    /// The health in one line.
    pub(crate) fn summary(&self) -> String {
        let sets = self.sets();
        let is_good = |status: &SetStatus| State::of(status) <= State::HookPending;
        let good = sets.iter().filter(|(_, status)| is_good(status)).count();
        let worst = sets.iter().max_by_key(|(_, status)| State::of(status));
        let counts = format!("{good} of {} set(s) of files are up to date", sets.len());
        match worst {
            Some((name, status)) if !is_good(status) => {
                let why = match (State::of(status), &status.problem) {
                    (State::NotInstalled, Some(problem)) => {
                        Some(format!("not installed: {problem}"))
                    }
                    _ => readiness_problem(status).or_else(|| status.problem.clone()),
                };
                one_line(&format!("{counts}; {name}: {}", why.unwrap_or_default()))
            }
            _ => counts,
        }
    }

    /// Waits for a change. Returns `false` if there will be none.
    pub(crate) async fn changed(&mut self) -> bool {
        self.statuses.changed().await.is_ok()
    }
}

impl State {
    pub(crate) const ALL: [Self; 5] = [
        Self::UpToDate,
        Self::HookPending,
        Self::Outdated,
        Self::HookFailing,
        Self::NotInstalled,
    ];

    pub(crate) fn of(status: &SetStatus) -> Self {
        match &status.hook {
            _ if status.files.is_empty() => Self::NotInstalled,
            HookStatus::Failed { .. } if !status.is_standby => Self::HookFailing,
            _ if status.problem.is_some() => Self::Outdated,
            HookStatus::Pending => Self::HookPending,
            _ => Self::UpToDate,
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::UpToDate => "good",
            Self::HookPending => "hook_owed",
            Self::Outdated => "behind",
            Self::HookFailing => "hook_failing",
            Self::NotInstalled => "missing",
        }
    }
}

fn describe(certificate: &CertificateStatus, now: SystemTime) -> String {
    let Some(installed) = &certificate.installed else {
        return "not installed".to_owned();
    };
    let used = certificate.served.as_ref().map(|(address, served)| {
        if served.fingerprint == installed.fingerprint {
            format!("; {address} uses it")
        } else {
            format!("; {address} uses another one: {}", served.describe(now))
        }
    });
    installed.describe(now) + &used.unwrap_or_default()
}

/// Replaces control characters, because clients read one problem per line.
fn one_line(text: &str) -> String {
    text.replace(|character: char| character.is_control(), " ")
}

/// Why a set is not ready. Contains no keys and values.
fn readiness_problem(status: &SetStatus) -> Option<String> {
    match (State::of(status), &status.hook) {
        (State::NotInstalled, _) => Some(match &status.problem {
            Some(_) => "cannot be installed; see the agent's log".to_owned(),
            None => "not installed yet".to_owned(),
        }),
        (
            State::HookFailing,
            HookStatus::Failed {
                attempts,
                why,
                gave_up,
            },
        ) => {
            let end = if *gave_up { ", no more retries" } else { "" };
            Some(format!("hook failed {attempts} time(s){end}: {why}"))
        }
        _ if status.is_damaged => Some(
            "files are changed or missing, and cannot be restored; see the agent's log".to_owned(),
        ),
        _ => None,
    }
}

#[cfg(test)]
mod tests;
