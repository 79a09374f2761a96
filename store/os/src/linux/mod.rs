//! The platform layer for Unix.

mod boot_time;
mod family;
pub mod local_socket;
mod process_group;
mod signals;

use std::{
    fs::OpenOptions,
    os::unix::fs::{OpenOptionsExt as _, PermissionsExt as _},
    path::Path,
};

pub use self::{
    boot_time::BootTime,
    family::{Family, Stat, mark_descendants},
    process_group::{ProcessGroup, RunError},
    signals::StopSignals,
};

/// The name of this machine.
pub fn host_name() -> String {
    let system = rustix::system::uname();
    system.nodename().to_string_lossy().into_owned()
}

/// Options that write, and give a new file this Unix mode less the umask.
pub fn write_options(mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true).mode(mode);
    options
}

/// Whether a path, or a name in `PATH`, leads to a file that can be run.
pub fn is_program(name: &str) -> bool {
    let is_executable = |path: &Path| {
        path.metadata()
            .is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    match name.contains('/') {
        true => is_executable(Path::new(name)),
        false => std::env::split_paths(&folders).any(|folder| is_executable(&folder.join(name))),
    }
}
