//! `kvagent check`: validates everything that does not require a server and, on request, what the cluster contains.

use std::{collections::BTreeSet, process::ExitCode, sync::Arc};

use holdfast_client::{Capability, Client, KeyRange};
use holdfast_model::advice::rule_prefix;

use crate::{
    agent::Agent,
    arguments::Check,
    error::{CommandError, Exit, chain},
    install::Record,
    preflight::{self, Sandbox},
    settings::{SetSettings, Settings},
    values::MirrorPool,
};

pub(crate) async fn run(check: &Check) -> Result<ExitCode, CommandError> {
    let sandbox = Sandbox::find(check.unit.as_deref(), &check.config).await?;
    let settings = preflight::load(&check.config, sandbox.as_ref()).await?;
    let mut problems = Vec::new();
    if check.online {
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
    #[cfg(windows)]
    problems.extend(crate::windows::check_machine(&settings));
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
        let range = Some(KeyRange::prefix(&prefix));
        if client
            .access()
            .can("", Capability::Read, range)
            .await
            .is_ok_and(|decision| !decision.allowed)
        {
            anstream::eprintln!(
                "warning: the agent may not read all of {prefix:?}, so it serves none of it without servers; narrow the prefix, or give its role read:{}",
                rule_prefix(&prefix)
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
