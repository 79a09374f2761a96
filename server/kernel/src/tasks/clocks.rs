//! Compares this node's wall clock with those of its peers.
//!
//! A clock decides nothing but cluster time, which ages history and ends join tokens. A node vouches for its own
//! clock to consensus while it is within [`CLOCK_APART_MS`] of most voters' clocks, its own included. Otherwise
//! cluster time follows the peers if they agree, or goes on without a clock (see [`holdfast_raft::Clock`]). If too few
//! peers answer, nothing changes. A clock that was never set agrees with none.
//!
//! If most clocks agree on a time before cluster time, the leader sets cluster time back.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use futures::{StreamExt as _, stream::FuturesUnordered};
use holdfast_proto::{
    Backoff, limits::CLOCK_APART_MS, log::v1 as log, peer::v1 as peer, time::is_unset,
};
use holdfast_raft::PeerNode;

use crate::{
    admission::Body,
    context::{
        NodeContext,
        clocks::{Verdict, rough, system_time},
        peers::request_within,
    },
};

/// Compares until the node stops.
pub(crate) async fn run(context: Arc<NodeContext>) {
    let (mut next_pause, mut behind_since) = (BACKOFF.pauses(), None);
    while !context.closing.is_cancelled() {
        let (verdict, peers_ms) = compare(&context).await;
        context.clocks.note(verdict, peers_ms);
        if verdict == Verdict::Agrees || peers_ms.is_some() {
            correct(&context, &mut behind_since).await;
        } else {
            behind_since = None;
        }
        context.audit.expire_by(context.settled_ms());
        // After a start, peers may not respond yet: retry soon.
        let pause = match verdict {
            Verdict::Unknown => next_pause(),
            _ => INTERVAL,
        };
        tokio::select! {
            () = tokio::time::sleep(pause) => {}
            () = context.closing.cancelled() => return,
        }
    }
}

/// Sets cluster time back to the clocks: at once if that undoes a recent jump, otherwise after [`CORRECTION_DELAY`].
async fn correct(context: &NodeContext, behind_since: &mut Option<Instant>) {
    let (state, to_ms) = (context.replica.store().view(), context.replica.now_ms());
    let behind_ms = state.clock().as_millis().saturating_sub(to_ms);
    if behind_ms <= CLOCK_APART_MS {
        *behind_since = None;
        return;
    }
    let has_lasted = behind_since.get_or_insert_with(Instant::now).elapsed() >= CORRECTION_DELAY;
    let undoes_jump = to_ms + CLOCK_APART_MS >= state.settled_time().as_millis();
    if context.leadership().is_self_ready && (has_lasted || undoes_jump) {
        let body = Body::TimeCorrect(log::TimeCorrect { to_ms });
        let deadline = Instant::now() + INTERVAL;
        match context.propose_own(body, deadline).await {
            Ok(_) => tracing::warn!(by = rough(behind_ms), "cluster time was set back"),
            Err(status) => tracing::debug!(%status, "could not set cluster time back yet"),
        }
    }
}

/// Also returns the time on which most voters agree without this node.
async fn compare(context: &NodeContext) -> (Verdict, Option<u64>) {
    let status = context.replica.status();
    let voters = &status.voters;
    let is_peer = |node: &&PeerNode| node.id != context.id && voters.contains(&node.id);
    let peers = status.nodes.iter().filter(is_peer);
    let ahead_of: Vec<i64> = peers
        .map(|peer| ahead_of(context, peer))
        .collect::<FuturesUnordered<_>>()
        .filter_map(|ahead| async move { ahead })
        .collect()
        .await;
    let wall_ms = context.clocks.wall_ms();
    let peers_ms = common(&ahead_of, voters.len()).map(|it| wall_ms.saturating_sub_signed(it));
    let verdict = if is_unset(system_time(wall_ms)) {
        Verdict::Unset
    } else {
        judge(ahead_of, voters.len(), voters.contains(&context.id))
    };
    (verdict, peers_ms)
}

/// One of these differences that is close to those of more than half of `voters`.
fn common(ahead_ms: &[i64], voters: usize) -> Option<i64> {
    ahead_ms.iter().copied().find(|one| {
        let is_near = |other: &&i64| one.abs_diff(**other) <= CLOCK_APART_MS;
        2 * ahead_ms.iter().filter(is_near).count() > voters
    })
}

