//! The steps of a rotation of the cluster CA that `ca replace` and `member remove --compromised` have in common.
//!
//! Order of the steps on this side: request the rotation, store the new CA and client certificate in the
//! context's files, reconnect with them, and only then retire the old CA. So the caller cannot lock itself out.
//! Each step can be interrupted; the same command continues.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use holdfast_client::{Client, Context, NodeId, Rotation, Timestamp};
use serde_json::{Value as Json, json};

use crate::{
    convert::{text::count, time},
    error::CommandError,
    session::Session,
};

/// How far a rotation has come.
pub(in super::super) struct Completion {
    rotation: Rotation,
    /// The names of current and removed members.
    names: BTreeMap<NodeId, String>,
    /// Other clients that need a certificate of the new CA.
    outdated: Vec<String>,
}

/// The path of the context to renew; none for root on a node. An agent's context has no certificate.
pub(in super::super) fn context_file(session: &Session) -> Result<Option<PathBuf>, CommandError> {
    let file = session.own_context()?.file;
    file.as_deref().map(Context::check_renewable).transpose()?;
    Ok(file)
}

/// All reachable nodes receive a new certificate, which takes longer than other requests.
pub(in super::super) fn timeout(session: &Session) -> Duration {
    session.common.timeout.max(Duration::from_secs(60))
}

/// Waits for as long as clients keep getting new certificates by themselves.
pub(super) async fn wait_for_clients(
    client: &Client,
    rotation: &mut Rotation,
) -> Result<(), CommandError> {
    let (mut fewest, mut since) = (usize::MAX, Instant::now());
    loop {
        let waiting = other_outdated_clients(rotation).len();
        if waiting < fewest {
            (fewest, since) = (waiting, Instant::now());
        }
        if waiting == 0 || rotation.retired_at.is_some() || since.elapsed() > CLIENT_TIMEOUT {
            return Ok(());
        }
        tokio::time::sleep(POLL_INTERVAL).await;
        match client.cluster().ca().await?.rotation {
            Some(now) => rotation.clients_to_renew = now.clients_to_renew,
            None => return Ok(()),
        }
    }
}

/// Stores the new certificates in the context's files, and retires the old CA unless other clients still use it.
pub(in super::super) async fn complete(
    session: &Session,
    client: &Client,
    file: Option<&Path>,
    mut rotation: Rotation,
    cut_off_clients: bool,
) -> Result<Completion, CommandError> {
    let names = names(client).await?;
    if let Some((file, cert)) = file.zip(rotation.cert.as_ref()) {
        Context::renew(file, &rotation.ca, cert)?;
    }
    let outdated = other_outdated_clients(&rotation);
    if rotation.retired_at.is_none() && (outdated.is_empty() || cut_off_clients) {
        rotation.retired_at =
            Some(retire_old_ca(session, rotation.generation, cut_off_clients).await?);
    }
    Ok(Completion {
        rotation,
        names,
        outdated,
    })
}

impl Completion {
    pub(in super::super) fn json(&self) -> Json {
        rotation_json(&self.rotation)
    }

    /// The result as text. `replaced` describes the old CA.
    pub(in super::super) fn lines(&self, replaced: &str) -> Vec<String> {
        rotation_lines(&self.rotation, &self.names, &self.outdated, replaced)
    }

    /// Fails if the old CA could not be retired.
    pub(in super::super) fn check(&self) -> Result<(), CommandError> {
        match self.rotation.retired_at {
            Some(_) => Ok(()),
            None => Err(CommandError::failed(format!(
                "the old CA is still trusted, because {} would lose access. In a planned replacement, \
                 kvagent, kvctl and the SDK follow when they next connect; an identity that several hosts use is \
                 listed until each has reported again, or is forgotten (`kvctl fleet`). Issue a new certificate to each \
                 other client (`kvctl identity issue`) and replace the old one, then repeat this command. \
                 --cut-off-clients does not wait for them",
                count(self.outdated.len() as u64, "client")
            ))),
        }
    }
}

