//! What a receiver has been told, and what it has to be told next. No clock is read here.

use std::{
    cmp::Reverse,
    collections::{BTreeMap, HashSet},
    time::Duration,
};

use holdfast_client::AlertRule;
use holdfast_kernel::context::findings::Finding;
use holdfast_model::finding::{Severity, shown_subject};
use holdfast_proto::{NodeId, limits::CLOCK_APART_MS};
use serde::{Deserialize, Serialize};

use super::{
    delivery::Undelivered,
    notification::{Alert, Change},
};

/// What a receiver has been told. Times are cluster time.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// Findings that were sent and not resolved yet.
    firing: Vec<Sent>,
    /// Recently resolved ones, so that a merge with an older copy does not bring them back.
    resolved: Vec<Sent>,
    /// The time of the last change. Grows with each change, whatever the clocks say.
    version: u64,
    pub(super) delivered_at_ms: u64,
    /// A node is sending, at most until then.
    claimed_until_ms: u64,
    pub(super) failure: Option<Failure>,
}

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Sent {
    id: String,
    subject: String,
    severity: Severity,
    since_ms: u64,
    sent_at_ms: u64,
    /// That of the ledger when this was recorded.
    #[serde(default)]
    version: u64,
    /// The description of a move. Its finding lasts for an hour, and another move in that time is news.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    event: Option<String>,
}

/// The last delivery failed.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Failure {
    pub(super) why: String,
    attempts: u32,
    retry_at_ms: u64,
    /// Only this node pauses, since others may reach the receiver. `None`: all do.
    node: Option<u64>,
}

/// Since when each sent finding has been gone, by id and subject. Not replicated: a new sender waits again.
pub(super) type Absences = BTreeMap<(String, String), u64>;

