//! Keeps a second agent from a service of the same state folder. It would take the guard from the first.

use std::{fs::File, path::Path};

use holdfast_model::service::ServiceName;
use holdfast_os::{guarded_fs, modes, write_options};
use rustix::{
    fs::{FlockOperation, fcntl_lock},
    io::Errno,
};

use crate::error::{CommandError, Exit};

/// The lock lasts until the file is closed. There is none if the disk is full or read-only, which must not prevent a start.
pub(super) fn lock(state: &Path, service: &ServiceName) -> Result<Option<File>, CommandError> {
    let folder = state.join("guards");
    let path = folder.join(format!("{service}.lock"));
    let opened = modes::create_private_folder(&folder)
        .and_then(|()| guarded_fs::open_to_write(path, write_options(0o600).create(true)));
    let Ok(file) = opened else {
        return Ok(None);
    };
    // No child inherits this kind of lock, so it ends with the agent.
    match fcntl_lock(&file, FlockOperation::NonBlockingLockExclusive) {
        Err(Errno::AGAIN | Errno::ACCESS) => Err(CommandError::new(
            Exit::Failed,
            format!(
                "another kvagent manages the service {service} with the state folder {}; stop that agent first",
                state.display()
            ),
        )),
        _ => Ok(Some(file)),
    }
}
