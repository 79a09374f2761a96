//! Records which PostgreSQL servers accept writes.
//!
//! A primary stays writable until it stops. So if one run of a server commits before and after a commit
//! of the other server, both were writable at once. The check compares no clocks.

use std::{fs, path::Path};

use holdfast_tests::harness::{Process, wait};

use super::member::Member;
use crate::application::{TIMEOUT, script};

/// A process that keeps writing to all members.
pub(super) struct Observer(Process);

/// A server from its start to its end.
#[derive(PartialEq)]
struct Run {
    member: usize,
    started: String,
}

impl Observer {
    pub(super) fn start(members: &[Member], log: &Path) -> Self {
        let mut command = script("patroni/observer.py");
        command.args(members.iter().map(Member::connection_string));
        Self(Process::spawn(&mut command, log).unwrap())
    }

    /// Waits until this member commits another write.
    pub(super) async fn wait_for_commit(&self, member: usize) {
        let before = self.commits().len();
        let commits = || {
            self.commits()[before..]
                .iter()
                .any(|run| run.member == member)
        };
        let what = format!("a commit of member {member}");
        wait::until_true(what, TIMEOUT, commits).await.unwrap();
    }

    /// The members that have been the primary, in order. One that restarted appears again.
    pub(super) fn primaries(&self) -> Vec<usize> {
        self.succession().iter().map(|run| run.member).collect()
    }

    pub(super) fn saw_two_primaries(&self) -> bool {
        let runs = self.succession();
        (0..runs.len()).any(|index| runs[..index].contains(&runs[index]))
    }

    fn succession(&self) -> Vec<Run> {
        let mut runs = self.commits();
        runs.dedup();
        runs
    }

    fn commits(&self) -> Vec<Run> {
        let parse = |line: &str| {
            let fields = line.strip_prefix("committed ")?.strip_suffix('\n')?;
            let (member, started) = fields.split_once(' ')?;
            Some(Run {
                member: member.parse().unwrap(),
                started: started.to_owned(),
            })
        };
        let log = fs::read_to_string(self.0.log()).unwrap();
        log.split_inclusive('\n').filter_map(parse).collect()
    }
}
