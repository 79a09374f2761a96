//! What a command line needs to exchange private data with its user: through standard streams, an editor or a browser.

use std::{
    fs::{File, Permissions},
    io,
    os::{fd::AsFd as _, unix::fs::PermissionsExt as _},
};

use tokio::process::Command;

/// Standard input without the buffer of the standard library, which is never wiped.
pub fn unbuffered_stdin() -> io::Result<File> {
    Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
}

/// Standard output without the buffer of the standard library, which is never wiped.
pub fn unbuffered_stdout() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}

/// Keeps the terminal's signals, such as that of Ctrl-C, from reaching the program.
pub fn detach(command: &mut Command) {
    command.process_group(0);
}

/// The permissions of a folder that only its owner can open.
pub fn private_folder_permissions() -> Permissions {
    Permissions::from_mode(0o700)
}
