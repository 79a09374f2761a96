//! A name that only one process of this machine holds at a time.

use std::io;

use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};

/// Holds a name until it is dropped or the process ends. It is a named pipe, so all users share the names, and nothing stays
/// behind.
#[derive(Debug)]
pub struct NameLock {
    _pipe: NamedPipeServer,
}

impl NameLock {
    /// Returns `None` if another lock has the name, which consists of at most 100 letters, digits and hyphens.
    pub fn acquire(name: &str) -> io::Result<Option<Self>> {
        let created = ServerOptions::new()
            .first_pipe_instance(true)
            .create(format!(r"\\.\pipe\{name}"));
        match created {
            Ok(pipe) => Ok(Some(Self { _pipe: pipe })),
            Err(error) if error.kind() == io::ErrorKind::PermissionDenied => Ok(None),
            Err(error) => Err(error),
        }
    }
}
