//! Notices the end of a unit that systemd still calls active, as it does with those of init scripts.
//!
//! A unit that had processes, and has none, has ended, unless it is oneshot or its health check passes.

use std::collections::BTreeSet;

/// The units that are known to work with processes which systemd does not watch.
#[derive(Debug, Default)]
pub struct Census(BTreeSet<String>);

/// What runs in an active unit that is not oneshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Processes {
    /// Nothing.
    None,
    /// Its main process. That may only launch a service that runs elsewhere, as in a container.
    Watched,
    /// Processes whose end systemd would not notice.
    Unwatched,
}

impl Census {
    /// These units had processes when their app was added.
    pub fn new(units: impl IntoIterator<Item = String>) -> Self {
        Self(BTreeSet::from_iter(units))
    }

    /// Takes note of one look at a unit. `is_healthy` is `None` without a health check.
    pub fn has_ended(&mut self, unit: &str, found: Processes, is_healthy: Option<bool>) -> bool {
        if found == Processes::Unwatched && is_healthy != Some(false) {
            self.0.insert(unit.to_owned());
        }
        found == Processes::None && self.0.contains(unit) && is_healthy != Some(true)
    }
}

#[cfg(test)]
mod tests {
    use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

    use super::*;

    /// What an init script shows while its daemon works or is ill, with the result of the health check.
    const SCRIPT: &[(Processes, bool)] =
        &[(Processes::Unwatched, true), (Processes::Unwatched, false)];
    /// Its script leaves a process while the service starts, and the service then runs elsewhere.
    const LAUNCHER: &[(Processes, bool)] = &[
        (Processes::Watched, true),
        (Processes::Unwatched, false),
        (Processes::None, false),
        (Processes::None, true),
    ];

    #[test]
    fn only_a_unit_that_has_worked_with_its_own_processes_ends_without_them() {
        for seed in 0..200 {
            let mut random = StdRng::seed_from_u64(seed);
            let (mut census, mut has_worked) = (Census::default(), false);
            for _ in 0..6 {
                let (found, is_healthy) = *LAUNCHER.choose(&mut random).unwrap();
                assert!(
                    !census.has_ended("launcher", found, Some(is_healthy)),
                    "{seed}"
                );
                let (found, is_healthy) = *SCRIPT.choose(&mut random).unwrap();
                assert!(
                    !census.has_ended("script", found, Some(is_healthy)),
                    "{seed}"
                );
                has_worked |= is_healthy;
                assert_eq!(
                    census.has_ended("script", Processes::None, Some(false)),
                    has_worked,
                    "{seed}"
                );
                assert!(
                    !census.has_ended("script", Processes::None, Some(true)),
                    "{seed}"
                );
            }
        }
    }

    #[test]
    fn without_a_health_check_the_processes_alone_decide() {
        let mut census = Census::new(["added".to_owned()]);
        assert!(census.has_ended("added", Processes::None, None));
        assert!(!census.has_ended("other", Processes::None, None));
        assert!(!census.has_ended("other", Processes::Unwatched, None));
        assert!(census.has_ended("other", Processes::None, None));
    }
}
