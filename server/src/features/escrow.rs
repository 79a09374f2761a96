//! The server's part of [escrow](holdfast_model::escrow): it marks revealed secrets, and knows who should deposit one.
//!
//! Markers are written from the audit logs, not by the reveal itself. So a reveal needs no quorum, and a marker is
//! not lost when the node restarts before there is one.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{State, access::Capability};
use holdfast_kernel::{
    admission::{Actor, Write},
    audit::{Follower, Log, action, exchange},
    context::NodeContext,
    feature::Feature,
};
use holdfast_model::{
    escrow::{self, REVEALED},
    transaction::{Operation, Transaction},
};
use holdfast_proto::{
    Key, KeyRange, Value,
    v1::{self, AuditDecision, AuditRecord},
};
use tokio::task::JoinSet;
use tokio_util::task::TaskTracker;
use tonic::{Code, Status};

/// Escrow of the keys of machines.
pub(crate) struct Escrow;

impl Feature for Escrow {
    fn start(&self, context: &Arc<NodeContext>, tasks: &TaskTracker) {
        tasks.spawn(run(context.clone()));
    }
}

/// Marks the secrets that this node has revealed, and those that removed members may have left unmarked.
async fn run(context: Arc<NodeContext>) {
    let (mut followed, mut following) = (BTreeSet::new(), JoinSet::new());
    following.spawn(follow(context.clone(), context.audit.log()));
    let starting = async {
        loop {
            tokio::time::sleep(RETRY_DELAY).await;
            let removed: Vec<_> = context.read(|state| {
                let removed = state.members().filter(|one| one.removed);
                removed.map(|one| one.id).collect()
            });
            for member in removed {
                if followed.insert(member)
                    && let Ok(copy) = exchange::copy_of(&context, member).await
                {
                    following.spawn(follow(context.clone(), copy));
                }
            }
        }
    };
    context.closing.run_until_cancelled(starting).await;
    following.shutdown().await;
}

async fn follow(context: Arc<NodeContext>, log: Log) {
    let mut follower = Follower::start(log, "escrow").await;
    loop {
        let records = follower.next().await;
        for record in records.iter().filter(|record| is_reveal(record)) {
            while let Err(status) = mark(&context, record).await {
                tracing::debug!(
                    why = status.message(),
                    "a revealed secret is not marked yet"
                );
                if status.code() == Code::InvalidArgument {
                    break;
                }
                tokio::time::sleep(RETRY_DELAY).await;
            }
        }
        follower.handled(&records).await;
    }
}

fn is_reveal(record: &AuditRecord) -> bool {
    record.act == action::REVEAL
        && record.decision() == AuditDecision::Allowed
        && escrow::parts(&record.target).is_some()
}

async fn mark(context: &Arc<NodeContext>, reveal: &AuditRecord) -> Result<(), Status> {
    let Ok(marker) = Key::new([&reveal.target[..], REVEALED.as_bytes()].concat()) else {
        return Ok(());
    };
    let deadline = Instant::now() + TIMEOUT;
    context.barrier(deadline).await?;
    let is_needed = context.read(|state| {
        let revision = |key: &[u8]| state.get(key).map_or(0, |entry| entry.meta.revision.get());
        revision(&reveal.target) == reveal.revision && revision(marker.as_bytes()) < reveal.revision
    });
    if is_needed {
        let change = Transaction::new().then(Operation::put(&marker, Value::from(true)));
        let write = Write {
            ignores_schemas: true,
            ..Write::new(Actor::Node(reveal.identity.clone()), change)
        };
        context.write(write, deadline).await?;
    }
    Ok(())
}

/// `Access.Depositors`, without the header.
pub(crate) fn depositors(state: &State) -> v1::DepositorsResponse {
    let access = state.access();
    let name = |identity: &str| identity.trim_start_matches("client/").to_owned();
    let names = access.grants().into_iter().filter_map(|(identity, _)| {
        let (ranges, name) = (
            access.rights(&identity).ranges(Capability::Create),
            name(&identity),
        );
        let own = KeyRange::prefix(escrow::folder_of(&name));
        ranges
            .iter()
            .any(|range| range.is_within(&own))
            .then_some(name)
    });
    let revoked = access
        .identities()
        .filter(|(_, known)| known.revoked.is_some());
    let has_keys = |name: &String| {
        state
            .range(&KeyRange::prefix(escrow::folder_of(name)))
            .next()
            .is_some()
    };
    v1::DepositorsResponse {
        header: None,
        names: names.collect(),
        revoked: revoked
            .map(|(identity, _)| name(identity))
            .filter(has_keys)
            .collect(),
    }
}

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
