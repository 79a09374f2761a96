//! Expiry times of leases, kept by the leader and not replicated.
//!
//! Invariants:
//!
//! 1. Only monotonic time counts. Changes of the wall clock expire nothing.
//! 2. A new leader gives every lease its full time to live, so a renewal that the old leader
//!    acknowledged is always honored.
//! 3. A lease whose expiry is proposed cannot be renewed until the outcome is known, so no owner is told
//!    "renewed" for a lease that expires.
//! 4. After a pause of the whole process, leases are extended by it, because their owners could not
//!    renew them.

use std::{
    collections::{BTreeSet, HashMap},
    time::{Duration, Instant},
};

use holdfast_core::{Lease, State};
use holdfast_proto::{LeaseId, Timestamp};
use parking_lot::Mutex;

/// The expiry times of all leases. Active only while the node is the leader.
#[derive(Debug, Default)]
pub(crate) struct Renewals {
    active: Mutex<Option<Active>>,
}

#[derive(Debug)]
struct Active {
    term: u64,
    leases: HashMap<LeaseId, Known>,
    /// Without the leases whose expiry is proposed.
    deadlines: BTreeSet<(Instant, LeaseId)>,
    /// The leases of the state that was compared last, as [`State::leases_hash`]. `None`: compare again.
    compared: Option<[u64; 4]>,
}

/// One grant of a lease. The id of a revoked lease can be granted again, which is another grant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) struct Grant {
    pub(crate) ttl: Duration,
    pub(crate) at: Timestamp,
}

impl Grant {
    pub(crate) fn of(lease: &Lease) -> Self {
        Self {
            ttl: Duration::from_millis(lease.ttl_ms),
            at: lease.granted_at,
        }
    }
}

#[derive(Clone, Copy, Debug)]
struct Known {
    grant: Grant,
    clock: Clock,
}

#[derive(Clone, Copy, Debug)]
enum Clock {
    Until(Instant),
    Expiring,
}

/// The result of a renewal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Renewal {
    /// The time to live starts again.
    Renewed,
    /// Its expiry is proposed: wait for the outcome, then check again.
    Expiring,
    /// This node is not the leader, or not ready yet.
    NotRunning,
}

impl Renewals {
    /// Starts in `term`, with the full time to live for every lease.
    pub(crate) fn start(
        &self,
        term: u64,
        leases: impl Iterator<Item = (LeaseId, Grant)>,
        now: Instant,
    ) {
        let mut active = Active {
            term,
            leases: HashMap::new(),
            deadlines: BTreeSet::new(),
            compared: None,
        };
        for (lease, grant) in leases {
            active.set(lease, grant, now + grant.ttl);
        }
        *self.active.lock() = Some(active);
    }

    /// Stops when the node is no longer the leader.
    pub(crate) fn stop(&self) {
        *self.active.lock() = None;
    }

    /// The term in which it was started, if it is active.
    pub(crate) fn term(&self) -> Option<u64> {
        self.active.lock().as_ref().map(|active| active.term)
    }

    /// Whether it is active and knows a lease.
    pub(crate) fn has_leases(&self) -> bool {
        let active = self.active.lock();
        active.as_ref().is_some_and(|it| !it.leases.is_empty())
    }

    /// Adds leases that were granted since, and removes those that no longer exist.
    pub(crate) fn follow(&self, state: &State, now: Instant) {
        let hash = Some(state.leases_hash());
        if let Some(active) = self.active.lock().as_mut()
            && std::mem::replace(&mut active.compared, hash) == hash
        {
            return;
        }
        let leases = state.leases().map(|(id, lease)| (id, Grant::of(lease)));
        self.reconcile(&leases.collect(), now);
    }

