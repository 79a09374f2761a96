//! What a command line needs to exchange private data with its user: through standard streams, an editor or a browser.

use std::{
    fs::{File, Permissions},
    io,
    os::{fd::AsFd as _, unix::fs::PermissionsExt as _},
};

use rustix::termios::{
    LocalModes, OptionalActions, SpecialCodeIndex, Termios, tcgetattr, tcsetattr,
};
use tokio::process::Command;

/// Keeps echo and line editing of the terminal off until it is dropped. Ctrl-C arrives as a key, so that the process
/// cannot be interrupted before the terminal is restored.
pub struct HiddenInput {
    before: Termios,
}

impl HiddenInput {
    /// Fails if standard input is not a terminal.
    pub fn start() -> io::Result<Self> {
        let before = tcgetattr(io::stdin())?;
        let mut hidden = before.clone();
        hidden
            .local_modes
            .remove(LocalModes::ECHO | LocalModes::ICANON | LocalModes::ISIG);
        hidden.special_codes[SpecialCodeIndex::VMIN] = 1;
        hidden.special_codes[SpecialCodeIndex::VTIME] = 0;
        tcsetattr(io::stdin(), OptionalActions::Drain, &hidden)?;
        Ok(Self { before })
    }
}

impl Drop for HiddenInput {
    fn drop(&mut self) {
        // Fails only if the terminal is gone.
        let _ = tcsetattr(io::stdin(), OptionalActions::Drain, &self.before);
    }
}

/// One read from standard input, without a buffer.
pub fn read_stdin(into: &mut [u8]) -> io::Result<usize> {
    Ok(rustix::io::read(io::stdin(), into)?)
}

/// Standard input without the buffer of the standard library, which is never wiped.
pub fn unbuffered_stdin() -> io::Result<File> {
    Ok(io::stdin().as_fd().try_clone_to_owned()?.into())
}

/// Standard output without the buffer of the standard library, which is never wiped.
pub fn unbuffered_stdout() -> io::Result<File> {
    Ok(io::stdout().as_fd().try_clone_to_owned()?.into())
}

/// Whether a person has typed this command, and no script runs it.
pub fn is_typed() -> bool {
    // An interactive shell gives each command a process group of its own, and the shell of a script does not.
    let pid = std::process::id().cast_signed();
    super::Stat::of(pid).is_some_and(|own| own.group == pid)
}

/// Keeps the terminal's signals, such as that of Ctrl-C, from reaching the program.
pub fn detach(command: &mut Command) {
    command.process_group(0);
}

/// The permissions of a temporary folder that only its owner can open.
pub fn private_folder_permissions() -> Option<Permissions> {
    Some(Permissions::from_mode(0o700))
}

/// Opens a file in the user's browser.
pub const BROWSER: &str = "xdg-open";
/// For users who have named none.
pub const EDITOR: &str = "vi";
