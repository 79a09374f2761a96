//! Sends a signal to the process in a PID file, after checking that it is the right one.

use std::{
    fs::OpenOptions,
    io::Read as _,
    os::unix::fs::{MetadataExt as _, OpenOptionsExt as _},
    path::Path,
};

use holdfast_client::guarded_fs;
use rustix::{
    io::Errno,
    process::{Pid, PidfdFlags, pidfd_open, pidfd_send_signal},
};

use super::HookError;
use crate::settings::PidFileSignal;

pub(super) fn signal(to: &PidFileSignal) -> Result<(), HookError> {
    let pid_file_error = |why: String| HookError::PidFile {
        path: to.pid_file.clone(),
        why,
    };
    let pid = read(&to.pid_file).map_err(pid_file_error)?;
    let outdated = || {
        pid_file_error(format!(
            "contains {pid}, but no such process is running; the file is outdated"
        ))
    };
    let process = Pid::from_raw(pid).ok_or_else(outdated)?;
    // A process descriptor keeps referring to the same process, even if its id is reused.
    let process = match pidfd_open(process, PidfdFlags::empty()) {
        Ok(process) => process,
        Err(Errno::SRCH) => return Err(outdated()),
        Err(errno) => {
            return Err(pid_file_error(format!(
                "contains {pid}, but that process cannot be opened: {errno}"
            )));
        }
    };
    let name = name_of(pid).ok_or_else(outdated)?;
    if let Some(program) = &to.program
        && !is_called(&name, program)
    {
        return Err(pid_file_error(format!(
            "contains {pid}, which is {name:?} and not {program:?}; the file is outdated"
        )));
    }
    match pidfd_send_signal(&process, to.signal.get()) {
        Ok(()) => Ok(()),
        Err(Errno::SRCH) => Err(outdated()),
        Err(errno) => Err(pid_file_error(format!(
            "contains {pid}, but sending {} failed: {errno}",
            to.signal
        ))),
    }
}

/// Reads the process id. A file that any user can write is rejected.
fn read(path: &Path) -> Result<i32, String> {
    let opened = guarded_fs::Location::of(path, guarded_fs::Access::Read).and_then(|location| {
        OpenOptions::new()
            .read(true)
            .custom_flags(location.flags() | rustix::fs::OFlags::NONBLOCK.bits().cast_signed())
            .open(&location)
    });
    let file = opened.map_err(|error| format!("cannot be read: {error}"))?;
    let about = file
        .metadata()
        .map_err(|error| format!("cannot be read: {error}"))?;
    if !about.is_file() {
        return Err("is not a regular file".to_owned());
    }
    if about.mode() & 0o002 != 0 {
        return Err(
            "is writable by all users and therefore not used; run chmod o-w on it".to_owned(),
        );
    }
    let mut text = String::new();
    let read = file.take(MAX_BYTES).read_to_string(&mut text);
    read.map_err(|error| format!("cannot be read: {error}"))?;
    let own = rustix::process::getpid().as_raw_nonzero().get();
    match text.trim().parse::<i32>() {
        Ok(pid) if pid > 1 && pid != own => Ok(pid),
        Ok(pid) => Err(format!("contains {pid}, which cannot be a service")),
        Err(_) => Err("does not contain a process id".to_owned()),
    }
}

/// The name of a running process; `None` if it has ended.
fn name_of(pid: i32) -> Option<String> {
    let stat = std::fs::read_to_string(format!("/proc/{pid}/stat")).ok()?;
    // The name is in parentheses and may contain any character.
    let (before, after) = stat.rsplit_once(") ")?;
    let (_, name) = before.split_once('(')?;
    (!after.starts_with(['Z', 'X'])).then(|| name.to_owned())
}

/// Compares names; the kernel truncates the process name to 15 bytes.
fn is_called(name: &str, program: &str) -> bool {
    name == program || (name.len() == 15 && program.starts_with(name))
}

const MAX_BYTES: u64 = 64;
