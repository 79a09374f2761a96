//! `kvagent check`: validates everything that does not require a server and, on request, what the cluster contains.

use std::{collections::BTreeSet, process::ExitCode, sync::Arc};

use holdfast_client::{Capability, Client, KeyRange, guarded_fs};

use crate::{
    agent::Agent,
    arguments::Check,
    error::{CommandError, Exit, chain},
    install::{Owner, Record},
    render,
    settings::{PasswordSource, SetSettings, Settings, SocketSettings},
    values::MirrorPool,
};

pub(crate) async fn run(check: &Check) -> Result<ExitCode, CommandError> {
    let settings = Settings::load(&check.config)?;
    crate::enroll::pending(&settings)?;
    let mut problems: Vec<String> = settings.sets.iter().flat_map(check_set).collect();
    problems.extend(settings.socket.iter().flat_map(check_socket));
    problems.extend(
        settings
            .escrow
            .iter()
            .filter_map(crate::escrow::check_program),
    );
    for (index, allow) in settings
        .vault
        .iter()
        .flat_map(|vault| &vault.allow)
        .enumerate()
    {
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
    if check.online && problems.is_empty() {
        crate::enroll::require_done(&settings)?;
        let mut settings = Settings::load(&check.config)?;
        let sets = std::mem::take(&mut settings.sets);
        let mut agent = Agent::new(&settings, true)?;
        agent.supervisor.mirrors = Arc::new(MirrorPool::in_memory(agent.client.clone()));
        warn_of_unreadable_prefixes(&settings, &agent.client).await;
        warn_of_unusable_keys(&settings, &agent.client).await;
        for set in sets.into_iter().map(Arc::new) {
            let built = super::render::build(&agent, &set, &Record::default()).await?;
            super::render::print_warnings(&set, &built);
            let table = set.table();
            problems.extend(built.held_back.iter().map(|why| format!("{table}: {why}")));
        }
    }
    if !problems.is_empty() {
        return Err(CommandError::new(Exit::Failed, problems.join("\n")));
    }
    let is_certificate = |set: &&SetSettings| set.certificate.is_some();
    let certificates = settings.sets.iter().filter(is_certificate).count();
    let services = match settings.services.len() {
        0 => String::new(),
        services => format!(", {services} service(s)"),
    };
    anstream::println!(
        "{} is valid: {} set(s) of files, {certificates} certificate(s){services}",
        check.config.display(),
        settings.sets.len() - certificates
    );
    Ok(ExitCode::SUCCESS)
}

/// The agent keeps a copy only of a prefix that it may read as a whole, which nobody notices while servers answer.
async fn warn_of_unreadable_prefixes(settings: &Settings, client: &Client) {
    let users = settings
        .socket
        .iter()
        .flat_map(|socket| &socket.allow)
        .flat_map(|allow| allow.prefixes.clone());
    let tokens = settings
        .vault
        .iter()
        .flat_map(|vault| &vault.allow)
        .flat_map(|allow| allow.access().prefixes);
    for prefix in users.chain(tokens).collect::<BTreeSet<_>>() {
        let range = Some(KeyRange::prefix(prefix.clone()));
        if client
            .access()
            .can("", Capability::Read, range)
            .await
            .is_ok_and(|decision| !decision.allowed)
        {
            anstream::eprintln!(
                "warning: the agent may not read all of {prefix:?}, so it serves none of it without servers; narrow the prefix, or give its role read:{prefix}"
            );
        }
    }
}

/// Named keys that are missing or denied.
async fn warn_of_unusable_keys(settings: &Settings, client: &Client) {
    let tokens = settings.vault.iter().flat_map(|vault| &vault.allow);
    for name in tokens
        .flat_map(|allow| &allow.transit)
        .collect::<BTreeSet<_>>()
    {
        let encrypting = async {
            let loader = client.transit().key(name.clone(), "kvagent check");
            loader
                .without_reports()
                .open()
                .await?
                .encrypt(b"", b"")
                .await
        };
        if let Err(error) = encrypting.await {
            anstream::eprintln!(
                "warning: the agent cannot encrypt with {name}: {}",
                chain(&error)
            );
        }
    }
}

/// Templates that do not parse, missing files, and users and groups that do not exist.
fn check_set(set: &SetSettings) -> Vec<String> {
    let mut problems = Vec::new();
    let certificate = set.certificate.as_ref();
    if let Some(PasswordSource::File(path)) =
        certificate.and_then(|certificate| certificate.password.as_ref())
        && let Err(error) = guarded_fs::open(path)
    {
        let (table, path) = (set.table(), path.display());
        problems.push(format!(
            "{table}.password_file: cannot read {path}: {error}; create it, readable for the agent"
        ));
    }
    for file in &set.files {
        let path = file.path.display();
        if let Some(template) = &file.template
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
