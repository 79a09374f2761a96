//! How often this node has seen each member fail or restart.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use holdfast_proto::v1;
use parking_lot::Mutex;

/// By member id.
#[derive(Default)]
pub(crate) struct Failures(Mutex<BTreeMap<u64, Series>>);

/// Failures that are less than [`QUIET`] apart.
#[derive(Default)]
struct Series {
    /// The process that answered the last check.
    instance: Option<u64>,
    count: u32,
    last_at: Option<Instant>,
}

impl Failures {
    /// Compares a status with the previous one.
    pub(crate) fn observe(&self, status: &v1::StatusResponse, now: Instant) {
        let mut all = self.0.lock();
        let before = all.values().filter(|one| one.instance.is_some()).count();
        // If several peers vanish at once and none is left, the fault is probably here.
        let is_cut_off =
            before > 2 && status.members.iter().filter(|row| row.reachable).count() == 1;
        let mut earlier = std::mem::take(&mut *all);
        for row in &status.members {
            let Some(member) = &row.member else { continue };
            let mut series = earlier.remove(&member.id).unwrap_or_default();
            if series.last_at.is_some_and(|at| now - at >= QUIET) {
                series.count = 0;
            }
            let instance = row.report.as_ref().map_or(0, |report| report.instance);
            let instance = row.reachable.then_some(instance);
            if series.instance.is_some() && series.instance != instance && !is_cut_off {
                (series.count, series.last_at) = (series.count + 1, Some(now));
            }
            all.insert(member.id, Series { instance, ..series });
        }
    }

    /// The members that keep failing.
    pub(crate) fn flapping(&self) -> Vec<u64> {
        let all = self.0.lock();
        let flapping = all.iter().filter(|(_, series)| series.count >= FLAPPING);
        flapping.map(|(id, _)| *id).collect()
    }
}

/// More than an upgrade and a reboot.
const FLAPPING: u32 = 3;
const QUIET: Duration = Duration::from_secs(5 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    /// The seconds at which node 1 reports flapping. `peers` returns the instances of nodes 2 and 3, or 0 if down.
    fn reported(peers: fn(u64) -> [u64; 2]) -> Vec<u64> {
        let (failures, start) = (Failures::default(), Instant::now());
        let is_reported = |second: &u64| {
            let mut status = v1::StatusResponse::default();
            for (id, instance) in (1..).zip([1].into_iter().chain(peers(*second))) {
                let mut row = v1::MemberStatus::default();
                row.member.get_or_insert_default().id = id;
                row.report.get_or_insert_default().instance = instance;
                row.reachable = instance != 0;
                status.members.push(row);
            }
            failures.observe(&status, start + Duration::from_secs(*second));
            !failures.flapping().is_empty()
        };
        (0..1_200).step_by(3).filter(is_reported).collect()
    }

    #[test]
    fn flapping_lasts_from_the_third_failure_until_five_minutes_after_the_last() {
        let mostly_down = reported(|second| [1, u64::from(second % 31 < 6 || second > 300)]);
        assert_eq!(mostly_down, Vec::from_iter((69..585).step_by(3)));
        assert_eq!(reported(|second| [0, u64::from(second % 31 < 6)])[0], 69);
        assert_eq!(
            reported(|second| [1, 1 + second / 6])[0],
            18,
            "quick restarts"
        );
    }

    #[test]
    fn occasional_restarts_and_own_faults_are_not_flapping() {
        assert!(reported(|second| [1, [1, 0, 2, 0, 3][(second as usize / 10).min(4)]]).is_empty());
        assert!(reported(|second| [1 + second / 310; 2]).is_empty());
        assert!(reported(|second| [u64::from(second % 31 < 6); 2]).is_empty());
    }
}
