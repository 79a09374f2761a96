//! The units of systemd that an app has on this machine.

use std::{
    os::unix::fs::symlink,
    path::{Path, PathBuf},
    process::Command,
};

use holdfast_app::{AppName, Attachment, Definition, KeyReader, Launch, is_socket};
use holdfast_os::guarded_fs;

pub(super) use super::inspection::{inspect, resolve_aliases};
use super::{
    agent_settings::{SETTINGS_MODE, check_settings, output_of, restore_file, write_file},
    confinement::Confinement,
    drop_in::{self, GUARD, agent_unit, is_bound},
    known_units::KnownUnit,
    systemd::{self, Unit, systemctl},
};
use crate::{command::kv::edit::file_error, error::CommandError};

/// A file with its content and its mode.
type File = (PathBuf, String, u32);

/// Fails unless this process can change the units, and they exist.
pub(super) fn check(name: &AppName, definition: &Definition) -> Result<(), CommandError> {
    if !holdfast_os::is_administrator() || !systemd::is_running() {
        return Err(CommandError::usage(
            "this needs root and systemd; nothing was changed. In a container, --config FILE writes only the agent's settings",
        ));
    }
    if !Unit::show(&agent_unit(name))?.is_loaded() {
        return Err(CommandError::failed(
            "systemd has no unit kvagent@.service; nothing was changed, install the package of Holdfast",
        ));
    }
    for unit in definition.units() {
        if !Unit::show(unit)?.is_loaded() {
            return Err(CommandError::failed(format!(
                "systemd has no unit {unit} on this machine; nothing was changed, install the service first"
            )));
        }
        check_unit_is_free(unit, name, definition.failover)?;
    }
    if let Some(user) = &definition.user
        && holdfast_os::Owner::resolve(Some(user), None).is_err()
    {
        return Err(CommandError::failed(format!(
            "this machine has no user {user}, who is to read the private key; nothing was changed, create that user or correct --key-user"
        )));
    }
    Ok(())
}

/// What root must still allow on this machine, so that the service can read its certificate.
pub(super) fn missing_permissions(attachment: &Attachment, definition: &Definition) -> Vec<String> {
    let services = definition
        .units()
        .filter(|it| definition.has_certificate() && !is_socket(it));
    let confinements = services.filter_map(|it| Confinement::of(&Unit::show(it).ok()?));
    confinements
        .filter_map(|it| it.advice(&attachment.certificate_folder()))
        .collect()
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
    let mut apps = drop_in::apps_of(unit).into_iter().filter(is_attached);
    match apps.find(|other| other != name && (fails_over || is_bound(unit, other))) {
        Some(other) => Err(CommandError::failed(format!(
            "{unit} belongs to the app {other} on this machine; nothing was changed, use `kvctl app set {other} --add-path PATH`"
        ))),
        None => Ok(()),
    }
}

/// A detached app may have left a drop-in, which keeps its unit stopped.
fn is_attached(name: &AppName) -> bool {
    Attachment::file(name, Path::new("/")).exists()
}

fn remove_drop_ins_of_detached_apps(unit: &str) -> Result<(), CommandError> {
    for app in drop_in::apps_of(unit).iter().filter(|it| !is_attached(it)) {
        drop_in::remove(unit, app)?;
    }
    Ok(())
}

