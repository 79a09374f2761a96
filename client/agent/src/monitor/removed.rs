//! Withdraws the reports on what is no longer in the settings, and deletes the files that were kept of it.
//!
//! The state folder lists what this agent reports on. The fleet cannot tell: another agent may have the same identity and node.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_client::{Client, Subject, default_instance};
use holdfast_os::{guarded_fs, modes};
use serde::{Deserialize, Serialize};

use crate::{agent::Agent, reconcile::discard_kept_files, settings::Settings, values::MirrorPool};

#[derive(PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Reported {
    instance: String,
    set: String,
    prefix: String,
}

/// The result waits for servers.
pub(crate) fn withdraw_removed(
    agent: &Agent,
    settings: &Settings,
) -> impl Future<Output = ()> + use<> {
    let sets = settings
        .sets
        .iter()
        .filter_map(|set| Some((set.name.to_string(), set.prefixes.first()?.clone())));
    let keys = settings
        .tokens()
        .flat_map(|token| &token.transit)
        .map(|name| (String::new(), name.prefix()));
    let present = sets.chain(keys).map(|(set, prefix)| Reported {
        instance: default_instance(Some(&settings.node)),
        set,
        prefix,
    });
    // Agents with different settings may share the folder.
    let id = blake3::hash(settings.file.as_os_str().as_encoded_bytes()).to_hex();
    let file = settings.state.join(format!("reported/{}.json", &id[..16]));
    let mirrors = Arc::clone(&agent.supervisor.mirrors);
    update(agent.client.clone(), mirrors, file, present.collect())
}

async fn update(
    client: Client,
    mirrors: Arc<MirrorPool>,
    file: PathBuf,
    present: BTreeSet<Reported>,
) {
    let text = guarded_fs::read(&file).unwrap_or_default();
    let earlier: BTreeSet<Reported> = serde_json::from_slice(&text).unwrap_or_default();
    for removed in earlier.difference(&present) {
        // Nothing would remove a destroyed secret from it any more.
        if !removed.set.is_empty() && present.iter().all(|kept| kept.set != removed.set) {
            discard_kept_files(&mirrors, &removed.set).await;
        }
    }
    for removed in earlier.difference(&present) {
        let reporter = client.reporter(&removed.instance);
        let subject = Subject::set(&removed.set, &removed.prefix);
        while !reporter.withdraw(&subject).await {
            tokio::time::sleep(RETRY_DELAY).await;
        }
    }
    if earlier != present
        && let Err(error) = save(&file, &present)
    {
        tracing::warn!(%error, "could not note what this agent reports on");
    }
}

fn save(file: &Path, reported: &BTreeSet<Reported>) -> io::Result<()> {
    file.parent().map_or(Ok(()), modes::create_private_folder)?;
    guarded_fs::write(file, serde_json::to_vec(reported)?)
}

const RETRY_DELAY: Duration = Duration::from_secs(10);
