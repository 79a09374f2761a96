//! A single process that need not be a child of this one.

use std::{fs, io, os::fd::OwnedFd};

use rustix::{
    io::Errno,
    process::{Pid, PidfdFlags, Signal, pidfd_open, pidfd_send_signal},
};

/// Keeps referring to the same process, even if its id is reused.
#[derive(Debug)]
pub struct Process {
    descriptor: OwnedFd,
    /// The name of its program. The kernel truncates it to 15 bytes.
    pub name: String,
}

/// Fields of `/proc/PID/stat`.
pub struct Stat {
    name: String,
    is_zombie: bool,
    pub(super) parent: i32,
    /// The id of its process group.
    pub group: i32,
    pub(super) has_terminal: bool,
    threads: u32,
    pub(super) started: u64,
}

impl Process {
    /// `None` if no such process runs.
    pub fn open(pid: i32) -> io::Result<Option<Self>> {
        let descriptor = match Pid::from_raw(pid).map(|pid| pidfd_open(pid, PidfdFlags::empty())) {
            None | Some(Err(Errno::SRCH)) => return Ok(None),
            Some(opened) => opened?,
        };
        let running = Stat::of(pid).filter(|stat| !stat.is_zombie);
        Ok(running.map(|Stat { name, .. }| Self { descriptor, name }))
    }

    /// Whether its name, which may be truncated, is that of this program.
    pub fn is_called(&self, program: &str) -> bool {
        self.name == program || (self.name.len() == 15 && program.starts_with(&self.name))
    }

    /// Sends a signal. Returns `false` if the process has ended.
    pub fn signal(&self, signal: Signal) -> io::Result<bool> {
        match pidfd_send_signal(&self.descriptor, signal) {
            Ok(()) => Ok(true),
            Err(Errno::SRCH) => Ok(false),
            Err(errno) => Err(errno.into()),
        }
    }
}

impl Stat {
    /// `None` if there is no such process.
    pub fn of(pid: i32) -> Option<Self> {
        Self::read(&format!("/proc/{pid}/stat"))
    }

    pub(super) fn own() -> Option<Self> {
        Self::read("/proc/self/stat")
    }

    fn read(path: &str) -> Option<Self> {
        let stat = fs::read(path).ok()?;
        // The fields follow the name, which is in parentheses and may contain any byte.
        let stat = String::from_utf8_lossy(&stat);
        let (name, fields) = stat.split_once('(')?.1.rsplit_once(") ")?;
        let fields: Vec<&str> = fields.split(' ').collect();
        Some(Self {
            name: name.to_owned(),
            is_zombie: matches!(*fields.first()?, "Z" | "X"),
            parent: fields.get(1)?.parse().ok()?,
            group: fields.get(2)?.parse().ok()?,
            has_terminal: *fields.get(4)? != "0",
            threads: fields.get(17)?.parse().ok()?,
            started: fields.get(19)?.parse().ok()?,
        })
    }

    /// A process whose first thread has ended looks like a zombie.
    pub(super) fn is_alive(&self) -> bool {
        !self.is_zombie || self.threads > 1
    }
}
