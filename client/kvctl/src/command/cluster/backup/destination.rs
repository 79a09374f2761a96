//! Where `--out` puts the copy of a backup: into a new file, or into a pipe.

use std::{
    fs::{self, File},
    io::{self, IsTerminal as _, Write},
    path::Path,
};

use holdfast_client::{BackupFile, Client};
use holdfast_os::guarded_fs;

use crate::{error::CommandError, plaintext::create_private, session::Session};

#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Destination<'a> {
    NewFile(&'a Path),
    Pipe(&'a Path),
    /// The command then prints nothing else there.
    StandardOutput,
}

impl<'a> Destination<'a> {
    pub(super) fn of(out: &'a Path, session: &Session) -> Result<Self, CommandError> {
        if out != "-" && out != "/dev/stdout" {
            return Ok(if is_pipe(out) {
                Self::Pipe(out)
            } else {
                Self::NewFile(out)
            });
        }
        if session.is_json() || io::stdout().is_terminal() {
            return Err(CommandError::usage(
                "a backup is binary, so it suits neither a terminal nor JSON output; nothing was done, use a pipe or --out FILE",
            ));
        }
        Ok(Self::StandardOutput)
    }

    /// Deletes a new file if the download fails.
    pub(super) async fn save(
        self,
        client: &Client,
        backup: &BackupFile,
    ) -> Result<(), CommandError> {
        let unopened = |path: &Path, error| {
            CommandError::failed(format!("could not create {}: {error}", path.display()))
        };
        match self {
            Self::StandardOutput => download(client, backup, io::stdout()).await,
            Self::Pipe(path) => {
                let pipe = guarded_fs::open_to_write(path, File::options().write(true));
                download(client, backup, pipe.map_err(|error| unopened(path, error))?).await
            }
            Self::NewFile(path) => {
                let file = create_private(path).map_err(|error| unopened(path, error))?;
                let downloaded = download(client, backup, &file).await;
                downloaded
                    .and_then(|()| file.sync_all().map_err(unwritten))
                    .map_err(|error| {
                        // If this fails too: every reader rejects an incomplete backup.
                        let _ = guarded_fs::entry(path).and_then(fs::remove_file);
                        error.context(format_args!(
                            "the incomplete file {} was deleted",
                            path.display()
                        ))
                    })
            }
        }
    }
}

async fn download(
    client: &Client,
    backup: &BackupFile,
    mut out: impl Write,
) -> Result<(), CommandError> {
    let mut fetched = client.backups().fetch(backup.member, &backup.name).await?;
    let mut bytes = 0;
    while let Some(part) = fetched.next().await? {
        bytes += part.len() as u64;
        out.write_all(&part).map_err(unwritten)?;
    }
    if bytes != backup.bytes {
        return Err(CommandError::failed(format!(
            "received {bytes} of {} bytes; try again",
            backup.bytes
        )));
    }
    out.flush().map_err(unwritten)
}

/// Unlike with other output, a closed pipe is a failure.
fn unwritten(error: io::Error) -> CommandError {
    CommandError::failed(format!("could not write the copy: {error}"))
}

#[cfg(unix)]
fn is_pipe(path: &Path) -> bool {
    use std::os::unix::fs::FileTypeExt as _;
    path.metadata().is_ok_and(|it| it.file_type().is_fifo())
}

#[cfg(windows)]
fn is_pipe(_: &Path) -> bool {
    false
}