/// Writes the settings and the drop-ins, and starts the agent. If the check fails, all is as before.
pub(super) fn attach(
    attachment: &Attachment,
    definition: &Definition,
    file: &Path,
) -> Result<(), CommandError> {
    let (name, agent) = (&attachment.app.name, agent_unit(&attachment.app.name));
    let reader = key_reader(name, definition)?;
    let settings = attachment.settings(definition, &reader)?;
    // A guard keeps the units and addresses with which it has started.
    let earlier = guarded_fs::read_to_string(file).ok();
    let outdated = earlier.as_deref().and_then(Launch::of);
    let outdated = outdated.filter(|it| Launch::of(&settings).as_ref() != Some(it));
    let unbound = Vec::from_iter(definition.units().filter(|it| !is_bound(it, name)));

    let texts = drop_in::texts(name, definition)?;
    let mut files = vec![(file.to_owned(), settings, SETTINGS_MODE)];
    for (unit, text) in &texts {
        files.push((drop_in::path(unit, name), text.clone(), drop_in::MODE));
    }
    let mut lacks_group = None;
    if let (KeyReader::Group(group), Some(unit)) = (&reader, &definition.unit) {
        let (path, text) = drop_in::of_key(unit, name, group);
        lacks_group = (!path.exists()).then_some(unit);
        files.push((path, text, drop_in::MODE));
    }
    write_checked(&files, definition, || check_settings(file, Some(&agent)))?;

    if let Some(launch) = outdated {
        stop_agent_and_guard(name, launch.unit)?;
    }
    definition
        .units()
        .try_for_each(remove_drop_ins_of_detached_apps)?;
    let mut dropped = drop_in::units_of(name);
    dropped.retain(|unit| texts.iter().all(|(wanted, _)| wanted != unit));
    // An app without any unit runs on all its nodes. Otherwise other units have taken the place of these.
    let is_replaced = definition.unit.is_some() || definition.failover;
    release(name, &dropped, !is_replaced)?;
    reset_owner(&attachment.certificate_folder(), &reader);
    if definition.failover {
        disable(definition.units())?;
        order("stop", unbound.iter().copied())?;
        // Some units leave processes behind. For the others, this fails.
        for unit in unbound {
            drop(systemctl(&["kill", "--signal=KILL", "--", unit]));
        }
    }
    order("try-restart", lacks_group.map(String::as_str))?;
    order("enable", [agent.as_str()])?;
    order("restart", [agent.as_str()])
}

/// A dynamic user gets the key through a group, which this creates.
fn key_reader(name: &AppName, definition: &Definition) -> Result<KeyReader, CommandError> {
    let Some(unit) = definition
        .unit
        .as_ref()
        .filter(|_| definition.has_certificate())
    else {
        return Ok(KeyReader::Nobody);
    };
    let known = KnownUnit::of(unit);
    let unit = Unit::show(unit)?;
    if unit.is_dynamic() {
        let group = format!("kvagent-{name}");
        output_of(Command::new("systemd-sysusers").args(["--inline", &format!("g {group}")]))?;
        return Ok(KeyReader::Group(group));
    }
    // A profile may deny that capability, as Unbound's does.
    let has_profile = matches!(Confinement::of(&unit), Some(Confinement::AppArmor(_)));
    let reads_all = unit.get("CapabilityBoundingSet").contains("cap_dac_") && !has_profile;
    Ok(match (unit.get("User"), definition.user.clone()) {
        ("", None) => KeyReader::Nobody,
        ("", Some(user)) if reads_all || known.refuses_shared_key => KeyReader::User(user),
        ("", Some(user)) => KeyReader::UserAfterRoot(user),
        (user, _) => KeyReader::User(user.to_owned()),
    })
}

fn write_checked(
    files: &[File],
    definition: &Definition,
    check: impl FnOnce() -> Result<(), CommandError>,
) -> Result<(), CommandError> {
    let is_running = |unit: &&str| Unit::show(unit).is_ok_and(|it| it.is_active());
    let were_running = Vec::from_iter(definition.units().filter(is_running));
    let earlier = Vec::from_iter(files.iter().map(|(path, ..)| guarded_fs::read(path).ok()));
    let write = || {
        for (path, text, mode) in files {
            write_file(path, text.as_bytes(), *mode)?;
        }
        systemctl(&["daemon-reload"])?;
        check()
    };
    write().inspect_err(|_| {
        for ((path, _, mode), earlier) in files.iter().zip(&earlier) {
            restore_file(path, earlier.as_deref(), *mode);
        }
        drop(systemctl(&["daemon-reload"]));
        // Their binding to the guard may have stopped them.
        drop(order("start", were_running));
    })
}

/// The agent ends first, so that it does not take the end of the service for a failure.
fn stop_agent_and_guard(name: &AppName, main: Option<String>) -> Result<(), CommandError> {
    let main = main.unwrap_or_else(|| format!("exec:{name}.service"));
    // A unit that starts meanwhile would otherwise cancel that.
    systemctl(&["stop", "--job-mode=replace-irreversibly", &agent_unit(name)])?;
    order("stop", [format!("{GUARD}{main}").as_str()])
}

/// A service without failover runs on all its nodes.
pub(super) fn start_service(definition: &Definition) -> Result<(), CommandError> {
    enable(
        definition
            .units()
            .filter(|_| !definition.failover)
            .collect(),
    )
}

