//! Processes with all their descendants.
//!
//! When a process is killed, its children get another parent. They are then found by a **mark**: the limit of file locks, which
//! Linux ignores, and which every process inherits whatever its session and environment. Only `sudo` and the like reset it.

use std::{collections::BTreeSet, fs, time::Duration};

use rustix::process::{Pid, Resource, Rlimit, Signal, getpid, getrlimit, kill_process, setrlimit};
use serde::{Deserialize, Serialize};

use super::Stat;

/// Processes that belong together. A member stays one when its parent ends.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Family {
    /// Start times count from the boot with this id.
    boot: String,
    members: BTreeSet<Member>,
    mark: Option<u64>,
}

/// The start time tells it from a later process with the same id.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Member {
    pid: i32,
    started: u64,
}

impl Family {
    /// The descendants of a process, without itself.
    pub fn below(pid: i32) -> Self {
        let mut family = Self {
            boot: boot_id(),
            members: BTreeSet::new(),
            mark: mark_of(pid),
        };
        family.adopt(children(pid));
        family
    }

    /// A process and its descendants.
    pub fn of(pid: i32) -> Self {
        let mut family = Self::below(pid);
        family.adopt(vec![pid]);
        family
    }

    /// Adds the members of another family, and forgets those that have ended.
    pub fn merge(&mut self, other: Self) {
        self.members.retain(Member::is_alive);
        self.members.extend(other.members);
        self.boot = other.boot;
    }

    /// Whether none of them runs.
    fn is_gone(&self) -> bool {
        self.boot != boot_id() || !self.members.iter().any(Member::is_alive)
    }

    /// Sends a signal to all that run.
    pub fn signal(&self, signal: Signal) {
        let alive = self.members.iter().filter(|member| member.is_alive());
        for pid in alive.filter_map(|member| Pid::from_raw(member.pid)) {
            // Fails if it has just ended, or belongs to another user. It then stays a member.
            let _ = kill_process(pid, signal);
        }
    }

    /// Sends SIGKILL to all. They are stopped first, so that none starts a child that would be missed.
    pub fn kill(&mut self) {
        for _ in 0..MAX_GENERATIONS {
            self.signal(Signal::STOP);
            let known = self.members.len();
            let alive = self.members.iter().filter(|member| member.is_alive());
            let found = alive.flat_map(|member| children(member.pid)).collect();
            self.adopt(found);
            if self.members.len() == known {
                break;
            }
        }
        self.signal(Signal::KILL);
    }

    /// Kills all, and waits for their end.
    pub async fn end(&mut self) {
        loop {
            self.adopt(self.mark.map(marked).unwrap_or_default());
            if self.is_gone() {
                return;
            }
            self.kill();
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    fn adopt(&mut self, mut pids: Vec<i32>) {
        while let Some(pid) = pids.pop() {
            if let Some(Stat { started, .. }) = Stat::of(pid)
                && self.members.insert(Member { pid, started })
            {
                pids.extend(children(pid));
            }
        }
    }
}

impl Member {
    fn is_alive(&self) -> bool {
        Stat::of(self.pid).is_some_and(|stat| stat.is_alive() && stat.started == self.started)
    }
}

/// Marks this process, and all that it starts from now on.
pub fn mark_descendants() {
    let current = mark_of(getpid().as_raw_pid());
    // Fails under a lower hard limit. The supervisor then knows those that it has seen.
    let _ = setrlimit(
        Resource::Locks,
        Rlimit {
            current,
            ..getrlimit(Resource::Locks)
        },
    );
}

/// No other process of this boot has the same. An id has at most 22 bits.
fn mark_of(pid: i32) -> Option<u64> {
    Some(1 << 62 | Stat::of(pid)?.started << 22 | u64::from(pid.unsigned_abs()))
}

fn marked(mark: u64) -> Vec<i32> {
    let mark = format!(" {mark} ");
    let has_mark = |pid: &i32| {
        fs::read_to_string(format!("/proc/{pid}/limits")).is_ok_and(|limits| limits.contains(&mark))
    };
    numbers("/proc").filter(has_mark).collect()
}

fn numbers(folder: &str) -> impl Iterator<Item = i32> + use<> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    entries.filter_map(|entry| entry.file_name().to_str()?.parse().ok())
}

pub(super) fn children(pid: i32) -> Vec<i32> {
    // Some kernels are built without the lists of children.
    if !fs::exists("/proc/thread-self/children").unwrap_or(false) {
        let is_child = |other: &i32| Stat::of(*other).is_some_and(|stat| stat.parent == pid);
        return numbers("/proc").filter(is_child).collect();
    }
    let list = |thread| fs::read_to_string(format!("/proc/{pid}/task/{thread}/children")).ok();
    let lists: Vec<String> = numbers(&format!("/proc/{pid}/task"))
        .filter_map(list)
        .collect();
    let pids = lists.iter().flat_map(|list| list.split_whitespace());
    pids.filter_map(|pid| pid.parse().ok()).collect()
}

fn boot_id() -> String {
    fs::read_to_string("/proc/sys/kernel/random/boot_id").unwrap_or_default()
}

const POLL_INTERVAL: Duration = Duration::from_millis(10);
/// Processes of another user cannot be stopped, and may go on starting children.
const MAX_GENERATIONS: usize = 16;