    fn reconcile(&self, leases: &HashMap<LeaseId, Grant>, now: Instant) {
        let mut guard = self.active.lock();
        let Some(active) = guard.as_mut() else {
            return;
        };
        let gone: Vec<LeaseId> = active
            .leases
            .keys()
            .filter(|lease| !leases.contains_key(lease))
            .copied()
            .collect();
        for lease in gone {
            active.forget(lease);
        }
        for (&lease, &grant) in leases {
            let known = active.leases.get(&lease);
            if known.is_none_or(|known| known.grant != grant) {
                active.set(lease, grant, now + grant.ttl);
            }
        }
    }

    /// Renews `lease` for its full time to live from `now`.
    pub(crate) fn renew(&self, lease: LeaseId, grant: Grant, now: Instant) -> Renewal {
        let mut guard = self.active.lock();
        let Some(active) = guard.as_mut() else {
            return Renewal::NotRunning;
        };
        let known = active.leases.get(&lease);
        if known.is_some_and(|known| known.grant == grant && matches!(known.clock, Clock::Expiring))
        {
            return Renewal::Expiring;
        }
        active.set(lease, grant, now + grant.ttl);
        Renewal::Renewed
    }

    /// Marks expired leases as expiring and returns them, with the term for the proposal.
    pub(crate) fn due(&self, now: Instant, most: usize) -> Option<(u64, Vec<(LeaseId, Grant)>)> {
        let mut guard = self.active.lock();
        let active = guard.as_mut()?;
        let mut due = Vec::new();
        while due.len() < most
            && let Some(&(deadline, lease)) = active.deadlines.first()
            && deadline <= now
        {
            active.deadlines.pop_first();
            if let Some(known) = active.leases.get_mut(&lease) {
                known.clock = Clock::Expiring;
                due.push((lease, known.grant));
            }
        }
        (!due.is_empty()).then_some((active.term, due))
    }

    /// Removes `leases` after their expiry was applied or refused. [`Renewals::follow`] adds those
    /// that still exist again, with their full time to live.
    pub(crate) fn settled(&self, term: u64, leases: &[(LeaseId, Grant)]) {
        if let Some(active) = self.active.lock().as_mut()
            && active.term == term
        {
            active.compared = None;
            for (lease, grant) in leases {
                if active
                    .leases
                    .get(lease)
                    .is_some_and(|known| known.grant == *grant)
                {
                    active.forget(*lease);
                }
            }
        }
    }

    /// Returns the remaining time of `lease`, or `None` if this node is not the leader or does not know
    /// this grant yet.
    pub(crate) fn remaining(&self, lease: LeaseId, grant: Grant, now: Instant) -> Option<Duration> {
        let guard = self.active.lock();
        let known = guard.as_ref()?.leases.get(&lease)?;
        if known.grant != grant {
            return None;
        }
        match known.clock {
            Clock::Until(deadline) => Some(deadline.saturating_duration_since(now)),
            Clock::Expiring => Some(Duration::ZERO),
        }
    }

    /// Extends every lease by a pause of the process.
    pub(crate) fn postpone(&self, pause: Duration) {
        if let Some(active) = self.active.lock().as_mut() {
            let moved: Vec<_> = active.deadlines.iter().copied().collect();
            for (deadline, lease) in moved {
                if let Some(known) = active.leases.get(&lease).copied() {
                    active.set(lease, known.grant, deadline + pause);
                }
            }
        }
    }
}

impl Active {
    fn set(&mut self, lease: LeaseId, grant: Grant, deadline: Instant) {
        self.forget(lease);
        let clock = Clock::Until(deadline);
        self.leases.insert(lease, Known { grant, clock });
        self.deadlines.insert((deadline, lease));
    }

