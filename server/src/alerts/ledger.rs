//! What a receiver has been told, and what it has to be told next. No clock is read here.

use std::{collections::BTreeMap, time::Duration};

use holdfast_client::{AlertRule, Severity};
use serde::{Deserialize, Serialize};

use super::notification::{Alert, Change};
use crate::context::findings::Finding;

/// What a receiver has been told. Times are cluster time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// Findings that were sent and not resolved yet.
    pub(super) firing: Vec<Sent>,
    pub(super) delivered_at_ms: u64,
    /// A node is sending, at most until then.
    pub(super) claimed_until_ms: u64,
    pub(super) failure: Option<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Sent {
    id: String,
    subject: String,
    severity: Severity,
    since_ms: u64,
    sent_at_ms: u64,
}

/// The last delivery failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) why: String,
    attempts: u32,
    retry_at_ms: u64,
}

/// Since when each sent finding has been gone, by id and subject. Not replicated: a new leader waits again.
pub(super) type Absences = BTreeMap<(String, String), u64>;

impl Ledger {
    /// The alerts to send now. `is_own` selects the findings that this ledger may begin to report.
    pub(super) fn due(
        &self,
        rule: &AlertRule,
        findings: &[Finding],
        is_own: impl Fn(&Finding) -> bool,
        absences: &mut Absences,
        now_ms: u64,
    ) -> Vec<Alert> {
        let has_passed =
            |since_ms, time| Duration::from_millis(now_ms.saturating_sub(since_ms)) >= time;
        let find = |id, subject| findings.iter().find(|finding| finding.is(id, subject));
        let new = findings.iter().filter(|finding| {
            is_own(finding)
                && rule.selects(finding.id, finding.severity)
                && has_passed(finding.since_ms, rule.after)
                && !self
                    .firing
                    .iter()
                    .any(|sent| finding.is(&sent.id, &sent.subject))
        });
        let mut alerts: Vec<Alert> = new.map(Alert::from).collect();
        let earlier = std::mem::take(absences);
        // All reminders go into one notification.
        let (mut reminders, mut is_reminder_due) = (Vec::new(), false);
        for sent in &self.firing {
            match find(&sent.id, &sent.subject) {
                Some(finding) => {
                    let alert = |change| Alert {
                        change,
                        since_ms: sent.since_ms,
                        ..finding.into()
                    };
                    if finding.severity != sent.severity {
                        alerts.push(alert(Change::SeverityWas(sent.severity)));
                    } else if rule.selects(finding.id, finding.severity) {
                        is_reminder_due |= has_passed(sent.sent_at_ms, rule.repeat);
                        reminders.push(alert(Change::Continues));
                    }
                }
                None if findings.iter().any(|finding| sent.is_hidden_by(finding)) => {}
                None => {
                    let key = (sent.id.clone(), sent.subject.clone());
                    let since_ms = earlier.get(&key).copied().unwrap_or(now_ms);
                    absences.insert(key, since_ms);
                    alerts.extend(has_passed(since_ms, rule.after).then(|| sent.resolved()));
                }
            }
        }
        if is_reminder_due {
            alerts.append(&mut reminders);
        }
        if self.is_paused(now_ms) {
            Vec::new()
        } else {
            alerts
        }
    }

    /// Records the result of a delivery, and ends the claim.
    pub(super) fn record(&mut self, alerts: &[Alert], result: Result<(), String>, now_ms: u64) {
        self.claimed_until_ms = 0;
        let attempts = self.failure.take().map_or(0, |failure| failure.attempts);
        if let Err(why) = result {
            let pause_ms = (FIRST_RETRY_MS << attempts.min(16)).min(MAX_RETRY_MS);
            self.failure = Some(Failure {
                why,
                attempts: attempts.saturating_add(1),
                retry_at_ms: now_ms + pause_ms,
            });
            return;
        }
        self.delivered_at_ms = now_ms;
        for alert in alerts {
            self.firing
                .retain(|sent| sent.id != alert.id || sent.subject != alert.subject);
            self.firing.extend(alert.is_firing().then(|| Sent {
                id: alert.id.clone(),
                subject: alert.subject.clone(),
                severity: alert.severity,
                since_ms: alert.since_ms,
                sent_at_ms: now_ms,
            }));
        }
    }

    /// A pause that ends too far in the future was written with a wrong clock, and does not count.
    fn is_paused(&self, now_ms: u64) -> bool {
        let retry_at_ms = self
            .failure
            .as_ref()
            .map_or(0, |failure| failure.retry_at_ms);
        let left_ms = retry_at_ms
            .max(self.claimed_until_ms)
            .saturating_sub(now_ms);
        (1..=MAX_RETRY_MS).contains(&left_ms)
    }
}

impl Sent {
    /// Whether another finding explains its absence. Nothing is known about the disk or the version of a node that is down.
    fn is_hidden_by(&self, other: &Finding) -> bool {
        match other.id {
            "node-down" => other.subject == self.subject || self.id == "mixed-versions",
            "no-quorum" => self.id == "quorum-at-risk",
            _ => false,
        }
    }

    fn resolved(&self) -> Alert {
        Alert {
            change: Change::Resolved,
            id: self.id.clone(),
            severity: self.severity,
            subject: self.subject.clone(),
            since_ms: self.since_ms,
            description: format!("{}: {} has ended", self.subject, self.id),
            solution: String::new(),
        }
    }
}

const FIRST_RETRY_MS: u64 = 10_000;
const MAX_RETRY_MS: u64 = 10 * 60 * 1_000;

#[cfg(test)]
mod tests;
