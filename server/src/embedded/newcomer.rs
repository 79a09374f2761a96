//! A listed replica that has no cluster yet: it answers the others, and carries out the steps of the [founding].

use std::{
    convert::Infallible,
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_kernel::{
    dir::{Maker, NodeDir, UnfinishedDir},
    identity::JoinToken,
    listed::{
        ReplicaList,
        greeting::{self, Answers, Greeter, Stage},
    },
};
use tokio::{net::TcpListener, sync::watch, task::JoinSet, time::sleep};

use super::{
    Embedded, EmbeddedError,
    founding::{self, Step},
    list::free_name,
    waiting::Waiting,
};
use crate::{
    init::init_with_id,
    join::{JoinError, join},
    node::bind,
};

/// A folder with a member.
pub(super) struct Arrived {
    pub(super) dir: NodeDir,
    /// The starts that have agreed to the founding, if this start is one of them.
    pub(super) founders: Vec<u64>,
}

impl From<NodeDir> for Arrived {
    fn from(dir: NodeDir) -> Self {
        let founders = Vec::new();
        Self { dir, founders }
    }
}

/// Founds the cluster or joins it, however long that takes.
pub(super) async fn arrive(
    replica: &Embedded,
    list: &ReplicaList,
    stage: Stage,
) -> Result<Arrived, EmbeddedError> {
    replica.node_name()?;
    let (listener, _) = bind(&replica.listen_address()).await?;
    let (stage, current) = watch::channel(stage);
    let greeter = Greeter {
        list: list.clone(),
        stage: Arc::new(move || current.borrow().clone()),
    };
    tokio::select! {
        arrived = take_steps(replica, list, &stage) => arrived,
        never = answer_greetings(listener, greeter) => match never {},
    }
}

async fn take_steps(
    replica: &Embedded,
    list: &ReplicaList,
    stage: &watch::Sender<Stage>,
) -> Result<Arrived, EmbeddedError> {
    let first_stage = stage.borrow().clone();
    let mut waiting = Waiting::new();
    let mut before = Answers::new();
    loop {
        let answers = greeting::ask_others(list).await;
        // Its disk may have been mounted meanwhile.
        if let Some(dir) = replica.open()? {
            return Ok(dir.into());
        }
        let step = founding::next_step(list, &stage.borrow(), &before, &answers);
        let why = match step {
            Step::Wait(why) => why,
            Step::Found(founders) => {
                tracing::warn!("no listed replica has any data, so this one founds a new cluster");
                let dir = found(replica, list)?;
                return Ok(Arrived { dir, founders });
            }
            Step::Join(cluster, members) => {
                if first_stage != Stage::Replacing {
                    stage.send_replace(Stage::Joining);
                }
                let mut named = replica.clone();
                named
                    .name
                    .get_or_insert(free_name(&list.own, &cluster.members));
                match try_to_join(&named, list.token(&cluster, members)).await? {
                    Attempt::Repeat(why) => why,
                    Attempt::Joined(dir) => {
                        let mut founders = cluster.founders;
                        if !founders
                            .iter()
                            .any(|&start| first_stage == Stage::Empty { start })
                        {
                            founders.clear();
                        }
                        return Ok(Arrived { dir, founders });
                    }
                }
            }
        };
        waiting.pause(why).await;
        before = answers;
    }
}

/// Creates the folder of the first replica.
pub(super) fn found(replica: &Embedded, list: &ReplicaList) -> Result<NodeDir, EmbeddedError> {
    let options = replica.init_options("embedded")?;
    let id = |public_key: &[u8]| list.cluster_id(public_key);
    Ok(init_with_id(&options, id, SystemTime::now())?)
}

enum Attempt {
    Joined(NodeDir),
    /// Why it has failed this time.
    Repeat(String),
}

async fn try_to_join(replica: &Embedded, token: JoinToken) -> Result<Attempt, EmbeddedError> {
    if replica.interrupted() == Some(Maker::Init) {
        UnfinishedDir::start_over(&replica.dir, Maker::Join)?;
    }
    let options = replica.join_options(token, ATTEMPT_TIMEOUT)?;
    let why = match join(&options, SystemTime::now()).await {
        Ok(dir) => return Ok(Attempt::Joined(dir)),
        Err(JoinError::Unreachable { tried }) => tried,
        Err(JoinError::WrongCluster { why, .. }) => why,
        // The cluster has given up an interrupted join with this key.
        Err(JoinError::Refused {
            reason, message, ..
        }) if reason == "token_invalid" => {
            UnfinishedDir::start_over(&replica.dir, Maker::Join)?;
            message
        }
        Err(error) => return Err(error.into()),
    };
    Ok(Attempt::Repeat(format!(
        "the cluster has not admitted it yet ({why})"
    )))
}

/// Closes all other connections, so that clients and peers take this replica for one that is down.
async fn answer_greetings(listener: TcpListener, greeter: Greeter) -> Infallible {
    let mut connections = JoinSet::new();
    loop {
        let Ok((stream, _)) = listener.accept().await else {
            sleep(ACCEPT_PAUSE).await;
            continue;
        };
        let greeter = greeter.clone();
        connections.spawn(async move { drop(greeter.intercept(stream).await) });
        while connections.try_join_next().is_some() {}
    }
}

const ATTEMPT_TIMEOUT: Duration = Duration::from_secs(10);
const ACCEPT_PAUSE: Duration = Duration::from_millis(50);
