//! Marks revealed secrets.
//!
//! Markers are written from the audit logs, not by the reveal itself. So a reveal needs no quorum, and a marker is
//! not lost when the node restarts before there is one.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_kernel::{
    admission::{Actor, Write},
    audit::{Follower, Log, action, exchange},
    context::NodeContext,
};
use holdfast_model::{
    escrow::{self, REVEALED},
    transaction::{Operation, Transaction},
};
use holdfast_proto::{
    Key, Value,
    v1::{AuditDecision, AuditRecord},
};
use tokio::task::JoinSet;
use tonic::{Code, Status};

/// Marks the secrets that this node has revealed, and those that removed members may have left unmarked.
pub(super) async fn run(context: Arc<NodeContext>) {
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

const TIMEOUT: Duration = Duration::from_secs(10);
const RETRY_DELAY: Duration = Duration::from_secs(1);
