//! Generated histories of three nodes, in which findings, deliveries, leaders, quorums, silences and the address change.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use crate::features::alerts::delivery::Undelivered;

#[derive(Clone, Debug)]
enum Event {
    Finding(usize, Option<Severity>),
    /// The nodes that cannot reach the receiver.
    Unreachable([bool; NODES]),
    /// Whether the second mailbox defers.
    Defers(bool),
    Leader(usize),
    /// Without a quorum, the leader is cut off from the others, which are down.
    Quorum(bool),
    Silence(Silence),
    NewAddress,
    /// The next attempt ends with the death of its node, after or before the delivery.
    Death {
        has_delivered: bool,
    },
}

fn event() -> impl Strategy<Value = Event> {
    let severities = vec![
        None,
        Some(Severity::Notice),
        Some(Severity::Warning),
        Some(Severity::Critical),
    ];
    let silences = vec![
        Silence::None,
        Silence::None,
        Silence::ExceptReminders,
        Silence::Total,
    ];
    prop_oneof![
        8 => (0..SUBJECTS.len(), prop::sample::select(severities))
            .prop_map(|(subject, severity)| Event::Finding(subject, severity)),
        2 => any::<[bool; NODES]>().prop_map(Event::Unreachable),
        1 => Just(Event::Unreachable([true; NODES])),
        1 => any::<bool>().prop_map(Event::Defers),
        1 => (0..NODES).prop_map(Event::Leader),
        1 => any::<bool>().prop_map(Event::Quorum),
        1 => prop::sample::select(silences).prop_map(Event::Silence),
        1 => Just(Event::NewAddress),
        1 => any::<bool>().prop_map(|has_delivered| Event::Death { has_delivered }),
    ]
}

/// A time in which a finding had one severity.
struct Episode {
    subject: &'static str,
    severity: Severity,
    began_ms: u64,
    ended_ms: Option<u64>,
    /// The start of the finding.
    since_ms: u64,
    /// It had lasted long enough at a check without a silence.
    was_due: bool,
}

struct Heard {
    at_ms: u64,
    address: u64,
    mailbox: String,
    alert: Alert,
}

struct World {
    now_ms: u64,
    rule: AlertRule,
    stored: Ledger,
    /// In the nodes' folders.
    copies: [Ledger; NODES],
    waits: [Waits; NODES],
    leader: usize,
    has_quorum: bool,
    unreachable: [bool; NODES],
    defers: bool,
    silence: Silence,
    address: u64,
    death: Option<bool>,
    episodes: Vec<Episode>,
    heard: Vec<Heard>,
}

impl World {
    fn new() -> Self {
        let mut rule = AlertRule::default();
        (rule.after, rule.repeat) = (Duration::from_millis(AFTER_MS), Duration::from_secs(120));
        Self {
            now_ms: 1_000_000,
            rule,
            stored: Ledger::default(),
            copies: Default::default(),
            waits: Default::default(),
            leader: 0,
            has_quorum: true,
            unreachable: [false; NODES],
            defers: false,
            silence: Silence::None,
            address: 1,
            death: None,
            episodes: Vec::new(),
            heard: Vec::new(),
        }
    }

    fn apply(&mut self, event: Event) {
        match event {
            Event::Finding(subject, severity) => self.set_finding(SUBJECTS[subject], severity),
            Event::Unreachable(nodes) => self.unreachable = nodes,
            Event::Defers(defers) => self.defers = defers,
            Event::Leader(leader) => self.leader = leader,
            Event::Quorum(has_quorum) => self.has_quorum = has_quorum,
            Event::Silence(silence) => self.silence = silence,
            Event::NewAddress => self.address += 1,
            Event::Death { has_delivered } => self.death = Some(has_delivered),
        }
    }

    fn set_finding(&mut self, subject: &'static str, severity: Option<Severity>) {
        let mut episodes = self.episodes.iter_mut();
        let present = episodes.find(|it| it.subject == subject && it.ended_ms.is_none());
        let mut since_ms = self.now_ms;
        if let Some(present) = present {
            if Some(present.severity) == severity {
                return;
            }
            (present.ended_ms, since_ms) = (Some(self.now_ms), present.since_ms);
        }
        self.episodes.extend(severity.map(|severity| Episode {
            subject,
            severity,
            began_ms: self.now_ms,
            ended_ms: None,
            since_ms,
            was_due: false,
        }));
    }

    fn findings(&self) -> Vec<Finding> {
        let present = self.episodes.iter().filter(|it| it.ended_ms.is_none());
        let finding = |it: &Episode| Finding {
            since_ms: it.since_ms,
            ..Finding::new("disk-slow", it.severity, it.subject, "slow", "")
        };
        present.map(finding).collect()
    }

    fn run(&mut self, checks: u64) {
        for _ in 0..checks {
            for node in 0..NODES {
                self.check(node);
            }
            for episode in self.episodes.iter_mut().filter(|it| it.ended_ms.is_none()) {
                episode.was_due |=
                    self.silence == Silence::None && self.now_ms - episode.began_ms >= AFTER_MS;
            }
            self.now_ms += CHECK_MS;
        }
    }

