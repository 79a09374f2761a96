//! Counts what has really happened. A history whose steps were all impossible would pass without testing anything.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::history::Step;

/// How often each kind of step has run, and each situation has occurred.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Coverage(BTreeMap<String, usize>);

/// What a property is about, but no single step brings about.
#[derive(Clone, Copy, Debug)]
pub(super) enum Situation {
    /// No server runs, not even a replica.
    EncryptionInOutage,
    EncryptionByLoneReplica,
    EncryptionWithRetiredVersion,
    WaitForSilentService,
    WaitForSilentReplica,
    RewrapWhileStalled,
    RewrapRefusedInOutage,
    RetirementAfterRewrap,
    RetirementRefusedForHolder,
}

impl Coverage {
    pub(super) fn count_step(&mut self, step: Step) {
        *self.0.entry(kind_of(step)).or_default() += 1;
    }

    pub(super) fn count(&mut self, situation: Situation) {
        *self.0.entry(format!("{situation:?}")).or_default() += 1;
    }

    pub(super) fn add(&mut self, other: Self) {
        for (name, count) in other.0 {
            *self.0.entry(name).or_default() += count;
        }
    }

    pub(super) fn missing(&self) -> Vec<String> {
        let situations = Situation::ALL.map(|it| format!("{it:?}"));
        let all = Step::ALL.map(kind_of).into_iter().chain(situations);
        all.filter(|it| !self.0.contains_key(it)).collect()
    }
}

impl Situation {
    const ALL: [Self; 9] = [
        Self::EncryptionInOutage,
        Self::EncryptionByLoneReplica,
        Self::EncryptionWithRetiredVersion,
        Self::WaitForSilentService,
        Self::WaitForSilentReplica,
        Self::RewrapWhileStalled,
        Self::RewrapRefusedInOutage,
        Self::RetirementAfterRewrap,
        Self::RetirementRefusedForHolder,
    ];
}

fn kind_of(step: Step) -> String {
    let text = format!("{step:?}");
    text.chars().take_while(|it| *it != '(').collect()
}
