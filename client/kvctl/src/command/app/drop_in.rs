//! The files that tie the units of an app to its agent, its guard and its private key.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_app::{AppName, Definition, is_socket};
use holdfast_os::guarded_fs;

use super::systemd::{Unit, systemctl, waits_for};
use crate::{command::kv::edit::file_error, error::CommandError};

/// The text of the app's drop-in for each unit.
pub(super) fn texts(
    name: &AppName,
    definition: &Definition,
) -> Result<Vec<(String, String)>, CommandError> {
    let mut texts = vec![(agent_unit(name), sandbox(definition)?)];
    let main = definition.unit.as_deref().filter(|_| definition.failover);
    let mut is_early = false;
    for unit in definition.units().filter(|_| main.is_some()) {
        // The binding removes the default order of a socket, but not one that its unit names.
        let keeps_order = !is_socket(unit) || Unit::show(unit)?.get("DefaultDependencies") == "no";
        is_early |= keeps_order && waits_for(&agent_unit(name), unit)?;
    }
    for unit in definition.units() {
        let text = match main {
            Some(main) => binding(unit, main, is_early),
            // It would have to start both before and after the early units of a boot.
            None if is_socket(unit) => continue,
            // Such a unit starts with the files of the last run.
            None if waits_for(&agent_unit(name), unit)? => {
                format!("[Unit]\nWants={}\n", agent_unit(name))
            }
            None => format!("[Unit]\nWants={0}\nAfter={0}\n", agent_unit(name)),
        };
        texts.push((unit.to_owned(), text));
    }
    if let Some(main) = main.filter(|_| !definition.more_units.is_empty()) {
        // The guard's own unit does this for the main unit.
        let kill = |unit| {
            format!(
                "ExecStopPost=-/bin/sh -c 'exec systemctl kill --signal=KILL -- {unit} 2>/dev/null'\n"
            )
        };
        let kills = String::from_iter(definition.more_units.iter().map(kill));
        texts.push((format!("{GUARD}{main}"), format!("[Service]\n{kills}")));
    }
    Ok(texts)
}

/// As in `failover.conf` of the package. An early unit cannot wait for its guard, so it fails to start unless that runs.
fn binding(unit: &str, main: &str, is_early: bool) -> String {
    let mut text = format!("[Unit]\nBindsTo={GUARD}{main}\n");
    if !is_early {
        text += &format!("After={GUARD}{main}\n");
    }
    if is_socket(unit) {
        // By default, a socket starts before all services, and so before its guard.
        text += "DefaultDependencies=no\nConflicts=shutdown.target\nBefore=shutdown.target\n\n[Socket]\n";
    } else {
        let stem = main.trim_end_matches(".service");
        text += &format!("\n[Service]\nEnvironmentFile=-/run/kvagent/guards/{stem}.env\n");
    }
    if is_early {
        text += &format!("ExecStartPre=+/bin/systemctl is-active --quiet {GUARD}{main}\n");
    }
    text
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

/// The units that have a drop-in of this app.
pub(super) fn units_of(name: &AppName) -> Vec<String> {
    let folders = fs::read_dir(UNITS).into_iter().flatten().flatten();
    let units = folders
        .filter_map(|folder| Some(folder.file_name().to_str()?.strip_suffix(".d")?.to_owned()));
    units.filter(|unit| path(unit, name).exists()).collect()
}

/// The apps that have a drop-in for this unit.
pub(super) fn apps_of(unit: &str) -> Vec<AppName> {
    let files = fs::read_dir(format!("{UNITS}/{unit}.d"));
    let apps = files.into_iter().flatten().flatten().filter_map(|file| {
        let file = file.file_name().into_string().ok()?;
        let app = file.strip_prefix("holdfast-app-")?.strip_suffix(".conf")?;
        app.parse().ok()
    });
    apps.collect()
}

pub(super) fn remove(unit: &str, name: &AppName) -> Result<(), CommandError> {
    let file = path(unit, name);
    fs::remove_file(&file).map_err(|error| file_error(&file, &error))?;
    // Other drop-ins keep it.
    drop(fs::remove_dir(file.with_file_name("")));
    systemctl(&["daemon-reload"]).map(drop)
}

pub(super) fn is_bound(unit: &str, name: &AppName) -> bool {
    fs::read_to_string(path(unit, name)).is_ok_and(|text| text.contains("BindsTo="))
}

pub(super) fn agent_unit(name: &AppName) -> String {
    format!("kvagent@{name}.service")
}

pub(super) fn path(unit: &str, name: &AppName) -> PathBuf {
    format!("{UNITS}/{unit}.d/holdfast-app-{name}.conf").into()
}

/// The drop-in that puts a dynamic user into the group of the private key. Like the key, it stays when the app is detached.
pub(super) fn of_key(unit: &str, name: &AppName, group: &str) -> (PathBuf, String) {
    (
        format!("{UNITS}/{unit}.d/holdfast-key-{name}.conf").into(),
        format!("[Service]\nSupplementaryGroups={group}\n"),
    )
}

/// With the main unit after it, the unit of its guard.
pub(super) const GUARD: &str = "kvagent-guard@";
pub(super) const MODE: u32 = 0o644;
pub(super) const UNITS: &str = "/etc/systemd/system";
/// Checks such as `nginx -t` open the logs and the files of the service, change their user, or compile code while they run.
const COMMANDS: &str = "ReadWritePaths=/var /run
CapabilityBoundingSet=CAP_SETUID CAP_SETGID
MemoryDenyWriteExecute=no
";