    fn check(&mut self, node: usize) {
        let (findings, rule) = (self.findings(), self.rule.clone());
        let check = Check {
            node: NodeId(node as u64),
            duty: match (node == self.leader, self.has_quorum) {
                (true, _) => Duty::Sender,
                (false, true) => Duty::Substitute,
                (false, false) => Duty::None,
            },
            now_ms: self.now_ms,
            findings: &findings,
            rule: &rule,
            silence: self.silence,
            recipients: &MAILBOXES.map(str::to_owned),
            address: self.address..=self.address,
        };
        let mut ledger = self.stored.clone();
        ledger.merge(self.copies[node].clone());
        let attempt = ledger.decide(&check, &mut self.waits[node], Duration::from_secs(25));
        if let Some(attempt) = attempt {
            match self.death.take() {
                Some(true) => drop(self.deliver(node, &attempt)),
                Some(false) => {}
                None => ledger.record(&attempt, self.deliver(node, &attempt), self.now_ms),
            }
        }
        if self.has_quorum {
            self.stored = ledger.pruned();
            self.copies[node] = Ledger::default();
        } else {
            self.copies[node] = serde_json::from_str(&ledger.to_json()).unwrap();
        }
    }

    fn deliver(&mut self, node: usize, attempt: &Attempt) -> Result<(), Undelivered> {
        for alert in &attempt.alerts {
            let is_reminder = alert.change == Change::Continues;
            let may_pass = self.silence == Silence::ExceptReminders && is_reminder;
            assert!(self.silence == Silence::None || may_pass, "{alert:?}");
        }
        let mut accepted = attempt.recipients.clone();
        accepted.retain(|it| !self.unreachable[node] && !(self.defers && it == MAILBOXES[1]));
        for mailbox in &accepted {
            self.heard.extend(attempt.alerts.iter().map(|alert| Heard {
                at_ms: self.now_ms,
                address: self.address,
                mailbox: mailbox.clone(),
                alert: alert.clone(),
            }));
        }
        if accepted == attempt.recipients {
            return Ok(());
        }
        Err(Undelivered {
            accepted,
            ..Undelivered::default()
        })
    }

    /// Only one node can deliver afterwards, and it does not lead.
    fn heal(&mut self) {
        (self.has_quorum, self.defers, self.death) = (true, false, None);
        self.silence = Silence::None;
        self.unreachable = std::array::from_fn(|node| node != (self.leader + 1) % NODES);
        self.run(HEALING_MS / CHECK_MS);
    }

    fn heard_by(&self, mailbox: &str) -> impl Iterator<Item = &Heard> {
        self.heard.iter().filter(move |it| it.mailbox == mailbox)
    }

    /// The mailbox has heard of each episode that was due, at any address.
    fn assert_nothing_is_lost(&self, mailbox: &str) {
        let due = self.episodes.iter().filter(|it| it.was_due);
        for episode in due.filter(|it| it.severity >= self.rule.severity) {
            let is_about_it = |heard: &Heard| {
                let alert = &heard.alert;
                (alert.subject == episode.subject && alert.severity == episode.severity)
                    && alert.is_firing()
                    && alert.ended_ms.is_none_or(|it| it > episode.began_ms)
            };
            let (subject, began_ms) = (episode.subject, episode.began_ms);
            let is_heard = self.heard_by(mailbox).any(is_about_it);
            assert!(is_heard, "{mailbox} has missed {subject} of {began_ms}");
        }
    }

    /// What the present address has heard last is true.
    fn assert_knows_the_present(&self, mailbox: &str) {
        let mut known = BTreeMap::new();
        for Heard { alert, .. } in self
            .heard_by(mailbox)
            .filter(|it| it.address == self.address)
        {
            let is_firing = alert.is_firing() && alert.severity >= self.rule.severity;
            known.insert(alert.subject.clone(), is_firing.then_some(alert.severity));
        }
        known.retain(|_, severity| severity.is_some());
        let mut present = self.findings();
        present.retain(|it| it.severity >= self.rule.severity);
        let present = present
            .into_iter()
            .map(|it| (it.subject, Some(it.severity)));
        assert_eq!(known, BTreeMap::from_iter(present), "{mailbox}");
    }

    /// Each announced change of a severity had lasted.
    fn assert_changes_have_waited(&self) {
        for Heard { at_ms, alert, .. } in &self.heard {
            let has_lasted = |it: &Episode| {
                let until_ms = it.ended_ms.unwrap_or(u64::MAX).min(*at_ms);
                (it.subject == alert.subject && it.severity == alert.severity)
                    && until_ms >= it.began_ms + AFTER_MS
            };
            let is_change = matches!(alert.change, Change::SeverityWas(_));
            assert!(
                !is_change || self.episodes.iter().any(has_lasted),
                "{alert:?}"
            );
        }
    }
}

proptest! {
    #[test]
    fn every_message_that_was_due_arrives(
        steps in prop::collection::vec((event(), 1..25_u64), 1..40),
    ) {
        let mut world = World::new();
        for (event, checks) in steps {
            world.apply(event);
            world.run(checks);
        }
        world.heal();
        for mailbox in MAILBOXES {
            world.assert_nothing_is_lost(mailbox);
            world.assert_knows_the_present(mailbox);
        }
        world.assert_changes_have_waited();
        prop_assert!(world.stored.owed.iter().all(Message::is_reminder));
    }
}

const NODES: usize = 3;
const SUBJECTS: [&str; 2] = ["n1", "n2"];
const MAILBOXES: [&str; 2] = ["archive", "busy"];
const CHECK_MS: u64 = 3_000;
const AFTER_MS: u64 = 30_000;
/// Longer than the longest pause.
const HEALING_MS: u64 = 12 * 60 * 1_000;