/// Connects with the new certificate and retires the old CA.
async fn retire_old_ca(
    session: &Session,
    generation: u64,
    cut_off_clients: bool,
) -> Result<Timestamp, CommandError> {
    let renewed = session.client_of(&session.own_context()?)?;
    let cluster = renewed.with_timeout(timeout(session)).cluster();
    Ok(if cut_off_clients {
        cluster.danger_cut_off_clients(generation).await?
    } else {
        cluster.retire_authority(generation).await?
    })
}

/// The names of current and removed members.
async fn names(client: &Client) -> Result<BTreeMap<NodeId, String>, CommandError> {
    let known = client.cluster().member_list().await?;
    let all = known.members.into_iter().chain(known.removed);
    Ok(all.map(|member| (member.id, member.name)).collect())
}

/// Clients that need a certificate of the new CA, except for this one.
fn other_outdated_clients(rotation: &Rotation) -> Vec<String> {
    let seen = rotation.clients_to_renew.iter();
    seen.filter(|name| **name != rotation.asked_by)
        .cloned()
        .collect()
}

fn rotation_lines(
    rotation: &Rotation,
    names: &BTreeMap<NodeId, String>,
    outdated: &[String],
    replaced: &str,
) -> Vec<String> {
    let mut lines = vec![format!(
        "CA {} replaces {replaced}; {} certificates of the new CA.",
        rotation.generation,
        match rotation.taken.len() {
            1 => "1 node has".to_owned(),
            taken => format!("{taken} nodes have"),
        }
    )];
    let name = |id: &NodeId| names.get(id).cloned().unwrap_or_else(|| id.to_string());
    let away: Vec<String> = rotation.away.iter().map(name).collect();
    if !away.is_empty() {
        lines.push(format!(
            "{} did not respond. No action is needed there: the cluster knows its key and gives it a \
             certificate of the new CA when it returns.",
            away.join(", ")
        ));
    }
    lines.push(match &rotation.cert {
        Some(_) => {
            "This context has a new certificate; replace copies of the old one elsewhere.".into()
        }
        None if rotation.asked_by.contains('@') => format!(
            "{} started the rotation; root on a voter needs no new certificate.",
            rotation.asked_by
        ),
        None => format!(
            "This context keeps its certificate: {} started the rotation.",
            rotation.asked_by
        ),
    });
    if !outdated.is_empty() {
        lines.push("Clients with certificates of the old CA:".into());
        let (named, more) = outdated.split_at(outdated.len().min(MAX_NAMED));
        lines.extend(named.iter().map(|name| format!("  {name}")));
        if !more.is_empty() {
            lines.push(format!(
                "  and {} more; `kvctl ca show -o json` lists all",
                more.len()
            ));
        }
    }
    lines.push(match rotation.retired_at {
        Some(at) => format!(
            "The old CA was retired at {} UTC: all other certificates of it and all earlier tokens are \
             rejected. Issue new certificates to services and operators that have none with `kvctl identity issue`.",
            time::short(at)
        ),
        None => "The old CA is still trusted.".into(),
    });
    lines
}

pub(super) fn rotation_json(rotation: &Rotation) -> Json {
    let ids = |ids: &[NodeId]| ids.iter().map(|id| id.0).collect::<Vec<_>>();
    json!({
        "generation": rotation.generation,
        "asked_by": rotation.asked_by,
        "asked_at": rotation.asked_at,
        "retired_at": rotation.retired_at,
        "taken": ids(&rotation.taken),
        "away": ids(&rotation.away),
        "clients_to_renew": rotation.clients_to_renew,
    })
}

/// A client that watches keys learns of a rotation within two seconds.
const CLIENT_TIMEOUT: Duration = Duration::from_secs(5);
const POLL_INTERVAL: Duration = Duration::from_millis(250);
const MAX_NAMED: usize = 50;
