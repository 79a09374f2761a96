//! The start of an embedded replica: its folder, its address, its node, and its secrets.

use std::{collections::BTreeMap, time::SystemTime};

use holdfast_kernel::{
    context::listed::Listed,
    dir::{Maker, NodeDir},
    listed::{
        Founding, ReplicaList,
        greeting::{self, Answer, Stage},
    },
};

use super::{
    BootstrapError, Embedded, EmbeddedError, JOIN_TIMEOUT, Origin, bootstrap,
    newcomer::{self, Arrived},
    secrets,
    waiting::Waiting,
};
use crate::{
    init::init,
    join::join,
    node::{IfRemoved, Node},
};

pub(super) async fn start(replica: &Embedded) -> Result<Node, EmbeddedError> {
    let list = replica.list()?;
    let recovery_key = replica.recovery_key()?;
    let mut arrived = match replica.open()? {
        Some(dir) => dir.into(),
        None => create(replica, list.as_ref()).await?,
    };
    arrived.dir.unlock_with(replica.unlock());
    let node = match list {
        Some(list) if list.founding == Founding::Unanimous => {
            start_with_majority(replica, list, arrived).await?
        }
        list => start_as_stored(replica, list, arrived).await?,
    };
    if let Some(key) = recovery_key {
        secrets::enable(&node, key).await?;
    }
    Ok(node)
}

async fn create(replica: &Embedded, list: Option<&ReplicaList>) -> Result<Arrived, EmbeddedError> {
    let now = SystemTime::now();
    let dir = match (&replica.origin, list) {
        (_, Some(list)) if list.founding == Founding::Unanimous => {
            let stage = match replica.interrupted() {
                Some(Maker::Join) => Stage::Joining,
                _ => Stage::Empty {
                    start: rand::random(),
                },
            };
            return newcomer::arrive(replica, list, stage).await;
        }
        (_, Some(list)) => bootstrap::found_or_join(replica, list).await?,
        (Origin::Founded(cluster), None) => init(&replica.init_options(cluster)?, now)?,
        (Origin::Joins(token), None) => {
            join(&replica.join_options(token.parse()?, JOIN_TIMEOUT)?, now).await?
        }
        (_, None) => return Err(EmbeddedError::Missing(replica.dir.clone())),
    };
    Ok(dir.into())
}

/// For [`Embedded::cluster`].
async fn start_with_majority(
    replica: &Embedded,
    list: ReplicaList,
    Arrived { mut dir, founders }: Arrived,
) -> Result<Node, EmbeddedError> {
    follow_address(replica, &mut dir)?;
    let is_minority = !list.is_majority(dir.last_members().len());
    if !dir.has_log() || (is_minority && sees_other_cluster(&list, &dir).await) {
        dir.set_awaits_majority(true)?;
    }
    let must_wait = dir.awaits_majority();
    let node = Node::start_or(dir, IfRemoved::Fail, Some(Listed { list, founders })).await?;
    if must_wait {
        Waiting::new().until_ready(&node).await?;
    }
    Ok(node)
}

/// For the other ways to start, which take the addresses from the folder.
async fn start_as_stored(
    replica: &Embedded,
    list: Option<ReplicaList>,
    Arrived { dir, founders }: Arrived,
) -> Result<Node, EmbeddedError> {
    let stored = &dir.configuration().listen;
    if let Some(given) = replica.listen.as_ref().filter(|given| *given != stored) {
        tracing::warn!(
            "this replica listens on {stored}, not on {given}; only `Embedded::cluster` changes its address"
        );
    }
    let is_alone = dir.configuration().founder && dir.last_members().len() < 2;
    if let Some(list) = list.as_ref().filter(|_| is_alone)
        && sees_other_cluster(list, &dir).await
    {
        dir.set_awaits_majority(true)?;
        return Err(BootstrapError::SecondCluster.into());
    }
    let listed = list.map(|list| Listed { list, founders });
    Ok(Node::start_or(dir, IfRemoved::Fail, listed).await?)
}

/// Stores a changed address. The running node announces it to the others.
fn follow_address(replica: &Embedded, dir: &mut NodeDir) -> Result<(), EmbeddedError> {
    let stored = dir.configuration().clone();
    let address = replica.own_address().to_owned();
    if stored.advertise == address && stored.listen == replica.listen_address() {
        return Ok(());
    }
    let mut others = dir.last_members();
    others.remove(stored.name.as_str());
    if others.values().any(|taken| *taken == address) {
        let stored = stored.advertise;
        return Err(EmbeddedError::AddressTaken { address, stored });
    }
    tracing::warn!("this replica moves from {} to {address}", stored.advertise);
    let moved = BTreeMap::from([(stored.name, address)]);
    Ok(dir.move_to(&moved, Some(&replica.listen_address()))?)
}

async fn sees_other_cluster(list: &ReplicaList, dir: &NodeDir) -> bool {
    let answers = greeting::ask_others(list).await;
    let mut clusters = answers.values().filter_map(Answer::cluster);
    clusters.any(|cluster| cluster.id != dir.configuration().cluster_id)
}