    fn forget(&mut self, lease: LeaseId) {
        if let Some(Known {
            clock: Clock::Until(before),
            ..
        }) = self.leases.remove(&lease)
        {
            self.deadlines.remove(&(before, lease));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const TTL: Duration = Duration::from_secs(10);

    fn grant() -> Grant {
        granted_at(1)
    }

    fn granted_at(ms: u64) -> Grant {
        Grant {
            ttl: TTL,
            at: Timestamp::from_millis(ms),
        }
    }

    fn lease(number: u64) -> LeaseId {
        LeaseId::new(number).unwrap()
    }

    #[test]
    fn a_new_leader_gives_every_lease_its_full_time() {
        let renewals = Renewals::default();
        let start = Instant::now();
        renewals.start(3, [(lease(1), grant())].into_iter(), start);
        let late = start + TTL - Duration::from_millis(1);
        assert_eq!(renewals.due(late, 10), None);
        renewals.start(4, [(lease(1), grant())].into_iter(), late);
        assert_eq!(renewals.due(start + TTL, 10), None);
        assert_eq!(
            renewals.due(late + TTL, 10),
            Some((4, vec![(lease(1), grant())]))
        );
    }

    #[test]
    fn a_renewal_counts_from_its_arrival() {
        let renewals = Renewals::default();
        let start = Instant::now();
        renewals.start(1, [(lease(1), grant())].into_iter(), start);
        let half = start + TTL / 2;
        assert_eq!(renewals.renew(lease(1), grant(), half), Renewal::Renewed);
        assert_eq!(renewals.due(start + TTL, 10), None);
        assert_eq!(
            renewals.remaining(lease(1), grant(), start + TTL),
            Some(TTL / 2)
        );
    }

    #[test]
    fn an_expiring_lease_cannot_be_renewed() {
        let renewals = Renewals::default();
        let start = Instant::now();
        renewals.start(1, [(lease(1), grant())].into_iter(), start);
        assert!(renewals.due(start + TTL, 10).is_some());
        assert_eq!(
            renewals.renew(lease(1), grant(), start + TTL),
            Renewal::Expiring
        );
        assert_eq!(renewals.due(start + TTL, 10), None, "proposed once");
        renewals.settled(1, &[(lease(1), grant())]);
        assert_eq!(
            renewals.renew(lease(1), grant(), start + TTL),
            Renewal::Renewed
        );
    }

    #[test]
    fn a_follower_renews_no_lease() {
        let renewals = Renewals::default();
        let now = Instant::now();
        assert_eq!(renewals.renew(lease(1), grant(), now), Renewal::NotRunning);
        renewals.start(1, std::iter::empty(), now);
        renewals.stop();
        assert_eq!(renewals.renew(lease(1), grant(), now), Renewal::NotRunning);
        assert_eq!(renewals.term(), None);
    }

    #[test]
    fn granted_leases_are_added_and_revoked_ones_removed() {
        let renewals = Renewals::default();
        let now = Instant::now();
        renewals.start(1, [(lease(1), grant())].into_iter(), now);
        renewals.reconcile(&HashMap::from([(lease(2), grant())]), now);
        assert_eq!(
            renewals.due(now + TTL, 10),
            Some((1, vec![(lease(2), grant())]))
        );
    }

    #[test]
    fn an_id_that_is_granted_again_has_its_full_time() {
        let renewals = Renewals::default();
        let start = Instant::now();
        renewals.start(1, [(lease(1), grant())].into_iter(), start);
        let half = start + TTL / 2;
        let again = granted_at(2);
        assert_eq!(renewals.remaining(lease(1), again, half), None);
        renewals.reconcile(&HashMap::from([(lease(1), again)]), half);
        assert_eq!(renewals.due(start + TTL, 10), None);
        assert_eq!(renewals.remaining(lease(1), again, half), Some(TTL));
    }

    #[test]
    fn a_pause_of_the_process_extends_leases() {
        let renewals = Renewals::default();
        let start = Instant::now();
        renewals.start(1, [(lease(1), grant())].into_iter(), start);
        renewals.postpone(Duration::from_secs(5));
        assert_eq!(renewals.due(start + TTL, 10), None);
        assert!(
            renewals
                .due(start + TTL + Duration::from_secs(5), 10)
                .is_some()
        );
    }
}