impl Ledger {
    /// The alerts that `sender` has to send now.
    pub(super) fn due(
        &self,
        rule: &AlertRule,
        findings: &[Finding],
        sender: NodeId,
        absences: &mut Absences,
        now_ms: u64,
    ) -> Vec<Alert> {
        // A time in the future is from a wrong clock, and must not hold anything back.
        let has_passed = |since_ms, time| {
            Duration::from_millis(now_ms.saturating_sub(since_ms)) >= time
                || since_ms > now_ms + CLOCK_APART_MS
        };
        let find = |id, subject| findings.iter().find(|finding| finding.is(id, subject));
        let new = findings.iter().filter(|finding| {
            rule.selects(finding.id, finding.severity)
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
                    let is_selected = rule.selects(finding.id, finding.severity);
                    if finding.severity != sent.severity {
                        alerts.push(alert(Change::SeverityWas(sent.severity)));
                    } else if is_selected && sent.is_earlier_event_than(finding) {
                        alerts.push(alert(Change::Began));
                    } else if is_selected {
                        is_reminder_due |= has_passed(sent.sent_at_ms, rule.repeat);
                        reminders.push(alert(Change::Continues));
                    }
                }
                None if findings.iter().any(|finding| sent.is_hidden_by(finding)) => {
                    // Alertmanager resolves what is not repeated.
                    if rule.selects(&sent.id, sent.severity) {
                        is_reminder_due |= has_passed(sent.sent_at_ms, rule.repeat);
                        reminders.push(sent.alert(Change::Continues, "is not known to have ended"));
                    }
                }
                None => {
                    let key = (sent.id.clone(), sent.subject.clone());
                    let since_ms = earlier.get(&key).copied().unwrap_or(now_ms);
                    absences.insert(key, since_ms);
                    alerts.extend(
                        has_passed(since_ms, rule.after)
                            .then(|| sent.alert(Change::Resolved, "has ended")),
                    );
                }
            }
        }
        if is_reminder_due {
            alerts.append(&mut reminders);
        }
        if self.is_paused(sender, now_ms) {
            Vec::new()
        } else {
            alerts
        }
    }

    /// Keeps all nodes from sending for `length`, or until the result is recorded.
    pub(super) fn claim(&mut self, length: Duration, now_ms: u64) {
        self.advance(now_ms);
        self.claimed_until_ms = now_ms + length.as_millis() as u64;
    }

    /// Records the result of a delivery, and ends the claim.
    pub(super) fn record(
        &mut self,
        alerts: &[Alert],
        result: Result<(), Undelivered>,
        sender: NodeId,
        now_ms: u64,
    ) {
        self.advance(now_ms);
        self.claimed_until_ms = 0;
        let attempts = self.failure.take().map_or(0, |failure| failure.attempts);
        match result {
            Ok(()) => {}
            Err(Undelivered {
                why,
                is_partial: true,
                ..
            }) => {
                self.failure = Some(Failure {
                    why,
                    attempts: 0,
                    retry_at_ms: 0,
                    node: None,
                });
            }
            Err(Undelivered {
                why, retry_after, ..
            }) => {
                let pause_ms = (FIRST_RETRY_MS << attempts.min(16)).min(MAX_RETRY_MS);
                let asked = retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
                self.failure = Some(Failure {
                    why,
                    attempts: attempts.saturating_add(1),
                    retry_at_ms: now_ms + pause_ms.max(asked.as_millis() as u64),
                    node: retry_after.is_none().then_some(sender.0),
                });
                return;
            }
        }
        self.delivered_at_ms = now_ms;
        for alert in alerts {
            let event = self.event_of(alert);
            let list = if alert.is_firing() {
                &mut self.firing
            } else {
                &mut self.resolved
            };
            list.push(Sent {
                id: alert.id.clone(),
                subject: alert.subject.clone(),
                severity: alert.severity,
                since_ms: alert.since_ms,
                sent_at_ms: now_ms,
                version: self.version,
                event,
            });
        }
        self.keep_newest();
    }

    /// Ends the pause after a failed delivery.
    pub(super) fn forget_failure(&mut self, now_ms: u64) {
        self.advance(now_ms);
        self.failure = None;
    }

    /// Adds what another copy knows. Both may have changed, on two sides of a partition.
    pub(super) fn merge(&mut self, other: Self) {
        if other.version > self.version {
            self.version = other.version;
            self.claimed_until_ms = other.claimed_until_ms;
            self.failure = other.failure;
        }
        self.delivered_at_ms = self.delivered_at_ms.max(other.delivered_at_ms);
        self.firing.extend(other.firing);
        self.resolved.extend(other.resolved);
        self.keep_newest();
    }

    pub(super) fn to_json(&self) -> String {
        serde_json::to_string(self).expect("a ledger consists of text and numbers")
    }

    fn event_of(&self, alert: &Alert) -> Option<String> {
        match alert.change {
            Change::Resolved => None,
            // During an outage, a reminder has another description.
            Change::Continues => {
                let is_same = |sent: &&Sent| sent.id == alert.id && sent.subject == alert.subject;
                self.firing.iter().find(is_same)?.event.clone()
            }
            _ => (alert.id == "service-moved").then(|| alert.description.clone()),
        }
    }

    fn advance(&mut self, now_ms: u64) {
        self.version = self.version.saturating_add(1).max(now_ms);
    }

    /// Keeps one entry for each finding. Among equal versions the first one wins, so a repeated merge changes nothing.
    fn keep_newest(&mut self) {
        let resolved = self.resolved.drain(..).map(|sent| (sent, false));
        let firing = self.firing.drain(..).map(|sent| (sent, true));
        let mut all: Vec<_> = resolved.chain(firing).collect();
        all.sort_by_key(|(sent, _)| Reverse(sent.version));
        let mut seen = HashSet::new();
        all.retain(|(sent, _)| seen.insert((sent.id.clone(), sent.subject.clone())));
        for (sent, is_firing) in all {
            if is_firing {
                self.firing.push(sent);
            } else {
                self.resolved.push(sent);
            }
        }
    }

    /// Limits the size before the ledger is stored. Until then, each resolved entry may cancel a stored one.
    pub(super) fn pruned(&self) -> Self {
        let mut pruned = self.clone();
        pruned.resolved.truncate(MAX_RESOLVED);
        pruned
    }

    /// A pause that ends too far in the future was written with a wrong clock, and does not count.
    fn is_paused(&self, sender: NodeId, now_ms: u64) -> bool {
        let lasts = |until_ms: u64, max_ms| (1..=max_ms).contains(&until_ms.saturating_sub(now_ms));
        lasts(self.claimed_until_ms, MAX_RETRY_MS)
            || self
                .failure
                .as_ref()
                .is_some_and(|failure| match failure.node {
                    Some(node) => node == sender.0 && lasts(failure.retry_at_ms, MAX_RETRY_MS),
                    None => lasts(failure.retry_at_ms, MAX_RETRY_AFTER.as_millis() as u64),
                })
    }
}

impl Sent {
    fn is_earlier_event_than(&self, finding: &Finding) -> bool {
        self.event
            .as_ref()
            .is_some_and(|event| *event != finding.description)
    }

    /// Whether another finding explains its absence. Nothing is known about the disk or the version of a node that is down,
    /// and during an outage the sender may be cut off with an old state.
    fn is_hidden_by(&self, other: &Finding) -> bool {
        match other.id {
            "node-down" => other.subject == self.subject || self.id == "mixed-versions",
            _ => other.is_outage(),
        }
    }

    fn alert(&self, change: Change, state: &str) -> Alert {
        Alert {
            change,
            id: self.id.clone(),
            severity: self.severity,
            subject: self.subject.clone(),
            since_ms: self.since_ms,
            description: format!("{}: {} {state}", shown_subject(&self.subject), self.id),
            solution: String::new(),
        }
    }
}

const FIRST_RETRY_MS: u64 = 10_000;
const MAX_RETRY_MS: u64 = 10 * 60 * 1_000;
/// The longest pause that a receiver can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60 * 60);
const MAX_RESOLVED: usize = 64;

#[cfg(test)]
mod tests;