/// Stops the agent and removes the drop-ins. With `keeps_service`, a service that had failover runs here from now on.
/// Returns the units that had failover.
pub(super) fn detach(name: &AppName, keeps_service: bool) -> Result<Vec<String>, CommandError> {
    let units = drop_in::units_of(name);
    let bound = Vec::from_iter(
        units
            .iter()
            .map(String::as_str)
            .filter(|it| is_bound(it, name)),
    );
    systemctl(&["disable", "--now", &agent_unit(name)])?;
    for unit in bound.iter().filter(|it| !is_socket(it)) {
        // While the guard runs, it would end the service with its lease.
        systemctl(&["stop", unit, &format!("{GUARD}{unit}")])?;
    }
    release(name, &units, keeps_service)?;
    Ok(bound.into_iter().map(str::to_owned).collect())
}

/// Removes the app's drop-ins. The units that had failover either run here from now on, or stay stopped.
fn release(name: &AppName, units: &[String], runs_here: bool) -> Result<(), CommandError> {
    let bound = Vec::from_iter(
        units
            .iter()
            .map(String::as_str)
            .filter(|it| is_bound(it, name)),
    );
    for unit in units {
        let must_stay_stopped = !runs_here && bound.contains(&unit.as_str());
        // Its wrapper or its generator would start it at the next boot.
        let is_started_by_others = || is_wrapped(unit) || !can_be_enabled(&unit.as_str());
        if !(must_stay_stopped && is_started_by_others()) {
            drop_in::remove(unit, name)?;
        }
    }
    enable(if runs_here { bound } else { Vec::new() })
}

fn can_be_enabled(unit: &&str) -> bool {
    Unit::show(unit).map_or(true, |it| it.can_be_enabled())
}

fn is_wrapped(unit: &str) -> bool {
    !is_socket(unit) && Unit::show(unit).is_ok_and(|it| !it.get("PartOf").is_empty())
}

/// For a unit that stays stopped: how to run it here.
pub(super) fn how_to_start(unit: &str, name: &AppName) -> String {
    if is_bound(unit, name) {
        format!(
            "delete {}, and run `systemctl daemon-reload && systemctl start {unit}`",
            drop_in::path(unit, name).display()
        )
    } else {
        format!("run `systemctl enable --now {unit}`")
    }
}

/// The agent refuses a folder that belongs to an earlier reader of the key.
fn reset_owner(folder: &Path, reader: &KeyReader) {
    let user = match reader {
        KeyReader::User(user) | KeyReader::UserAfterRoot(user) => user.as_str(),
        KeyReader::Nobody | KeyReader::Group(_) => "0",
    };
    if let Ok(owner) = holdfast_os::Owner::resolve(Some(user), None) {
        // If the folder exists and this fails, the agent reports it.
        drop(std::os::unix::fs::lchown(folder, Some(owner.uid), None));
    }
}

/// Keeps units from starting at a boot. `systemctl disable` also removes their aliases and links, so this restores those.
fn disable<'a>(units: impl Iterator<Item = &'a str>) -> Result<(), CommandError> {
    let entries = Path::new(drop_in::UNITS).read_dir()?.flatten();
    let mut links =
        Vec::from_iter(entries.filter_map(|it| Some((it.path(), it.path().read_link().ok()?))));
    let disabled = order("disable", units.filter(can_be_enabled));
    links.retain(|(link, _)| !link.is_symlink());
    for (link, target) in &links {
        symlink(target, link).map_err(|error| file_error(link, &error))?;
    }
    if !links.is_empty() {
        systemctl(&["daemon-reload"])?;
    }
    disabled
}

/// Also starts them. systemd refuses to start a socket while its service runs.
fn enable(units: Vec<&str>) -> Result<(), CommandError> {
    order("enable", units.iter().copied().filter(can_be_enabled))?;
    let (sockets, services): (Vec<_>, Vec<_>) = units.into_iter().partition(|it| is_socket(it));
    if order("start", sockets.iter().copied()).is_err() {
        order("stop", services.iter().copied())?;
        order("start", sockets)?;
    }
    order("start", services)
}

/// Does nothing without units.
fn order<'a>(verb: &'a str, units: impl IntoIterator<Item = &'a str>) -> Result<(), CommandError> {
    let arguments = Vec::from_iter([verb].into_iter().chain(units));
    match arguments.len() {
        1 => Ok(()),
        _ => systemctl(&arguments).map(drop),
    }
}