/// Measures by how many milliseconds this node's clock is ahead of a peer's. The error is at most half
/// the round trip. `None` also if the peer's clock was never set.
async fn ahead_of(context: &NodeContext, peer: &PeerNode) -> Option<i64> {
    let mut client = context.peers.client(peer).ok()?;
    let asked_ms = context.clocks.wall_ms();
    let question = request_within(peer::ClockRequest {}, REQUEST_TIMEOUT);
    let answer = client.clock(question).await.ok()?.into_inner();
    if is_unset(system_time(answer.time_ms)) {
        return None;
    }
    let middle_ms = asked_ms.midpoint(context.clocks.wall_ms());
    let apart = i128::from(middle_ms) - i128::from(answer.time_ms);
    Some(i64::try_from(apart).unwrap_or(if apart > 0 { i64::MAX } else { i64::MIN }))
}

/// Evaluates the differences to the voters that responded, out of `voters` in total. `votes` says whether
/// this node is a voter itself.
fn judge(mut ahead_ms: Vec<i64>, voters: usize, votes: bool) -> Verdict {
    let own = usize::from(votes);
    let is_most = |count: usize| count * 2 > voters;
    if voters == 0 {
        return Verdict::Unknown;
    }
    let is_near = |ahead: &i64| ahead.unsigned_abs() <= CLOCK_APART_MS;
    let near = ahead_ms.iter().filter(|ahead| is_near(ahead)).count();
    if is_most(own + near) {
        return Verdict::Agrees;
    }
    ahead_ms.retain(|ahead| !is_near(ahead));
    if !is_most(own + ahead_ms.len()) {
        return Verdict::Unknown;
    }
    ahead_ms.sort_unstable();
    let middle = ahead_ms.get(ahead_ms.len() / 2);
    middle.map_or(Verdict::Unknown, |ahead| Verdict::Differs(*ahead))
}

const INTERVAL: Duration = Duration::from_secs(5);
/// Clocks that are behind for a shorter time change nothing.
const CORRECTION_DELAY: Duration = Duration::from_secs(30);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(100), INTERVAL);
const REQUEST_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR: i64 = 3_600_000;

    #[test]
    fn a_clock_agrees_if_it_is_close_to_most_voters() {
        let judged = |ahead_ms: &[i64], voters| judge(ahead_ms.to_vec(), voters, true);
        assert_eq!(judged(&[], 1), Verdict::Agrees);
        assert_eq!(judged(&[200, -300], 3), Verdict::Agrees);
        assert_eq!(judged(&[200, HOUR], 3), Verdict::Agrees, "that one is off");
        assert_eq!(judged(&[200], 3), Verdict::Agrees, "two of three");
        assert_eq!(judged(&[HOUR, HOUR], 3), Verdict::Differs(HOUR));
        let behind = Verdict::Differs(-HOUR);
        assert_eq!(judged(&[-HOUR, 2 * HOUR, -HOUR, 0], 5), behind);
        let either = Verdict::Differs(HOUR);
        assert_eq!(judged(&[HOUR], 2), either, "nobody knows which");
    }

    #[test]
    fn peers_give_the_time_only_as_a_majority() {
        assert_eq!(common(&[HOUR, HOUR + 9], 3), Some(HOUR));
        assert_eq!(common(&[HOUR, -HOUR], 3), None);
        assert_eq!(common(&[HOUR], 2), None);
    }

    #[test]
    fn too_few_responses_give_no_result() {
        let judged = |ahead_ms: &[i64], voters| judge(ahead_ms.to_vec(), voters, true);
        assert_eq!(judged(&[], 3), Verdict::Unknown);
        assert_eq!(judged(&[HOUR], 5), Verdict::Unknown);
        assert_eq!(judged(&[], 0), Verdict::Unknown);
    }

    #[test]
    fn a_learner_does_not_count_its_own_clock() {
        assert_eq!(judge(vec![10, 20], 3, false), Verdict::Agrees);
        assert_eq!(judge(vec![HOUR, HOUR], 3, false), Verdict::Differs(HOUR));
        assert_eq!(judge(vec![10, HOUR], 3, false), Verdict::Unknown);
        assert_eq!(judge(vec![10], 3, false), Verdict::Unknown);
    }
}
