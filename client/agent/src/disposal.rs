//! The orderly end of an agent whose state will not outlive its container: it deletes its cached keys, and then withdraws.
//!
//! Invariants:
//! 1. This begins when nothing else of the agent runs, so nothing encrypts, writes a cache or reports any more.
//! 2. Nothing is deleted while a version is marked, or without the cluster's word that it lacks none.
//! 3. The reports end last. After any failure they stay, as after a kill, and keep older versions from being retired.

use std::{collections::BTreeSet, time::Duration};

use futures::future::join_all;
use holdfast_client::{
    CacheError, Client, FleetEntry, Report, ReportState, Subject, default_instance,
    internal::HeldKeys,
};
use holdfast_model::{finding::AGENTS, report::ItemKind};
use tokio::time::timeout;

use crate::{
    agent::Agent,
    certificate::OTHER_VERSIONS,
    error::chain,
    install,
    reconcile::discard_kept_files,
    settings::{CertificateSource, SetSettings, Settings},
    vault::KEY_CACHE,
};

/// A failure is only logged, because the agent has stopped as it was asked to.
pub(crate) async fn dispose(settings: &Settings) {
    let disposing = async {
        let agent = Agent::new(settings, false).map_err(|error| error.to_string())?;
        delete_keys(&agent, settings).await?;
        withdraw(&agent.client, settings).await
    };
    let outcome = timeout(TIMEOUT, disposing).await;
    match outcome.unwrap_or_else(|_| Err("no server answers".to_owned())) {
        Ok(()) => tracing::info!("the agent has deleted its cached keys and withdrawn its reports"),
        Err(why) => tracing::warn!(
            why,
            "the agent remains a holder of its keys; start it again with this state, or else run `kvctl fleet forget` for it"
        ),
    }
}

async fn delete_keys(agent: &Agent, settings: &Settings) -> Result<(), String> {
    let mut all = Vec::new();
    for prefix in named_keys(settings) {
        let folder = settings.state.join(KEY_CACHE);
        all.push(HeldKeys::open(&agent.client, Some(folder), None, &prefix, &prefix).await);
    }
    let mut for_encryption = Vec::new();
    for (set, source) in certificates(settings) {
        let mirrors = &agent.supervisor.mirrors;
        let keys = mirrors.held_keys(set.name.as_str(), &source.name).await;
        // Only the versions of an encryption certificate are held.
        if keys.has_versions() {
            for_encryption.push(set);
        }
        all.push(keys);
    }
    for keys in &mut all {
        keys.check_dispensable().await?;
    }
    // A service could encrypt with an installed version after its retirement.
    for set in for_encryption {
        install::remove(set).map_err(|error| chain(&error))?;
    }
    let deleted = delete_caches(agent, settings, all).await;
    deleted.map_err(|error| chain(&error))
}

async fn delete_caches(
    agent: &Agent,
    settings: &Settings,
    held: Vec<HeldKeys>,
) -> Result<(), CacheError> {
    for prefix in named_keys(settings) {
        let folder = settings.state.join(KEY_CACHE);
        agent.client.kept_mirror(prefix, folder).discard().await?;
    }
    let mirrors = &agent.supervisor.mirrors;
    for (set, source) in certificates(settings) {
        let others = OTHER_VERSIONS.map(|folder| format!("{}{folder}", source.name.prefix()));
        for prefix in set.prefixes.iter().chain(&others) {
            mirrors.discard_revealed(prefix).await?;
        }
        discard_kept_files(mirrors, set.name.as_str()).await;
    }
    for keys in held {
        keys.discard().await?;
    }
    Ok(())
}

async fn withdraw(client: &Client, settings: &Settings) -> Result<(), String> {
    let instance = default_instance(Some(&settings.node));
    let mut subjects = Vec::from_iter(named_keys(settings).into_iter().map(Subject::config));
    subjects.push(Subject::config(AGENTS));
    for set in &settings.sets {
        let prefix = set.prefixes.first().map_or("", String::as_str);
        let subject = Subject::set(set.name.as_str(), prefix);
        if !names_last_good(client, &instance, &subject).await {
            subjects.push(subject);
        }
    }
    let reporter = client.reporter(instance);
    // A report that is still on its way would come back. The cluster takes these after it.
    for subject in &subjects {
        let mut last = Report::applied(subject.clone(), 0);
        last.items.push(ItemKind::Stopped.into());
        reporter.tell(last);
    }
    let withdrawn = join_all(subjects.iter().map(|subject| reporter.withdraw(subject))).await;
    if withdrawn.contains(&false) {
        return Err("the cluster has not deleted its reports".to_owned());
    }
    Ok(())
}

/// The agent that replaces this one finds the last good files of a set in the report of their rejected change.
async fn names_last_good(client: &Client, instance: &str, subject: &Subject) -> bool {
    let is_rejection = |entry: &FleetEntry| {
        let report = &entry.report;
        let is_own = entry.instance == instance && report.subject == *subject;
        let is_holder = ItemKind::Decrypts.is_in(&report.items);
        is_own && !is_holder && report.state == ReportState::Rejected && report.revision > 0
    };
    let listed = client.fleet().list(subject.prefix().to_vec()).await;
    listed.is_ok_and(|fleet| fleet.entries.iter().any(is_rejection))
}

/// Their prefixes.
fn named_keys(settings: &Settings) -> BTreeSet<String> {
    let names = settings.tokens().flat_map(|token| &token.transit);
    names.map(|name| name.prefix()).collect()
}

/// The sets that have the private key of a certificate.
fn certificates(settings: &Settings) -> Vec<(&SetSettings, &CertificateSource)> {
    let sets = settings.sets.iter();
    let sources = sets.filter_map(|set| Some((set, set.certificate.as_ref()?)));
    sources.filter(|(_, source)| !source.trust).collect()
}

/// Docker kills a container ten seconds after asking it to stop.
const TIMEOUT: Duration = Duration::from_secs(8);
