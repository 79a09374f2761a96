//! The units of systemd that an app has on this machine.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_app::{AppName, Attachment, Definition};
use holdfast_client::guarded_fs;

use super::agent_settings::{SETTINGS_MODE, check_settings, output_of, restore_file, write_file};
use crate::{command::kv::edit::file_error, error::CommandError};

/// Fails unless this process can change the units, and they exist.
pub(super) fn check(name: &AppName, definition: &Definition) -> Result<(), CommandError> {
    if !holdfast_os::is_administrator() || !Path::new("/run/systemd/system").exists() {
        return Err(CommandError::usage(
            "this needs root and systemd; nothing was changed. In a container, --config FILE writes only the agent's settings",
        ));
    }
    if property(&agent_unit(name), "LoadState")? != "loaded" {
        return Err(CommandError::failed(
            "systemd has no unit kvagent@.service; nothing was changed, install the package of Holdfast",
        ));
    }
    match &definition.unit {
        Some(unit) if property(unit, "LoadState")? != "loaded" => {
            Err(CommandError::failed(format!(
                "systemd has no unit {unit} on this machine; nothing was changed, install the service first"
            )))
        }
        Some(unit) if definition.failover && property(unit, "Id")? != *unit => {
            Err(CommandError::failed(format!(
                "{unit} is another name of {}; nothing was changed, use that one",
                property(unit, "Id")?
            )))
        }
        Some(unit) => check_unit_is_free(unit, name, definition.failover),
        None => Ok(()),
    }
}

/// Only an app on Windows has one.
pub(super) fn account(_: &Definition) -> Option<String> {
    None
}

/// Where the messages of its agent are.
pub(super) fn log(name: &AppName) -> String {
    format!("`journalctl -u kvagent@{name}`")
}

/// Failover of one app would stop the service of another.
fn check_unit_is_free(unit: &str, name: &AppName, fails_over: bool) -> Result<(), CommandError> {
    let files = fs::read_dir(drop_in(unit, name).with_file_name(""));
    let mut apps = files.into_iter().flatten().flatten().filter_map(|file| {
        let file = file.file_name().into_string().ok()?;
        let app = file.strip_prefix("holdfast-app-")?.strip_suffix(".conf")?;
        app.parse::<AppName>().ok()
    });
    match apps.find(|other| other != name && (fails_over || is_bound(unit, other))) {
        Some(other) => Err(CommandError::failed(format!(
            "{unit} belongs to the app {other} on this machine; nothing was changed, add the paths to that app with --replace"
        ))),
        None => Ok(()),
    }
}

/// Writes the settings and the drop-ins, and starts the agent. If the check fails, all is as before.
pub(super) fn attach(
    attachment: &Attachment,
    definition: &Definition,
    file: &Path,
) -> Result<(), CommandError> {
    let (name, unit) = (&attachment.app.name, definition.unit.as_deref());
    let user = unit.map(|unit| property(unit, "User")).transpose()?;
    // A dynamic user does not exist while its service is stopped.
    let user = user.filter(|user| holdfast_os::Owner::resolve(Some(user), None).is_ok());
    let mut files = vec![
        (
            file.to_owned(),
            attachment.settings(definition, user.as_deref())?,
            SETTINGS_MODE,
        ),
        (
            drop_in(&agent_unit(name), name),
            sandbox(definition)?,
            DROP_IN_MODE,
        ),
    ];
    let order = format!("[Unit]\nWants={0}\nAfter={0}\n", agent_unit(name));
    let binding = if definition.failover {
        FAILOVER.to_owned()
    } else {
        order
    };
    files.extend(unit.map(|unit| (drop_in(unit, name), binding, DROP_IN_MODE)));
    let was_running = unit.filter(|unit| is_running(unit));
    let was_bound = unit.is_some_and(|unit| is_bound(unit, name));
    let earlier: Vec<_> = files
        .iter()
        .map(|(path, ..)| guarded_fs::read(path).ok())
        .collect();
    let write = || {
        files
            .iter()
            .try_for_each(|(path, text, mode)| write_file(path, text.as_bytes(), *mode))?;
        systemctl(&["daemon-reload"])?;
        check_settings(file, Some(&agent_unit(name)))
    };
    write().inspect_err(|_| {
        for ((path, _, mode), earlier) in files.iter().zip(&earlier) {
            restore_file(path, earlier.as_deref(), *mode);
        }
        drop(systemctl(&["daemon-reload"]));
        // Its binding to the guard may have stopped it.
        drop(was_running.map(|unit| systemctl(&["start", unit])));
    })?;
    for other in units_of(name)
        .iter()
        .filter(|other| Some(other.as_str()) != unit)
    {
        remove_drop_in(other, name)?;
    }
    if let Some(unit) = unit.filter(|_| definition.failover) {
        systemctl(&["disable", unit])?;
        if !was_bound {
            systemctl(&["stop", unit])?;
        }
    }
    systemctl(&["enable", &agent_unit(name)])?;
    systemctl(&["restart", &agent_unit(name)]).map(drop)
}

