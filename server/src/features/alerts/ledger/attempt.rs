//! Which owed messages a node tries to deliver next, and what follows from the result.
//!
//! After a failure, every node tries once for each recipient. The next such round begins after a pause.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::Duration,
};

use holdfast_proto::NodeId;
use serde::{Deserialize, Serialize};

use super::{Check, Duty, Ledger, Message, MessageId, Sent, Silence, Waits};
use crate::features::alerts::{
    delivery::Undelivered,
    notification::{Alert, Change},
};

/// One notification, for the recipients that are owed the same messages.
pub(in crate::features::alerts) struct Attempt {
    pub(in crate::features::alerts) recipients: Vec<String>,
    /// In the order in which they were due.
    pub(in crate::features::alerts) alerts: Vec<Alert>,
    messages: Vec<MessageId>,
    /// All that the receiver has.
    all_recipients: Vec<String>,
    node: NodeId,
}

/// The last delivery failed.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(default)]
pub(in crate::features::alerts) struct Failure {
    pub(in crate::features::alerts) why: String,
    /// The number of rounds.
    attempts: u32,
    retry_at_ms: u64,
    /// The node that has failed last. `None`: the receiver has asked all nodes for the pause.
    node: Option<u64>,
    /// The nodes and recipients that have failed in this round.
    tried: BTreeSet<(u64, String)>,
}

impl Ledger {
    pub(super) fn next_attempt(&self, check: &Check<'_>, waits: &Waits) -> Option<Attempt> {
        let may_send = match check.duty {
            Duty::Sender => true,
            Duty::Substitute => self.failure.is_some(),
            Duty::None => false,
        };
        if !may_send || lasts(self.claimed_until_ms, MAX_RETRY_MS, check.now_ms) {
            return None;
        }
        let may_pass = |message: &&Message| match check.silence {
            Silence::None => true,
            Silence::ExceptReminders => message.is_reminder(),
            Silence::Total => false,
        };
        let owed_to = |recipient: &String| {
            let passing = self.owed.iter().filter(may_pass);
            Vec::from_iter(passing.filter(|it| !it.reached.contains(recipient)))
        };
        let is_paused = |it: &String| (self.failure.as_ref()).is_some_and(|f| f.pauses(check, it));
        let ready = Vec::from_iter(check.recipients.iter().filter(|it| !is_paused(it)));
        let mut owed = ready.iter().map(|recipient| owed_to(recipient));
        let messages = owed.find(|messages| !messages.is_empty())?;
        let alerts = self.alerts_of(&messages, check, waits);
        let recipients = ready.into_iter().filter(|it| owed_to(it) == messages);
        (!alerts.is_empty()).then(|| Attempt {
            recipients: recipients.cloned().collect(),
            alerts,
            messages: messages.iter().map(|message| message.id).collect(),
            all_recipients: check.recipients.to_vec(),
            node: check.node,
        })
    }

    /// Records the result of an attempt, and ends its claim.
    pub(in crate::features::alerts) fn record(
        &mut self,
        attempt: &Attempt,
        result: Result<(), Undelivered>,
        now_ms: u64,
    ) {
        self.advance(now_ms);
        self.claimed_until_ms = 0;
        let reached = match &result {
            Ok(()) => attempt.recipients.clone(),
            Err(error) => [&error.accepted[..], &error.refused].concat(),
        };
        if result
            .as_ref()
            .err()
            .is_none_or(|it| !it.accepted.is_empty())
        {
            self.delivered_at_ms = now_ms;
        }
        if !reached.is_empty() {
            self.mark_reached(attempt, &reached, now_ms);
        }

        let mut failure = self.failure.take().unwrap_or_default();
        failure.tried.retain(|(_, it)| !reached.contains(it));
        self.failure = match result {
            Ok(()) => (!failure.tried.is_empty()).then_some(failure),
            Err(error) => {
                let left = attempt.recipients.iter().filter(|it| !reached.contains(it));
                failure.add(attempt.node, left.collect(), error, now_ms);
                Some(failure)
            }
        };
    }

