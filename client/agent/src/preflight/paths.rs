//! Whether the agent could read, write and run the paths in its settings.

use std::{
    io,
    path::{Path, PathBuf},
};

use holdfast_client::Context;

use super::Sandbox;
use crate::settings::{
    Action, HealthCheck, HealthSettings, HookSettings, PasswordSource, SetSettings, Settings,
};

pub(super) fn problems(settings: &Settings, sandbox: Option<&Sandbox>) -> Vec<String> {
    let mut problems = Vec::new();
    for (field, folder) in written(settings) {
        let problem = sandbox.and_then(|sandbox| sandbox.obstacle(&folder, true));
        let problem = problem.or_else(|| write_problem(&folder));
        problems.extend(problem.map(|why| format!("{field}: {why}")));
    }
    for (field, path) in read(settings) {
        let problem = sandbox.and_then(|sandbox| sandbox.obstacle(&path, false));
        problems.extend(problem.map(|why| format!("{field}: {why}")));
    }
    problems.extend(missing_programs(settings));
    problems
}

/// The programs of all checks, hooks and health checks, with their tables.
pub(super) fn hook_programs(settings: &Settings) -> impl Iterator<Item = (String, PathBuf)> {
    let of_sets = settings.sets.iter().flat_map(|set| {
        let check = set.check.as_ref().and_then(|check| program(&check.exec));
        let all = programs(set.hook.as_ref(), set.health.as_ref()).chain(check);
        all.map(|program| (set.table(), program))
    });
    let of_services = settings.services.iter().flat_map(|service| {
        let all = programs(service.hook.as_ref(), service.health.as_ref());
        all.map(|program| (service.table(), program))
    });
    of_sets.chain(of_services)
}

/// A program that the agent installs itself, or finds from its working folder, is not looked for.
fn missing_programs(settings: &Settings) -> Vec<String> {
    let own: Vec<_> = settings.sets.iter().flat_map(SetSettings::paths).collect();
    let is_missing = |path: &Path| {
        (path.is_absolute() || path.components().count() == 1)
            && !own.iter().any(|own| path.starts_with(own))
            && holdfast_os::find_program(path).is_none()
    };
    let missing = hook_programs(settings).filter(|(_, it)| is_missing(it));
    let describe = |(table, path): (String, PathBuf)| {
        let path = path.display();
        format!("{table}: {path} is missing or not executable; install it, or correct exec")
    };
    missing.map(describe).collect()
}

fn write_problem(folder: &Path) -> Option<String> {
    let existing = folder.ancestors().find(|path| path.exists())?;
    if !existing.is_dir() {
        return Some(format!(
            "{} is not a folder; move it away",
            existing.display()
        ));
    }
    let error = holdfast_os::check_writable(existing).err()?;
    let solution = match error.kind() {
        io::ErrorKind::ReadOnlyFilesystem => {
            "under systemd, add it to ReadWritePaths= and restart the agent"
        }
        _ => "change its permissions, or check as the agent's user",
    };
    Some(format!(
        "cannot write to {}: {error}; {solution}",
        folder.display()
    ))
}

/// The folders in which the agent creates files, with the fields that name them.
fn written(settings: &Settings) -> Vec<(String, PathBuf)> {
    let parent = |path: &Path| path.parent().unwrap_or(path).to_owned();
    let mut folders = vec![("state".to_owned(), settings.state.clone())];
    for set in &settings.sets {
        // Those of the registry are not absolute.
        for path in set.paths().into_iter().filter(|path| path.is_absolute()) {
            let folder = if set.is_in_folder() || (set.app.is_some() && path.is_dir()) {
                path
            } else {
                parent(&path)
            };
            folders.push((set.table(), folder));
        }
    }
    let socket = settings.socket.iter().map(|it| ("socket.path", &it.path));
    let tokens = settings
        .tokens()
        .map(|it| ("vault.allow.token_file", &it.token_file));
    let enrolled = settings
        .context
        .iter()
        .filter(|_| settings.enroll.is_some());
    let files = socket
        .chain(tokens)
        .chain(enrolled.map(|path| ("context", path)));
    let missing = files.filter(|(_, path)| !path.is_file());
    folders.extend(missing.map(|(field, path)| (field.to_owned(), parent(path))));
    folders
}

/// The files that the agent reads or runs. The program of a service runs outside the sandbox.
fn read(settings: &Settings) -> Vec<(String, PathBuf)> {
    let mut files = vec![("--config".to_owned(), settings.file.clone())];
    let mut add = |field: &str, paths: Vec<PathBuf>| {
        let absolute = paths.into_iter().filter(|path| path.is_absolute());
        files.extend(absolute.map(|path| (field.to_owned(), path)));
    };
    let context = settings
        .context
        .clone()
        .or_else(|| Context::discover().ok()?.file);
    match (context.filter(|path| path.exists()), &settings.enroll) {
        (None, Some(enroll)) => add("enroll.token_file", vec![enroll.token_file.clone()]),
        (context, _) => add("context", Vec::from_iter(context)),
    }
    let tokens = settings.tokens().map(|it| it.token_file.clone());
    add(
        "vault.allow.token_file",
        tokens.filter(|path| path.is_file()).collect(),
    );
    for set in &settings.sets {
        add(&set.table(), read_by_set(set));
    }
    for service in &settings.services {
        let (hook, health) = (service.hook.as_ref(), service.health.as_ref());
        add(
            &service.table(),
            programs(hook, health).chain(pid_file(hook)).collect(),
        );
    }
    for escrow in &settings.escrow {
        let programs = [&escrow.exec, &escrow.check].map(|command| program(command));
        add(&escrow.table(), programs.into_iter().flatten().collect());
    }
    files
}

fn read_by_set(set: &SetSettings) -> Vec<PathBuf> {
    let mut paths = Vec::from_iter(programs(set.hook.as_ref(), set.health.as_ref()));
    paths.extend(pid_file(set.hook.as_ref()));
    paths.extend(set.check.as_ref().and_then(|check| program(&check.exec)));
    paths.extend(set.files.iter().filter_map(|file| file.template.clone()));
    if let Some(certificate) = &set.certificate {
        paths.extend(certificate.probe.as_ref().and_then(|it| it.ca_file.clone()));
        if let Some(PasswordSource::File(path)) = &certificate.password {
            paths.push(path.clone());
        }
    }
    paths
}

fn programs(
    hook: Option<&HookSettings>,
    health: Option<&HealthSettings>,
) -> impl Iterator<Item = PathBuf> {
    let of_hook = match hook.map(HookSettings::action) {
        Some(Action::Exec(exec)) => program(exec),
        _ => None,
    };
    let of_health = match health.map(HealthSettings::check) {
        Some(Ok(HealthCheck::Exec(exec))) => program(&exec),
        _ => None,
    };
    of_hook.into_iter().chain(of_health)
}

fn pid_file(hook: Option<&HookSettings>) -> Option<PathBuf> {
    match hook?.action() {
        Action::Signal(signal) => Some(signal.pid_file.clone()),
        _ => None,
    }
}

fn program(exec: &[String]) -> Option<PathBuf> {
    exec.first().map(PathBuf::from)
}
