//! The platform layer for Linux.

mod boot_time;
mod directory;
mod family;
mod folder_watcher;
mod forwarded_signals;
mod group;
pub(crate) mod huge_pages;
pub mod interactive;
pub mod local_socket;
pub mod modes;
mod name_lock;
mod owner;
mod process;
mod program;
mod reaper;
mod signals;
mod wrapped_command;

use std::{fs::File, io, os::unix::process::ExitStatusExt as _, path::Path, process::ExitStatus};

pub use rustix::process::Signal;
use tokio::net::TcpStream;

pub(crate) use self::group::Group;
pub use self::{
    boot_time::BootTime,
    directory::{Directory, Entry},
    family::{Family, mark_descendants},
    folder_watcher::FolderWatcher,
    forwarded_signals::{ForwardedSignals, is_stop_request},
    name_lock::NameLock,
    owner::{AccountId, is_administrator, is_private_to, is_trusted_user},
    process::{Process, Stat},
    program::{command, find_program},
    reaper::run_main,
    signals::{ReloadSignal, StopSignals},
    wrapped_command::WrappedCommand,
};

/// The name of this machine.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// A text that differs between the copies of a machine, if their hardware or their installation tells them apart.
pub fn machine_id() -> String {
    let sources = ["/sys/class/dmi/id/product_uuid", "/etc/machine-id"];
    let read = sources.iter().map(std::fs::read_to_string);
    read.filter_map(Result::ok).collect()
}

/// Fails if this process may not write there. Writes nothing.
pub fn check_writable(path: &Path) -> io::Result<()> {
    Ok(rustix::fs::access(path, rustix::fs::Access::WRITE_OK)?)
}

/// A copy of an open file. Programs that start while it exists inherit it, with its lock.
pub fn inheritable_copy(file: &File) -> io::Result<File> {
    Ok(rustix::io::dup(file)?.into())
}

/// The absolute path without links.
pub fn real_path(path: &Path) -> io::Result<std::path::PathBuf> {
    path.canonicalize()
}

/// The program and arguments that run a line of the shell.
pub fn shell(line: &str) -> Vec<String> {
    ["/bin/sh", "-c", line].map(str::to_owned).into()
}

/// The number of the signal that ended a program.
pub fn fatal_signal(status: ExitStatus) -> Option<i32> {
    status.signal()
}

/// Ends this process with SIGKILL, so without destructors and flushes.
pub fn crash() -> ! {
    // A process may always signal itself.
    let _ = rustix::process::kill_process(rustix::process::getpid(), Signal::KILL);
    loop {
        std::thread::park();
    }
}

/// Prevents core dumps of this process, and reading its memory from other processes of the same user.
pub fn forbid_core_dumps() {
    // Fails only for an invalid argument.
    let _ = rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable);
}

/// Makes a connection fail when sent data stays unacknowledged for this long.
pub fn set_tcp_user_timeout(stream: &TcpStream, millis: u32) -> io::Result<()> {
    Ok(rustix::net::sockopt::set_tcp_user_timeout(stream, millis)?)
}

#[cfg(test)]
mod tests {
    use std::assert_matches;

    use rustix::process::{DumpableBehavior, dumpable_behavior};

    #[test]
    fn process_is_not_dumpable_afterwards() {
        super::forbid_core_dumps();
        let behavior = dumpable_behavior().unwrap();
        assert_matches!(behavior, DumpableBehavior::NotDumpable);
    }
}
