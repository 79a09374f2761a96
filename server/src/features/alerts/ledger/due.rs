//! Which messages are due: a finding has begun, changed or ended for long enough, or it needs a reminder.

use std::{cmp::Reverse, collections::BTreeMap};

use holdfast_kernel::context::findings::Finding;
use holdfast_model::finding::{Severity, shown_subject};

use super::{Check, Ledger, Message, MessageId, Sent, Silence, Waits};
use crate::features::alerts::notification::{Alert, Change};

impl Ledger {
    /// Adds what is due to the owed messages.
    pub(super) fn note_due(&mut self, check: &Check<'_>, waits: &Waits) {
        if check.silence == Silence::None {
            self.follow_address(check);
            let changes = self.changes(check, waits);
            self.owe_changes(check, changes);
        }
        if check.silence != Silence::Total {
            self.remind(check);
        }
        let is_needless = |message: &&Message| {
            let is_outdated = !message.alerts.iter().any(|it| self.is_current(it));
            is_outdated || message.has_reached(check.recipients)
        };
        let needless = Vec::from_iter(self.owed.iter().filter(is_needless).map(|it| it.id));
        self.settle(check.now_ms, |message| needless.contains(&message.id));
    }

    /// The findings that the receiver will know of when it has all messages, by id and subject.
    pub(super) fn announced(&self) -> BTreeMap<(&str, &str), Sent> {
        let firing = self.firing.iter().map(|it| (it.finding(), it.clone()));
        let mut announced = BTreeMap::from_iter(firing);
        let unheard = self.owed.iter().filter(|it| it.reached.is_empty());
        for alert in unheard.flat_map(|message| &message.alerts) {
            match alert.change {
                Change::Continues => None,
                Change::Resolved => announced.remove(&alert.finding()),
                _ => announced.insert(alert.finding(), Sent::of(alert, 0, 0)),
            };
        }
        announced
    }

    /// `false` for a reminder of something that the receiver has heard other news of.
    pub(super) fn is_current(&self, alert: &Alert) -> bool {
        let is_same = |it: &Sent| it.finding() == alert.finding() && it.severity == alert.severity;
        alert.change != Change::Continues || self.firing.iter().any(is_same)
    }

    /// A new address hears of all present findings. So does a receiver that was set again after a failure.
    fn follow_address(&mut self, check: &Check<'_>) {
        let present = *check.address.end();
        if self.addressed_at == present || *self == Self::default() {
            return;
        }
        let is_same = self.addressed_at == 0
            || (check.address.contains(&self.addressed_at) && self.failure.is_none());
        self.advance(check.now_ms);
        self.addressed_at = present;
        if is_same {
            return;
        }
        self.failure = None;
        let announced = self.announced();
        // The others are still owed.
        let heard = (self.firing.iter()).filter(|it| announced.get(&it.finding()) == Some(it));
        let selected = heard.filter(|it| check.rule.selects(&it.id, it.severity));
        let alerts = selected.filter_map(|sent| sent.repeated(check, Change::Began));
        let alerts = alerts.collect();
        self.owe_changes(check, alerts);
    }

    fn changes(&self, check: &Check<'_>, waits: &Waits) -> Vec<Alert> {
        let announced = self.announced();
        let mut alerts = Vec::new();
        for finding in check.findings {
            let sent = announced.get(&(finding.id, &finding.subject));
            alerts.extend(change_of(finding, sent, check, waits).map(|change| Alert {
                change,
                since_ms: sent.map_or(finding.since_ms, |sent| sent.since_ms),
                ..finding.into()
            }));
        }
        for sent in announced.values() {
            alerts.extend(waits.ended_at_ms(check, sent).map(|at_ms| Alert {
                ended_ms: Some(at_ms),
                ..sent.alert(Change::Resolved, "has ended")
            }));
        }
        alerts
    }

    /// Changes that find no room stay due for as long as their findings last.
    fn owe_changes(&mut self, check: &Check<'_>, mut alerts: Vec<Alert>) {
        if alerts.is_empty() {
            return;
        }
        // A mailbox that keeps deferring must not silence the others.
        while self.bytes_of_changes() >= MAX_BYTES
            && let Some(oldest) = self.owed.iter().find(|it| !it.reached.is_empty())
        {
            let oldest = oldest.id;
            self.settle(check.now_ms, |message| message.id == oldest);
        }
        alerts.sort_by_key(|alert| Reverse(alert.severity));
        let used = self.bytes_of_changes();
        self.owe(check, fitting(alerts, used));
    }

