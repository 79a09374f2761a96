//! Judges who has run the job. All instances read the clock of this machine.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{Arc, Mutex},
    time::SystemTime,
};

use super::protocol::Work;

/// The work of all instances, each with its machine. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Holders(Arc<Mutex<BTreeSet<(Work, usize)>>>);

impl Holders {
    pub(super) fn record(&self, machine: usize, work: Work) {
        self.0.lock().unwrap().insert((work, machine));
    }

    pub(super) fn has_work_since(&self, start: SystemTime) -> bool {
        let all = self.0.lock().unwrap();
        all.last().is_some_and(|(work, _)| work.at >= start)
    }

    /// No holder works after a later one has begun, and no two machines have the same token.
    pub(super) fn assert_no_overlap(&self) {
        let all = self.0.lock().unwrap();
        for (earlier, later) in all.iter().zip(all.iter().skip(1)) {
            assert!(
                earlier.0.token <= later.0.token,
                "two holders overlap: {earlier:?}, {later:?}"
            );
        }
        let mut owners = BTreeMap::new();
        for (Work { token, .. }, machine) in all.iter() {
            let owner = *owners.entry(token).or_insert(machine);
            assert_eq!(owner, machine, "two machines have the token {token}");
        }
    }

    /// How many machines have held the lock.
    pub(super) fn count(&self) -> usize {
        let all = self.0.lock().unwrap();
        BTreeSet::from_iter(all.iter().map(|(_, machine)| machine)).len()
    }
}