    /// Leaves out the reminders of findings with other news, and tells each late alert when its finding has ended.
    fn alerts_of(&self, messages: &[&Message], check: &Check<'_>, waits: &Waits) -> Vec<Alert> {
        let all = || messages.iter().flat_map(|message| &message.alerts);
        let changed = all().filter(|alert| alert.change != Change::Continues);
        let changed = BTreeSet::from_iter(changed.map(Alert::finding));
        // A substitute may deliver before the sender has noted an end.
        let announced = self.announced();
        let ends = announced.iter().filter(|(it, _)| changed.contains(it));
        let ends = ends.map(|(finding, sent)| (*finding, waits.ended_at_ms(check, sent)));
        let mut ends = BTreeMap::from_iter(ends);
        let mut alerts = Vec::new();
        for alert in all().rev().filter(|alert| self.is_current(alert)) {
            if alert.change == Change::Continues && changed.contains(&alert.finding()) {
                continue;
            }
            if alert.change == Change::Resolved {
                ends.insert(alert.finding(), alert.ended_ms);
            }
            let heard = (self.firing.iter()).find(|it| it.finding() == alert.finding());
            alerts.push(Alert {
                heard_late_at_ms: heard.and_then(|it| it.late_at_ms),
                ended_ms: ends.get(&alert.finding()).copied().flatten(),
                ..alert.clone()
            });
        }
        alerts.reverse();
        alerts
    }

    /// The receiver counts as told when the first recipient has a message.
    fn mark_reached(&mut self, attempt: &Attempt, recipients: &[String], now_ms: u64) {
        let mut told = Vec::new();
        for message in &mut self.owed {
            if attempt.messages.contains(&message.id) {
                if message.reached.is_empty() {
                    let is_late = now_ms >= message.at_ms + FIRST_RETRY_MS;
                    told.extend(message.alerts.iter().map(|it| (it.clone(), is_late)));
                }
                message.reached.extend(recipients.iter().cloned());
            }
        }
        for (alert, is_late) in told {
            self.tell(&alert, is_late, now_ms);
        }
        self.keep_newest();
        self.settle(now_ms, |it| it.has_reached(&attempt.all_recipients));
    }

    fn tell(&mut self, alert: &Alert, is_late: bool, now_ms: u64) {
        let is_same = |sent: &Sent| sent.finding() == alert.finding();
        if alert.change == Change::Continues {
            for sent in self.firing.iter_mut().filter(|it| is_same(it)) {
                (sent.sent_at_ms, sent.version) = (now_ms, self.version);
            }
            return;
        }
        self.firing.retain(|it| !is_same(it));
        self.resolved.retain(|it| !is_same(it));
        let sent = Sent {
            late_at_ms: is_late.then_some(now_ms),
            ..Sent::of(alert, now_ms, self.version)
        };
        if alert.is_firing() {
            self.firing.push(sent);
        } else {
            self.resolved.push(sent);
        }
    }
}

impl Failure {
    fn pauses(&self, check: &Check<'_>, recipient: &str) -> bool {
        let has_tried = self.tried.contains(&(check.node.0, recipient.to_owned()));
        (has_tried || self.node.is_none()) && self.is_in_round(check.now_ms)
    }

    fn is_in_round(&self, now_ms: u64) -> bool {
        let max_ms = match self.node {
            Some(_) => MAX_RETRY_MS,
            None => MAX_RETRY_AFTER.as_millis() as u64,
        };
        lasts(self.retry_at_ms, max_ms, now_ms)
    }

    /// `left` are the recipients that need another attempt.
    fn add(&mut self, node: NodeId, left: Vec<&String>, error: Undelivered, now_ms: u64) {
        self.why = error.why;
        if left.is_empty() {
            return;
        }
        if !self.is_in_round(now_ms) {
            self.retry_at_ms = now_ms + (FIRST_RETRY_MS << self.attempts.min(16)).min(MAX_RETRY_MS);
            self.attempts = self.attempts.saturating_add(1);
            self.tried.clear();
        }
        let asked = error.retry_after.unwrap_or_default().min(MAX_RETRY_AFTER);
        self.retry_at_ms = self.retry_at_ms.max(now_ms + asked.as_millis() as u64);
        self.node = error.retry_after.is_none().then_some(node.0);
        (self.tried).extend(left.into_iter().map(|it| (node.0, it.clone())));
    }
}

/// An end too far in the future was written with a wrong clock, and does not count.
fn lasts(until_ms: u64, max_ms: u64, now_ms: u64) -> bool {
    (1..=max_ms).contains(&until_ms.saturating_sub(now_ms))
}

const FIRST_RETRY_MS: u64 = 10_000;
const MAX_RETRY_MS: u64 = 10 * 60 * 1_000;
/// The longest pause that a receiver can ask for.
const MAX_RETRY_AFTER: Duration = Duration::from_secs(60 * 60);
