//! Sends a signal to the process in a PID file, after checking that it is the right one.

use std::{io::Read as _, path::Path};

use holdfast_os::{Access, Process, guarded_fs};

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
    let opened = Process::open(pid).map_err(|error| {
        pid_file_error(format!(
            "contains {pid}, but that process cannot be opened: {error}"
        ))
    });
    let process = opened?.ok_or_else(outdated)?;
    if let Some(program) = &to.program
        && !process.is_called(program)
    {
        let name = &process.name;
        return Err(pid_file_error(format!(
            "contains {pid}, which is {name:?} and not {program:?}; the file is outdated"
        )));
    }
    match process.signal(to.signal.get()) {
        Ok(true) => Ok(()),
        Ok(false) => Err(outdated()),
        Err(error) => Err(pid_file_error(format!(
            "contains {pid}, but sending {} failed: {error}",
            to.signal
        ))),
    }
}

/// Reads the process id. A file that any user can write is rejected.
fn read(path: &Path) -> Result<i32, String> {
    let unreadable = |error| format!("cannot be read: {error}");
    let file = guarded_fs::open_without_blocking(path).map_err(unreadable)?;
    let about = file.metadata().map_err(unreadable)?;
    if !about.is_file() {
        return Err("is not a regular file".to_owned());
    }
    if Access::of(&about).is_world_writable() {
        return Err(
            "is writable by all users and therefore not used; run chmod o-w on it".to_owned(),
        );
    }
    let mut text = String::new();
    let read = file.take(MAX_BYTES).read_to_string(&mut text);
    read.map_err(unreadable)?;
    let own = std::process::id().cast_signed();
    match text.trim().parse::<i32>() {
        Ok(pid) if pid > 1 && pid != own => Ok(pid),
        Ok(pid) => Err(format!("contains {pid}, which cannot be a service")),
        Err(_) => Err("does not contain a process id".to_owned()),
    }
}

const MAX_BYTES: u64 = 64;
