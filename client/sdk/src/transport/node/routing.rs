//! The choice of a node for each attempt.

use std::{
    cell::LazyCell,
    sync::{Arc, atomic::Ordering::Relaxed},
};

use super::{Needs, Node, Nodes, Route, link::Readiness};

impl Nodes {
    /// Chooses the node for the next attempt, other than `busy`. `None`: no other is worth an attempt.
    ///
    /// No attempt waits for a connection while another node is readier. The connection opens in the background instead.
    pub(crate) fn pick(
        &self,
        route: Route,
        needs: Needs,
        busy: Option<&Arc<Node>>,
    ) -> Option<Arc<Node>> {
        let turn = LazyCell::new(|| self.next_index.fetch_add(1, Relaxed));
        let is_free = |node: &Arc<Node>| busy.is_none_or(|busy| !Arc::ptr_eq(node, busy));
        let wanted = self.choose(route, needs, || *turn, is_free)?;
        if wanted.is_connected() {
            return Some(wanted);
        }
        let now = self.now_ms();
        let own = wanted.readiness(now);
        let readier = [Readiness::Answers, Readiness::Unknown]
            .into_iter()
            .filter(|level| *level < own)
            .find_map(|level| {
                self.choose(
                    route,
                    needs,
                    || *turn,
                    |it| is_free(it) && it.readiness(now) == level,
                )
            });
        let busy_answers = busy.is_some_and(|busy| busy.readiness(now) == Readiness::Answers);
        let is_futile = busy_answers && own == Readiness::Fails;
        if readier.is_none() && !is_futile {
            return Some(wanted);
        }
        wanted.connect_in_background();
        readier
    }

    /// Follows the route and the circuits. `turn` says where the round-robin begins.
    fn choose(
        &self,
        route: Route,
        needs: Needs,
        turn: impl Fn() -> usize,
        is_free: impl Fn(&Arc<Node>) -> bool,
    ) -> Option<Arc<Node>> {
        let list = self.list.load();
        if list.is_empty() {
            return None;
        }
        let now = self.now_ms();

        if route == Route::Leader {
            let leader = self.leader.load(Relaxed);
            let found = list
                .iter()
                .find(|node| leader != 0 && node.member.load(Relaxed) == leader)
                .filter(|node| !node.is_witness());
            if let Some(node) = found.filter(|node| is_free(node) && node.try_acquire(needs, now)) {
                return Some(Arc::clone(node));
            }
        }
        let next_index = turn() % list.len();
        let round_robin = || {
            list[next_index..]
                .iter()
                .chain(&list[..next_index])
                .filter(|n| is_free(n))
        };
        let serving = || round_robin().filter(|node| !node.is_witness());
        let is_preferred =
            |node: &&Arc<Node>| route == Route::Anywhere || !node.distant.load(Relaxed);
        serving()
            .filter(is_preferred)
            .chain(serving().filter(|node| !is_preferred(node)))
            .find(|node| node.try_acquire(needs, now))
            .or_else(|| serving().min_by_key(|node| node.retry_at_ms(needs)))
            // If only witnesses are known, ask one for the addresses of the other members.
            .or_else(|| {
                round_robin()
                    .next()
                    .filter(|_| list.iter().all(|node| node.is_witness()))
            })
            .cloned()
    }
}
