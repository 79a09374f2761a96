//! The program of the guide, with a task that writes new keys all the time. It answers one request after the other.

use std::{collections::BTreeSet, error::Error, iter, path::PathBuf, time::Duration};

use holdfast_server::{
    Embedded,
    client::{Client, RangeOptions},
    node::Node,
};
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use crate::{
    process::{self, Input, read_inputs, send, start_log},
    site::{RECOVERY_SECRET, TIMEOUT},
};

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Place {
    pub(super) dir: PathBuf,
    pub(super) listen: String,
    pub(super) advertise: String,
    pub(super) secret: String,
    pub(super) list: Vec<String>,
}

/// The argument of the start command.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(super) enum Repair {
    Replace,
    Recover,
    Restore(PathBuf),
}

#[derive(Debug, Serialize, Deserialize)]
pub(super) enum Request {
    /// Replies whether a recovery has acted.
    Repair(Place, Repair),
    Start(Place),
    /// Replies with a [`Status`].
    Status,
    /// Replies with all keys that the writers have written.
    Keys,
    /// Replies with the path of a new backup.
    Backup,
    /// Removes the member at this address.
    Remove(String),
    /// Replies with the reason when the replica has stopped.
    Wait,
}

pub(super) type Reply = Result<Json, String>;

/// An event is the key of an acknowledged write.
type Output = process::Output<Reply, String>;

#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Status {
    pub(super) cluster_id: String,
    pub(super) ready: Result<(), String>,
    pub(super) is_leader: bool,
    /// `None` while the members change.
    pub(super) voters: Option<usize>,
    pub(super) addresses: BTreeSet<String>,
}

#[tokio::test]
#[ignore = "child: of the histories of replicas"]
async fn run_replica() {
    start_log();
    let mut inputs = read_inputs();
    let mut node = None;
    while let Some(Input { id, request }) = inputs.recv().await {
        let reply = match &node {
            None => prepare(request, &mut node).await,
            Some(node) => answer(request, node).await,
        };
        send(&Output::Reply(id, reply.map_err(with_causes)));
    }
}

fn with_causes(error: Box<dyn Error>) -> String {
    let causes = iter::successors(Some(&*error), |&error| error.source());
    Vec::from_iter(causes.map(ToString::to_string)).join(": ")
}

async fn prepare(request: Request, node: &mut Option<Node>) -> Result<Json, Box<dyn Error>> {
    let mut has_recovered = false;
    match request {
        Request::Repair(place, Repair::Replace) => place.replica().replace().await?,
        Request::Repair(place, Repair::Restore(backup)) => place.replica().restore(backup).await?,
        Request::Repair(place, Repair::Recover) => {
            let recovery = place.replica().recover().await?;
            has_recovered = recovery.is_needed();
            recovery.apply().await?;
        }
        Request::Start(place) => {
            let node = node.insert(place.replica().start().await?);
            tokio::spawn(keep_writing(node.client()));
        }
        other => panic!("{other:?} before the start"),
    }
    Ok(json!(has_recovered))
}

async fn answer(request: Request, node: &Node) -> Result<Json, Box<dyn Error>> {
    let client = node.client().with_timeout(TIMEOUT);
    Ok(match request {
        Request::Status => json!(status(node)),
        Request::Keys => {
            let all = client.range_all(PREFIX, RangeOptions::default()).await?;
            Json::from_iter(all.entries.iter().map(|entry| entry.key.to_string()))
        }
        Request::Backup => {
            let made = client.backups().create(Some(node.replica().id())).await?;
            json!(node.dir().backups().join(made.backup.name))
        }
        Request::Remove(address) => {
            let members = client.cluster().member_list().await?.members;
            let member = members.iter().find(|it| it.address == address).unwrap();
            client.cluster().remove(member.id).await?;
            Json::Null
        }
        Request::Wait => json!(node.wait().await.why),
        other => panic!("{other:?} after the start"),
    })
}

fn status(node: &Node) -> Status {
    let now = node.replica().status();
    Status {
        cluster_id: node.dir().configuration().cluster_id.clone(),
        ready: node.health().ready(),
        is_leader: now.leader == Some(node.replica().id()),
        voters: (!now.changing).then_some(now.voters.len()),
        addresses: now.nodes.into_iter().map(|it| it.address).collect(),
    }
}

async fn keep_writing(client: Client) {
    loop {
        let key = format!("{PREFIX}{:016x}", rand::random::<u64>());
        match client.put(key.as_str(), true).await {
            Ok(_) => send(&Output::Event(key)),
            Err(error) => eprintln!("{key} is not acknowledged: {error}"),
        }
        tokio::time::sleep(PAUSE).await;
    }
}

impl Place {
    fn replica(&self) -> Embedded {
        Embedded::new(&self.dir)
            .listen(&self.listen)
            .advertise(&self.advertise)
            .cluster(self.secret.as_str(), &self.list)
            .recovery_secret(RECOVERY_SECRET)
    }
}

const PREFIX: &str = "write/";
const PAUSE: Duration = Duration::from_millis(50);
