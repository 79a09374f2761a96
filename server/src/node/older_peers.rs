//! Refuses to start beside a peer that is [too old](holdfast_kernel::identity::tls::release).
//!
//! This happens before the start converts anything, so the earlier release still opens the folder.

use std::collections::BTreeMap;

use futures::{StreamExt as _, future::ready, stream, stream::FuturesUnordered};
use holdfast_kernel::{
    context::instance::Instance,
    dir::{NodeDir, replace_data::Workspace},
    identity::tls::release::Release,
};
use holdfast_os::net;
use holdfast_raft::Salvaged;
use tokio::time::sleep;

use super::{StartError, clones::GRACE};

/// Asks the peers. One that does not answer now is refused later, if it turns out to be too old.
pub(super) async fn check(dir: &NodeDir, instance: &Instance) -> Result<(), StartError> {
    // A refusal would protect nothing, and might cost the cluster its majority.
    if dir.is_upgraded() {
        return Ok(());
    }
    let mut peers = members(dir).await;
    peers.extend(dir.moved_peers()?);
    peers.remove(dir.configuration().name.as_str());
    let asked: FuturesUnordered<_> = peers
        .iter()
        .map(|(name, address)| async move { Some((name, ask(instance, name, address).await?)) })
        .collect();
    let mut answers = asked.filter_map(ready);
    let first = answers.next().await;
    // An ordinary restart does not wait for machines that are off.
    let answers = stream::iter(first).chain(answers.take_until(sleep(GRACE)));
    let answers: Vec<_> = answers.collect().await;
    match answers.iter().find(|(_, release)| release.is_too_old()) {
        Some((name, release)) => Err(StartError::OlderPeer(format!(
            "{name} {}; the data of this node was not changed; stop all nodes, upgrade them and their clients together, and \
             start them again",
            release.objection()
        ))),
        None => Ok(()),
    }
}

async fn ask(instance: &Instance, name: &str, address: &str) -> Option<Release> {
    let asking = Release::ask(instance.connect(name, address)?);
    let answer = net::timeout_after_look_up(address, Instance::CHECK_TIMEOUT, asking).await;
    answer.ok()?.ok()
}

/// The addresses of the members by name.
async fn members(dir: &NodeDir) -> BTreeMap<String, String> {
    let last = dir.last_members();
    let was_recovered = dir.generation().is_ok_and(|it| it.content.revision != 0);
    if !last.is_empty() || dir.is_first_start() || was_recovered {
        return last;
    }
    // If the log cannot be read, the start of the replica says why.
    members_in_log(dir).await.unwrap_or_default()
}

/// The folders of 0.1.0 have their members nowhere else. Reads a copy, because opening the store changes it.
async fn members_in_log(dir: &NodeDir) -> Option<BTreeMap<String, String>> {
    let data = dir.data();
    let copying = tokio::task::spawn_blocking(move || Workspace::create(&data));
    let workspace = copying.await.ok()?.ok()?;
    let log = Salvaged::open(&workspace.copy()).await;
    let state = log.ok()?.state();
    let members = state.members().filter(|member| !member.removed);
    let addresses = members.map(|member| (member.name.to_string(), member.address.to_string()));
    Some(addresses.collect())
}