    /// All reminders go into one message, which replaces an earlier one.
    fn remind(&mut self, check: &Check<'_>) {
        let mut firing = Vec::from_iter(&self.firing);
        firing.retain(|sent| check.rule.selects(&sent.id, sent.severity));
        firing.sort_by_key(|sent| sent.sent_at_ms);
        let reminders = firing.into_iter().filter_map(|sent| {
            let is_due = check.has_passed(sent.sent_at_ms, check.rule.repeat);
            Some((sent.repeated(check, Change::Continues)?, is_due))
        });
        let (alerts, are_due): (Vec<_>, Vec<_>) = reminders.unzip();
        let is_waiting = self.owed.iter().any(|it| {
            it.is_reminder()
                && it.reached.is_empty()
                && !check.has_passed(it.at_ms, check.rule.repeat)
        });
        if are_due.contains(&true) && !is_waiting {
            self.settle(check.now_ms, Message::is_reminder);
            self.owe(check, fitting(alerts, 0));
        }
    }

    fn owe(&mut self, check: &Check<'_>, alerts: Vec<Alert>) {
        if alerts.is_empty() {
            return;
        }
        if self.addressed_at == 0 {
            self.addressed_at = *check.address.end();
        }
        self.advance(check.now_ms);
        self.owed.push(Message {
            id: MessageId(self.version, check.node.0),
            at_ms: check.now_ms,
            alerts,
            reached: Default::default(),
        });
    }

    fn bytes_of_changes(&self) -> usize {
        let changes = self.owed.iter().filter(|it| !it.is_reminder());
        changes.map(Message::bytes).sum()
    }
}

impl Sent {
    /// The finding as the receiver knows it. `None`: it is gone.
    fn repeated(&self, check: &Check<'_>, change: Change) -> Option<Alert> {
        match check.finding_of(self) {
            Some(finding) => Some(Alert {
                change,
                severity: self.severity,
                since_ms: self.since_ms,
                ..finding.into()
            }),
            None => (check.hides(self)).then(|| self.alert(change, "is not known to have ended")),
        }
    }

    fn alert(&self, change: Change, state: &str) -> Alert {
        Alert {
            change,
            id: self.id.clone(),
            severity: self.severity,
            subject: self.subject.clone(),
            since_ms: self.since_ms,
            ended_ms: None,
            heard_late_at_ms: None,
            description: format!("{}: {} {state}", shown_subject(&self.subject), self.id),
            solution: String::new(),
        }
    }
}

/// What is due for a present finding. `sent` is what was announced of it.
fn change_of(
    finding: &Finding,
    sent: Option<&Sent>,
    check: &Check<'_>,
    waits: &Waits,
) -> Option<Change> {
    let is_selected = check.rule.selects(finding.id, finding.severity);
    match sent {
        None => (is_selected && waits.has_lasted(check, finding)).then_some(Change::Began),
        Some(sent) if sent.severity != finding.severity => {
            (waits.is_steady(check, finding)).then_some(Change::SeverityWas(sent.severity))
        }
        Some(sent) => {
            let is_new_event = (sent.event.as_ref()).is_some_and(|it| *it != finding.description);
            (is_selected && is_new_event).then_some(Change::Began)
        }
    }
}

/// The alerts that have room beside `used` bytes. Critical ones have a reserve.
fn fitting(mut alerts: Vec<Alert>, mut used: usize) -> Vec<Alert> {
    alerts.retain(|alert| {
        let max = match alert.severity {
            Severity::Critical => MAX_BYTES + CRITICAL_RESERVE_BYTES,
            _ => MAX_BYTES,
        };
        let fits = used < max;
        used += if fits { alert.bytes() } else { 0 };
        fits
    });
    alerts
}

pub(super) const MAX_BYTES: usize = 192 * 1024;
pub(super) const CRITICAL_RESERVE_BYTES: usize = 64 * 1024;
