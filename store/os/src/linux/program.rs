//! Finds and prepares the programs that settings name.

use std::{
    ffi::OsStr,
    io,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
};

use rustix::io::Errno;
use tokio::process::Command;

use super::is_administrator;
use crate::guarded_fs;

/// The file that can be run at a path, or under a name in `PATH`.
pub fn find_program(name: impl AsRef<Path>) -> Option<PathBuf> {
    let name = name.as_ref();
    let is_executable = |path: &PathBuf| {
        path.metadata()
            .is_ok_and(|it| it.is_file() && it.permissions().mode() & 0o111 != 0)
    };
    if is_path(name) {
        return Some(name.to_owned()).filter(is_executable);
    }
    let folders = std::env::var_os("PATH").unwrap_or_else(|| "/bin:/usr/bin".into());
    // An empty entry stands for the working folder.
    let in_folder = |folder| Path::new(".").join(folder).join(name);
    std::env::split_paths(&folders)
        .map(in_folder)
        .find(is_executable)
}

/// A command that passes these arguments unchanged. Root gets one only for a program that passes [`guarded_fs::check_trusted`].
pub fn command(program: impl AsRef<OsStr>, arguments: &[impl AsRef<OsStr>]) -> io::Result<Command> {
    let name = Path::new(&program);
    let file = if is_path(name) || !is_administrator() {
        name.to_owned()
    } else {
        // A second search could find another file than the one that is checked.
        find_program(name).ok_or(Errno::NOENT)?
    };
    guarded_fs::require_trusted(&file)?;
    let mut command = Command::new(file);
    command.arg0(name).args(arguments);
    Ok(command)
}

fn is_path(name: &Path) -> bool {
    name.as_os_str().as_encoded_bytes().contains(&b'/')
}
