//! Finds everything on this machine that would keep settings from working, for `kvagent check` and before a reload.
//!
//! It needs no server, writes nothing, and does not disturb an agent that runs.

mod addresses;
mod paths;
mod sandbox;
mod writers;

use std::{collections::BTreeSet, path::Path};

use holdfast_client::{ClientOptions, certificates::keystore};
use holdfast_os::{Owner, guarded_fs};

pub(crate) use self::{addresses::claim_addresses, sandbox::Sandbox};
use crate::{
    error::{CommandError, Exit, chain},
    install::{self, InstallError},
    render,
    settings::{PasswordSource, SetSettings, Settings, SocketSettings},
};

/// Returns the settings, or all their problems. `sandbox` is that of the agent, unless this process is in it.
pub(crate) async fn load(file: &Path, sandbox: Option<&Sandbox>) -> Result<Settings, CommandError> {
    let (settings, invalid) = Settings::load_valid_part(file)?;
    let mut problems: Vec<String> = invalid.iter().map(|error| chain(error)).collect();
    problems.extend(
        check_identity(&settings)
            .err()
            .map(|error| error.to_string()),
    );
    problems.extend(writers::problems(&settings));
    // The package does not restart an agent whose check ends with `Usage`.
    let exit = if problems.is_empty() {
        Exit::Failed
    } else {
        Exit::Usage
    };
    problems.extend(check_parts(&settings).await);
    #[cfg(windows)]
    problems.extend(
        settings
            .sets
            .iter()
            .filter_map(crate::reconcile::unit::check),
    );
    problems.extend(addresses::problems(&settings).await);
    problems.extend(paths::problems(&settings, sandbox));
    let mut seen = BTreeSet::new();
    problems.retain(|problem| seen.insert(problem.clone()));
    if problems.is_empty() {
        Ok(settings)
    } else {
        Err(CommandError::new(exit, problems.join("\n")))
    }
}

/// The token, or else the context with its certificate and key.
fn check_identity(settings: &Settings) -> Result<(), CommandError> {
    if crate::enroll::pending(settings)?.is_none() {
        crate::agent::connect(
            settings.context.as_deref(),
            None,
            true,
            ClientOptions::default(),
        )?;
    }
    Ok(())
}

async fn check_parts(settings: &Settings) -> Vec<String> {
    let mut problems: Vec<String> = settings.sets.iter().flat_map(check_set).collect();
    problems.extend(settings.socket.iter().flat_map(check_socket));
    problems.extend(
        settings
            .escrow
            .iter()
            .filter_map(crate::escrow::check_program),
    );
    for (index, allow) in settings.tokens().enumerate() {
        let owner = Owner::resolve(allow.owner.as_deref(), None);
        problems.extend(owner.err().map(|why| format!("vault.allow[{index}] {why}")));
    }
    for service in &settings.services {
        let found = crate::service::check(service, &settings.state).await;
        problems.extend(
            found
                .iter()
                .map(|why| format!("{}: {why}", service.table())),
        );
    }
    problems
}

fn check_password_file(path: &Path) -> Result<(), String> {
    let password = render::password_in(path).map_err(|problem| problem.to_string())?;
    keystore::check_password(&password).map_err(|error| error.to_string())
}

/// Mistakes in templates, missing files, and users and groups that do not exist.
fn check_set(set: &SetSettings) -> Vec<String> {
    let mut problems = Vec::new();
    // Other errors are those of the sandbox, the rights or the owner, which have better messages.
    if let Err(error @ InstallError::Unusable { .. }) = install::check_folder(set) {
        problems.push(format!("{}: {error}", set.table()));
    }
    let certificate = set.certificate.as_ref();
    if let Some(PasswordSource::File(path)) =
        certificate.and_then(|certificate| certificate.password.as_ref())
        && let Err(problem) = check_password_file(path)
    {
        problems.push(format!("{}.password_file: {problem}", set.table()));
    }
    for file in &set.files {
        let path = file.path.display();
        if let Some(template) = &file.template
            && guarded_fs::check_trusted(template).is_ok()
            && let Err(error) = render::check(template)
        {
            problems.push(format!("{}.file[{path}]: {}", set.table(), chain(&error)));
        }
        let user = file.owner.as_deref().or(set.owner.as_deref());
        let group = file.group.as_deref().or(set.group.as_deref());
        if let Err(why) = Owner::resolve(user, group) {
            problems.push(format!("{}.file[{path}] {why}", set.table()));
        }
    }
    problems
}

/// Users and groups that do not exist.
fn check_socket(socket: &SocketSettings) -> Vec<String> {
    let mut problems = Vec::new();
    for (index, allow) in socket.allow.iter().enumerate() {
        if let Err(why) = Owner::resolve(allow.user.as_deref(), allow.group.as_deref()) {
            problems.push(format!("socket.allow[{index}] {why}"));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    #![allow(clippy::unwrap_used, reason = "tests may panic")]

    use super::*;

    #[test]
    fn entries_for_unknown_users_and_groups_are_reported_by_index() {
        let socket: SocketSettings = toml::from_str(
            "allow = [{ user = \"root\" }, { user = \"no-such-user\" }, { group = \"no-such-group\" }]",
        )
        .unwrap();
        let problems = check_socket(&socket);
        assert_eq!(problems.len(), 2, "{problems:?}");
        assert!(problems[0].starts_with("socket.allow[1]") && problems[0].contains("user"));
        assert!(problems[1].starts_with("socket.allow[2]") && problems[1].contains("group"));
    }
}
