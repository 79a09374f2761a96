//! Keeps a copy of every other member's audit log, also after that member was removed.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_proto::NodeId;
use tokio::task::JoinSet;

use crate::{
    audit::{exchange, mend::Segments},
    context::NodeContext,
    tasks,
};

pub(crate) async fn run(context: Arc<NodeContext>) {
    let (mut copied, mut copying) = (BTreeSet::from([context.id]), JoinSet::new());
    let starting = async {
        let mut rounds = tasks::Rounds::new(&context, POLL_INTERVAL);
        loop {
            rounds.next().await;
            let members: Vec<_> = context.read(|state| state.members().map(|one| one.id).collect());
            for member in members {
                if !context.is_witness && copied.insert(member) {
                    copying.spawn(copy(context.clone(), member));
                }
            }
        }
    };
    let all = async { tokio::join!(starting, scrub(&context), watch_space(&context)) };
    context.closing.run_until_cancelled(all).await;
    copying.shutdown().await;
}

async fn copy(context: Arc<NodeContext>, member: NodeId) {
    let mut asked_others_at: Option<Instant> = None;
    loop {
        let is_present = context.read(|state| state.member(member).is_some_and(|one| !one.removed));
        if is_present && let Err(status) = exchange::pull(&context, member, member, true).await {
            tracing::debug!(%member, why = status.message(), "the audit log of a member is not followed");
        }
        if asked_others_at.is_none_or(|at| at.elapsed() > OTHERS_INTERVAL) {
            asked_others_at = Some(Instant::now());
            let is_kept =
                is_present || exchange::is_kept(&context, &context.replica.store().view(), member);
            if is_kept {
                exchange::pull_from_others(&context, member).await;
            }
            let (copy, now_ms) = (context.audit.copy(member), context.settled_ms());
            drop(tokio::task::spawn_blocking(move || copy.expire(!is_kept, now_ms)).await);
        }
        tokio::time::sleep(if is_present {
            POLL_INTERVAL
        } else {
            OTHERS_INTERVAL
        })
        .await;
    }
}

/// Reads all logs, which mends them: daily, and when the members have changed.
async fn scrub(context: &Arc<NodeContext>) {
    let (mut done, mut ticks) = ((Vec::new(), Instant::now()), tasks::ticks(SCRUB_DELAY));
    loop {
        ticks.tick().await;
        let members: Vec<_> = {
            let state = &context.replica.store().view();
            let kept = state
                .members()
                .filter(|one| exchange::is_kept(context, state, one.id));
            kept.map(|one| (one.id, one.removed)).collect()
        };
        if context.is_witness || (members == done.0 && done.1.elapsed() < SCRUB_INTERVAL) {
            continue;
        }
        for (member, _) in members.clone() {
            let Ok((log, _)) = exchange::best(context, member).await else {
                continue;
            };
            let node = context.clone();
            let reading = exchange::blocking(move || {
                let segments = Segments::new(node.clone(), member, &log);
                segments
                    .take_while(|_| !node.closing.is_cancelled())
                    .for_each(drop);
                node.audit.copy(member).expire(false, node.settled_ms())
            });
            drop(reading.await);
        }
        done = (members, Instant::now());
    }
}

/// Looks at the size of the own log whenever it has begun a segment.
async fn watch_space(context: &Arc<NodeContext>) {
    let mut heads = context.audit.log().heads;
    loop {
        let (node, segment) = (context.clone(), heads.borrow().segment);
        drop(
            tokio::task::spawn_blocking(move || node.audit.check_space(node.replica.now_ms()))
                .await,
        );
        if heads
            .wait_for(|head| head.segment != segment)
            .await
            .is_err()
        {
            return;
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(500);
const OTHERS_INTERVAL: Duration = Duration::from_secs(30);
const SCRUB_DELAY: Duration = Duration::from_secs(3);
const SCRUB_INTERVAL: Duration = Duration::from_hours(24);
