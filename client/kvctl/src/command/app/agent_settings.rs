//! Writes the settings of an app's agent, and has `kvagent` check them.

use std::{
    fs,
    path::{Path, PathBuf},
    process::{Child, Command, Stdio},
};

use holdfast_app::{Attachment, Definition, KeyReader};
use holdfast_os::{Start as _, guarded_fs, modes, replace_file};

use crate::{command::kv::edit::file_error, error::CommandError};

/// If the check fails, the file is as before.
pub(super) fn write_settings(
    attachment: &Attachment,
    definition: &Definition,
    file: &Path,
) -> Result<(), CommandError> {
    let account = attachment.app.account.clone();
    let settings = attachment.settings(
        definition,
        &account.map_or(KeyReader::Nobody, KeyReader::User),
    )?;
    let earlier = guarded_fs::read(file).ok();
    write_file(file, settings.as_bytes(), SETTINGS_MODE)?;
    check_settings(file, None)
        .inspect_err(|_| restore_file(file, earlier.as_deref(), SETTINGS_MODE))
}

pub(super) fn write_file(file: &Path, content: &[u8], mode: u32) -> Result<(), CommandError> {
    let write = || {
        modes::create_public_parents(file)?;
        replace_file(guarded_fs::entry(file)?, content, mode)
    };
    write().map_err(|error| file_error(file, &error))
}

/// Undoes [`write_file`] after another error, which is the one to report.
pub(super) fn restore_file(file: &Path, earlier: Option<&[u8]>, mode: u32) {
    match earlier {
        Some(content) => drop(write_file(file, content, mode)),
        None => drop(fs::remove_file(file)),
    }
}

/// Runs `kvagent check`, for the sandbox of a unit if there is one.
pub(super) fn check_settings(file: &Path, unit: Option<&str>) -> Result<(), CommandError> {
    let mut command = kvagent();
    command.arg("check").arg("--config").arg(file);
    command.args(unit.into_iter().flat_map(|unit| ["--unit", unit]));
    output_of(&mut command)
        .map(drop)
        .map_err(|why| why.context("nothing was attached"))
}

/// The program beside this one, or else that in `PATH`.
pub(super) fn kvagent() -> Command {
    let name = format!("kvagent{}", std::env::consts::EXE_SUFFIX);
    let beside = std::env::current_exe().map(|own| own.with_file_name(&name));
    Command::new(
        beside
            .ok()
            .filter(|it| it.exists())
            .unwrap_or_else(|| PathBuf::from(name)),
    )
}

/// Fails with the program's own message.
pub(super) fn output_of(command: &mut Command) -> Result<String, CommandError> {
    let program = command.get_program().display().to_string();
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let output = command.start().and_then(Child::wait_with_output);
    let output = output.map_err(|error| {
        CommandError::failed(format!("could not run {program}: {error}; install it"))
    })?;
    let text = |bytes| String::from_utf8_lossy(bytes).trim().to_owned();
    if output.status.success() {
        Ok(text(&output.stdout))
    } else {
        Err(CommandError::failed(
            text(&output.stderr).trim_start_matches("error: "),
        ))
    }
}

/// The commands in them may contain credentials.
pub(super) const SETTINGS_MODE: u32 = 0o600;
