//! Windows has no sockets that tell which user has connected, so only claims exist here.

use std::{io, path::Path};

use tokio::net::windows::named_pipe::{NamedPipeServer, ServerOptions};

/// A name that other processes can see. It needs no disk, and ends with this value or its process.
#[derive(Debug)]
pub struct Claim {
    _pipe: NamedPipeServer,
}

impl Claim {
    /// Fails if the name is claimed already. Needs a runtime.
    pub fn new(name: &str) -> io::Result<Self> {
        let pipe = ServerOptions::new()
            .max_instances(1)
            .create(format!(r"\\.\pipe\{name}"))?;
        Ok(Self { _pipe: pipe })
    }

    /// Whether a process has claimed the name.
    pub fn exists(name: &str) -> bool {
        Self::new(name).is_err()
    }
}

/// Always fails.
pub async fn connect_to_any_user(_: &Path) -> io::Result<tokio::io::DuplexStream> {
    Err(io::ErrorKind::Unsupported.into())
}

/// Whether this system has such sockets.
pub const IS_SUPPORTED: bool = false;
