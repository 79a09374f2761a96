//! The results of the demo.

use std::time::Instant;

use anstyle::{AnsiColor, Style};

use super::{check::Hashed, service::Record};

/// What was measured.
pub(super) struct Summary {
    pub(super) record: Record,
    pub(super) killed_at: Instant,
    pub(super) old: String,
    pub(super) new: String,
    /// Acknowledged writes that are missing on a node.
    pub(super) lost: Vec<String>,
    pub(super) hashes: Vec<Hashed>,
    pub(super) nodes: usize,
}

/// One line of the summary, and whether it is as promised.
struct Line {
    what: &'static str,
    outcome: String,
    passed: bool,
}

impl Summary {
    /// Whether there were no errors, no lost writes and no differing nodes.
    pub(super) fn passed(&self) -> bool {
        self.lines().iter().all(|line| line.passed)
    }

    /// Prints the summary.
    pub(super) fn print(&self) {
        let bold = Style::new().bold();
        anstream::println!("\n{bold}Results{bold:#}\n");
        for line in self.lines() {
            let color = if line.passed {
                AnsiColor::Green
            } else {
                AnsiColor::Red
            };
            let style = Style::new().fg_color(Some(color.into())).bold();
            anstream::println!("  {:<42}{style}{}{style:#}", line.what, line.outcome);
        }
        for error in self.errors() {
            anstream::println!("    {error}");
        }
        if self.passed() {
            anstream::println!(
                "\n  No errors and no lost writes. `kvd dev` starts such a cluster to try out.\n"
            );
        } else {
            anstream::println!("\n  This is a bug: please report it.\n");
        }
    }

    fn lines(&self) -> Vec<Line> {
        let record = &self.record;
        let (writes, gap) = (record.writes.len(), record.longest_gap());
        let continued = record
            .writes
            .last()
            .is_some_and(|last| last.at > self.killed_at);
        let same = self.hashes.len() == self.nodes
            && self
                .hashes
                .iter()
                .all(|hashed| hashed.hash == self.hashes[0].hash);
        let (index, hash) = self.hashes.first().map_or((0, String::new()), |first| {
            (first.applied, hex::encode(&first.hash))
        });
        let short: String = hash.chars().take(12).collect();
        vec![
            Line {
                what: "reads failed",
                outcome: format!("{} of {}", record.reads_failed.len(), record.reads),
                passed: record.reads_failed.is_empty() && record.reads > 0,
            },
            Line {
                what: "writes failed",
                outcome: format!(
                    "{} of {}",
                    record.writes_failed.len(),
                    writes + record.writes_failed.len()
                ),
                passed: record.writes_failed.is_empty(),
            },
            Line {
                what: "longest gap between acknowledged writes",
                outcome: format!("{} ms", gap.as_millis()),
                passed: continued,
            },
            Line {
                what: "new leader",
                outcome: format!("{}, after {}", self.new, self.old),
                passed: self.new != self.old,
            },
            Line {
                what: "acknowledged writes lost",
                outcome: format!(
                    "{} of {writes}, checked on each of {} nodes",
                    self.lost.len(),
                    self.nodes
                ),
                passed: self.lost.is_empty() && writes > 0,
            },
            Line {
                what: "the killed node",
                outcome: if same {
                    format!(
                        "restarted; all {} nodes have the state hash {short}… at index {index}",
                        self.nodes
                    )
                } else {
                    format!("differs: {}", self.describe_hashes())
                },
                passed: same,
            },
        ]
    }

    fn describe_hashes(&self) -> String {
        let words = self.hashes.iter().map(|hashed| {
            let hash: String = hex::encode(&hashed.hash).chars().take(12).collect();
            format!("{} has {hash}… at index {}", hashed.name, hashed.applied)
        });
        words.collect::<Vec<_>>().join(", ")
    }

    /// A few of the errors, if there are any.
    fn errors(&self) -> impl Iterator<Item = &String> {
        let record = &self.record;
        let all = [&record.reads_failed, &record.writes_failed, &self.lost];
        all.into_iter().flat_map(|errors| errors.iter().take(SHOWN))
    }
}

const SHOWN: usize = 3;

#[cfg(test)]
mod tests {
    use std::time::Duration;

    use super::*;
    use crate::cli::demo::service::Acknowledged;

    fn good() -> Summary {
        let begun = Instant::now();
        let write = |number: i64, ms: u64| Acknowledged {
            key: format!("k{number}"),
            number,
            revision: number.unsigned_abs(),
            at: begun + Duration::from_millis(ms),
        };
        let hashed = |name: &str| Hashed {
            name: name.to_owned(),
            applied: 9,
            hash: vec![7; 32],
        };
        Summary {
            record: Record {
                writes: vec![write(1, 0), write(2, 10), write(3, 400), write(4, 410)],
                reads: 100,
                ..Record::default()
            },
            killed_at: begun + Duration::from_millis(20),
            old: "n1".to_owned(),
            new: "n2".to_owned(),
            lost: Vec::new(),
            hashes: vec![hashed("n1"), hashed("n2"), hashed("n3")],
            nodes: 3,
        }
    }

    #[test]
    fn a_run_without_errors_passes() {
        let summary = good();
        assert!(summary.passed());
        assert_eq!(summary.record.longest_gap(), Duration::from_millis(390));
    }

    #[test]
    fn any_failure_fails_the_run() {
        let breaks: [fn(&mut Summary); 7] = [
            |summary| summary.record.reads_failed.push("no".to_owned()),
            |summary| summary.record.writes_failed.push("no".to_owned()),
            |summary| summary.lost.push("n1: k3".to_owned()),
            |summary| summary.new = "n1".to_owned(),
            |summary| summary.hashes[1].hash = vec![8; 32],
            |summary| drop(summary.hashes.pop()),
            |summary| summary.killed_at += Duration::from_secs(1),
        ];
        for (index, break_it) in breaks.into_iter().enumerate() {
            let mut summary = good();
            break_it(&mut summary);
            assert!(!summary.passed(), "failure {index} was not detected");
        }
    }
}