/// A service without failover runs on all its nodes.
pub(super) fn start_service(definition: &Definition) -> Result<(), CommandError> {
    match definition.unit.as_ref().filter(|_| !definition.failover) {
        Some(unit) => systemctl(&["enable", "--now", unit]).map(drop),
        None => Ok(()),
    }
}

/// Stops the agent and removes the drop-ins. With `keeps_service`, a service that had failover runs here from now on.
/// Returns the units that had failover.
pub(super) fn detach(name: &AppName, keeps_service: bool) -> Result<Vec<String>, CommandError> {
    let units = units_of(name);
    let bound: Vec<_> = units.iter().filter(|unit| is_bound(unit, name)).collect();
    systemctl(&["disable", "--now", &agent_unit(name)])?;
    for unit in &bound {
        // While the guard runs, it would end the service with its lease.
        let guard = format!("kvagent-guard@{unit}");
        systemctl(&["stop", unit, &guard])?;
    }
    for unit in units.iter().chain([&agent_unit(name)]) {
        remove_drop_in(unit, name)?;
    }
    for unit in bound.iter().filter(|_| keeps_service) {
        systemctl(&["enable", "--now", unit])?;
    }
    Ok(bound.into_iter().cloned().collect())
}

/// Lets the agent write the folders that contain the paths of the app, because a path itself may be replaced or lost.
fn sandbox(definition: &Definition) -> Result<String, CommandError> {
    // Folders keep their set-group-id bit.
    let mut text = "[Service]\nRestrictSUIDSGID=no\nCapabilityBoundingSet=CAP_FSETID\n".to_owned();
    for path in definition.paths.iter().map(Path::new) {
        let parent = path.parent().filter(|it| *it != Path::new("/"));
        let folder = parent.unwrap_or(path);
        // systemd makes only existing paths writable.
        guarded_fs::create_dir_all(folder, 0o755).map_err(|error| file_error(folder, &error))?;
        let quoted = folder
            .to_string_lossy()
            .replace('\\', r"\\")
            .replace('"', r#"\""#)
            .replace('%', "%%");
        text += &format!("ReadWritePaths=\"-{quoted}\"\n");
        if ["/home", "/root"]
            .iter()
            .any(|home| folder.starts_with(home))
        {
            text += "ProtectHome=read-only\n";
        }
    }
    if definition.check.is_some() || definition.reload.is_some() || definition.health.is_some() {
        text += COMMANDS;
    }
    Ok(text)
}

/// The units of services that have a drop-in of this app.
fn units_of(name: &AppName) -> Vec<String> {
    let folders = fs::read_dir(UNITS).into_iter().flatten().flatten();
    let units = folders
        .filter_map(|folder| Some(folder.file_name().to_str()?.strip_suffix(".d")?.to_owned()));
    units
        .filter(|unit| *unit != agent_unit(name) && drop_in(unit, name).exists())
        .collect()
}

fn remove_drop_in(unit: &str, name: &AppName) -> Result<(), CommandError> {
    let file = drop_in(unit, name);
    if file.exists() {
        fs::remove_file(&file).map_err(|error| file_error(&file, &error))?;
        // Other drop-ins keep it.
        drop(fs::remove_dir(file.with_file_name("")));
    }
    systemctl(&["daemon-reload"]).map(drop)
}

fn is_bound(unit: &str, name: &AppName) -> bool {
    fs::read_to_string(drop_in(unit, name)).is_ok_and(|text| text.contains("BindsTo="))
}

fn is_running(unit: &str) -> bool {
    property(unit, "ActiveState").is_ok_and(|state| state == "active")
}

fn agent_unit(name: &AppName) -> String {
    format!("kvagent@{name}.service")
}

fn drop_in(unit: &str, name: &AppName) -> PathBuf {
    format!("{UNITS}/{unit}.d/holdfast-app-{name}.conf").into()
}

fn property(unit: &str, name: &str) -> Result<String, CommandError> {
    systemctl(&["show", "--value", "--property", name, unit])
}

fn systemctl(arguments: &[&str]) -> Result<String, CommandError> {
    output_of(Command::new("systemctl").args(arguments))
}

const DROP_IN_MODE: u32 = 0o644;
const UNITS: &str = "/etc/systemd/system";
/// As in `failover.conf` of the package.
const FAILOVER: &str = "[Unit]
BindsTo=kvagent-guard@%N.service
After=kvagent-guard@%N.service

[Service]
EnvironmentFile=/run/kvagent/guards/%N.env
";
/// Checks such as `nginx -t` open the logs and the files of the service, change their user, or compile code while they run.
const COMMANDS: &str = "ReadWritePaths=/var /run
CapabilityBoundingSet=CAP_SETUID CAP_SETGID
MemoryDenyWriteExecute=no
";
