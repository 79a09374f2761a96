//! Asks systemd and gives it orders, through `systemctl`.

use std::{
    collections::HashMap,
    io,
    path::Path,
    process::{Child, Command, Output, Stdio},
};

use crate::Start as _;

/// Why `systemctl` has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum SystemctlError {
    /// The program is missing, for example.
    #[error("could not start systemctl: {0}")]
    Start(io::Error),
    /// With its error output.
    #[error("systemctl: {}", .0.trim().replace('\n', " "))]
    Failed(String),
}

/// Whether systemd runs here and has this unit. Starts no program.
pub fn manages(unit: &str) -> bool {
    Path::new("/run/systemd/system").is_dir() && is_installed(unit)
}

/// Whether the unit has a file, also if systemd does not run.
pub fn is_installed(unit: &str) -> bool {
    let mut prefixes = ["/etc", "/usr/local/lib", "/usr/lib", "/lib"].iter();
    prefixes.any(|prefix| Path::new(prefix).join("systemd/system").join(unit).exists())
}

/// Runs it, and returns its output. Blocks.
pub fn run(arguments: &[&str]) -> Result<String, SystemctlError> {
    result(command(arguments).start().and_then(Child::wait_with_output))
}

/// For a caller that runs the command itself, and passes its output to [`result`].
pub fn command(arguments: &[&str]) -> Command {
    let mut command = Command::new("systemctl");
    command.arg("--no-ask-password").args(arguments);
    // It would send its own errors there.
    command.env_remove("NOTIFY_SOCKET").stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

/// The output of a command that has succeeded.
pub fn result(output: io::Result<Output>) -> Result<String, SystemctlError> {
    let output = output.map_err(SystemctlError::Start)?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(SystemctlError::Failed(text(&output.stderr)))
    }
}

/// Parses the output of `show`. Each of several commands has a line of its own, and those are joined.
pub fn properties(shown: &str) -> HashMap<String, String> {
    let mut properties = HashMap::<String, String>::new();
    for (name, value) in shown.lines().filter_map(|line| line.split_once('=')) {
        properties
            .entry(name.to_owned())
            .or_default()
            .push_str(value);
    }
    properties
}
