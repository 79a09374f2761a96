//! Verifies that a chain is complete and matches its anchors.
//!
//! Segments come from this disk or from another node. Anchors come from the replicated state of the node
//! that verifies, so no node can confirm its own log.

use std::collections::BTreeMap;

use bytes::Bytes;
use holdfast_proto::v1::{AuditDamage, AuditReport, audit_damage::Kind};

use super::{
    format::Hash,
    journal::LOST,
    segment::{self, Content, End},
};

/// Verifies one chain.
pub(crate) struct Checker {
    /// By sequence.
    anchors: BTreeMap<u64, Hash>,
    report: AuditReport,
    /// The next sequence number and the hash before it. `None` before the first segment.
    next: Option<(u64, Hash)>,
    /// The end of the last segment is unknown.
    end_unknown: bool,
    /// There is damage since the last matching anchor.
    suspect: bool,
    /// The last matching anchor.
    verified: u64,
    /// The start of the log according to its newest segment.
    oldest: u64,
    may_start_later: bool,
}

impl Checker {
    pub(crate) fn new(anchors: impl IntoIterator<Item = (u64, Hash)>) -> Self {
        let anchors: BTreeMap<u64, Hash> = anchors.into_iter().collect();
        let newest = anchors.keys().next_back().copied();
        Self {
            report: AuditReport {
                anchored: newest.unwrap_or_default(),
                ..AuditReport::default()
            },
            anchors,
            next: None,
            end_unknown: false,
            suspect: false,
            verified: 0,
            oldest: 0,
            may_start_later: false,
        }
    }

    /// Adds the next segment. `unreadable` says why its rest is missing.
    pub(crate) fn segment(&mut self, first: u64, bytes: &[u8], unreadable: Option<&str>) {
        self.content(first, &segment::read(first, bytes), unreadable);
    }

    /// The first segment need not be the one with which the log was to begin.
    pub(super) fn allow_later_start(&mut self) {
        self.may_start_later = true;
    }

    pub(super) fn content(&mut self, first: u64, content: &Content, unreadable: Option<&str>) {
        let name = segment::name_of(first);
        self.report.segments += 1;
        if self.report.first == 0 {
            self.report.first = first;
        }
        if let Some(why) = unreadable {
            let at = content.last.max(first.saturating_sub(1)) + 1;
            let message = format!("its rest cannot be read: {why}");
            self.damage(Kind::Unreadable, at, &name, message);
        }
        let is_first = self.next.is_none() && !self.may_start_later;
        self.follow(first, &name, content);
        let mut flaws = content.flaws.iter().peekable();
        for (record, hash) in &content.records {
            while let Some(flaw) = flaws.next_if(|flaw| flaw.sequence < record.sequence) {
                self.damage(flaw.kind, flaw.sequence, &name, flaw.message.clone());
            }
            self.report.records += 1;
            if is_first && record.act == LOST {
                // In later segments the gap itself is detected.
                let message = format!("earlier records are lost; {}", record.reason);
                self.damage(Kind::Missing, record.sequence, &name, message);
            }
            self.check_anchor(record.sequence, hash, &name);
        }
        for flaw in flaws {
            // An unreadable rest is already reported.
            if unreadable.is_none() || content.ends != End::Torn {
                self.damage(flaw.kind, flaw.sequence, &name, flaw.message.clone());
            }
        }
        let last = content.last.max(first.saturating_sub(1));
        self.next = Some((last + 1, content.hash));
        self.end_unknown = content.ends != End::Whole;
    }

    /// Checks that a segment continues the previous one.
    fn follow(&mut self, first: u64, name: &str, content: &Content) {
        let Some(header) = content.header else {
            return;
        };
        self.oldest = self.oldest.max(header.oldest);
        let Some((next, hash)) = self.next else {
            return;
        };
        if self.end_unknown {
            return;
        }
        if first > next {
            let message = format!(
                "records {next} to {} are missing: a file or its end was deleted",
                first - 1
            );
            self.damage(Kind::Missing, next, "", message);
        } else if first < next || header.previous != hash {
            let message = "it does not continue the previous segment".to_owned();
            self.damage(Kind::Edited, first, name, message);
        }
    }

    fn check_anchor(&mut self, sequence: u64, hash: &Hash, name: &str) {
        let Some(anchor) = self.anchors.get(&sequence) else {
            return;
        };
        if anchor == hash {
            self.report.anchors += 1;
            (self.verified, self.suspect) = (sequence, false);
        } else if !self.suspect {
            let from = self.verified.max(self.report.first.saturating_sub(1)) + 1;
            let message = format!(
                "record {sequence} does not match its anchor: the chain was rewritten, and records \
                 {from} to {sequence} may have been changed"
            );
            self.damage(Kind::Edited, from, name, message);
        }
    }

    /// All segments came. `head`: the newest record, as the node that wrote it knows.
    pub(crate) fn finish(mut self, head: (u64, Hash)) -> AuditReport {
        let (next, hash) = self.next.unwrap_or((1, Hash::default()));
        let last = next - 1;
        let first = self.report.first;
        if self.oldest != 0 && first > self.oldest && !self.may_start_later {
            let message = format!(
                "records {} to {} are gone: the log was to begin with the first of them",
                self.oldest,
                first - 1
            );
            self.damage(Kind::Missing, self.oldest, "", message);
        }
        let newest = self.report.anchored;
        if last < newest {
            let message = match self.report.segments {
                0 => format!("there are no files, but record {newest} was anchored"),
                _ => format!("it ends with record {last}, but record {newest} was anchored"),
            };
            self.damage(Kind::Truncated, next, "", message);
        } else if last < head.0 {
            let message = format!(
                "it ends with record {last}, but the node has written up to record {}",
                head.0
            );
            self.damage(Kind::Truncated, next, "", message);
        } else if last == head.0 && last != 0 && hash != head.1 && !self.suspect {
            let message = "its newest record is not the one that the node wrote".to_owned();
            self.damage(Kind::Edited, last, "", message);
        }
        self.report.last = last;
        self.report.head = Bytes::copy_from_slice(&hash);
        self.report.damages.sort_by_key(|damage| damage.sequence);
        self.report
    }

    fn damage(&mut self, kind: Kind, sequence: u64, segment: &str, message: String) {
        self.suspect = true;
        self.report.damages.push(AuditDamage {
            kind: kind.into(),
            sequence,
            segment: segment.to_owned(),
            message,
        });
    }
}
