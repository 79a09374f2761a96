//! A generated reader installs, refuses and checks revisions. What its report proves is compared with what its service has.

use holdfast_proto::v1::{FleetItem, FleetState};
use proptest::{prelude::*, test_runner::RngSeed};

use super::{Evidence, Progress};
use crate::report::ItemKind;

#[derive(Clone, Copy, Debug)]
enum Event {
    Write,
    Install,
    /// A file keeps its old content.
    InstallInPart,
    Refuse,
    GoBack,
    HookEnds(bool),
    CheckEnds(bool),
}

#[derive(Clone, Copy, Debug)]
struct Setup {
    has_hook: bool,
    /// A health check or a probe.
    check: Option<ItemKind<'static>>,
    is_spare: bool,
}

#[derive(Debug, Default)]
struct Machine {
    newest: u64,
    installed: u64,
    is_in_part: bool,
    refused: Option<u64>,
    /// The results with the installed files.
    hook: Option<bool>,
    check: Option<bool>,
    had_failed_check: bool,
}

impl Machine {
    fn handle(&mut self, event: Event, setup: Setup) {
        match event {
            Event::Write => self.newest += 1,
            Event::Install => self.install(self.newest, false),
            Event::InstallInPart => self.install(self.newest, true),
            Event::Refuse if self.newest > self.installed => self.refused = Some(self.newest),
            Event::GoBack if self.installed > 0 => self.install(self.installed - 1, false),
            Event::HookEnds(has_passed) => self.hook = Some(has_passed),
            Event::CheckEnds(has_passed) if self.has_run_hook(setup) => {
                self.check = Some(has_passed);
            }
            _ => {}
        }
    }

    fn install(&mut self, revision: u64, is_in_part: bool) {
        *self = Self {
            newest: self.newest,
            installed: revision,
            is_in_part,
            refused: (is_in_part || revision < self.newest).then_some(self.newest),
            hook: None,
            check: None,
            had_failed_check: self.check == Some(false),
        };
    }

    fn has_run_hook(&self, setup: Setup) -> bool {
        !setup.has_hook || self.hook == Some(true)
    }

    /// Whether its service could do without the values before a revision.
    fn has_loaded(&self, revision: u64, setup: Setup) -> bool {
        let has_files = self.installed >= revision && !self.is_in_part;
        let is_checked = setup.check.is_none() || self.check == Some(true);
        has_files && (setup.is_spare || (self.has_run_hook(setup) && is_checked))
    }

    fn items(&self, setup: Setup) -> Vec<FleetItem> {
        let item = |kind: ItemKind<'_>, failed| FleetItem {
            name: kind.name().to_owned(),
            result: kind.result(),
            failed,
            ..FleetItem::default()
        };
        let mut items = vec![item(ItemKind::Rollouts, false)];
        items.extend(self.is_in_part.then(|| item(ItemKind::Incomplete, false)));
        if setup.is_spare {
            items.push(item(ItemKind::HookNotNeeded, false));
            return items;
        }
        items.extend(match self.hook {
            _ if !setup.has_hook => None,
            None => Some(item(ItemKind::HookNotRun, false)),
            Some(true) => Some(item(ItemKind::HookSucceeded, false)),
            Some(false) => Some(item(ItemKind::Hook, true)),
        });
        match (setup.check, self.check) {
            (None, _) => {}
            (Some(kind), Some(has_passed)) => items.push(item(kind, !has_passed)),
            // The first probe counts as a part of the hook.
            (Some(ItemKind::Served), None) => items.push(item(ItemKind::HookNotRun, false)),
            (Some(_), None) => {
                items.extend(self.had_failed_check.then(|| item(ItemKind::Health, true)));
                items.push(item(ItemKind::HealthUnchecked, false));
            }
        }
        items
    }

    fn progress(&self, revision: u64, items: &[FleetItem]) -> Progress {
        let evidence = Evidence {
            state: match self.refused {
                Some(_) => FleetState::Rejected,
                None => FleetState::Applied,
            },
            revision: self.installed,
            offered: self.refused.unwrap_or(0),
            items,
        };
        evidence.uptake(revision).progress()
    }
}

fn setups() -> impl Strategy<Value = Setup> {
    let checks = [None, Some(ItemKind::Health), Some(ItemKind::Served)];
    let all = (any::<bool>(), 0..checks.len(), prop::bool::weighted(0.2));
    all.prop_map(move |(has_hook, check, is_spare)| Setup {
        has_hook,
        check: checks[check],
        is_spare,
    })
}

fn events() -> impl Strategy<Value = Vec<Event>> {
    let event = prop_oneof![
        3 => Just(Event::Write),
        3 => Just(Event::Install),
        1 => Just(Event::InstallInPart),
        1 => Just(Event::Refuse),
        1 => Just(Event::GoBack),
        4 => prop::bool::weighted(0.7).prop_map(Event::HookEnds),
        4 => prop::bool::weighted(0.7).prop_map(Event::CheckEnds),
    ];
    prop::collection::vec(event, 0..40)
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..ProptestConfig::default() })]

    #[test]
    fn a_revision_counts_as_loaded_exactly_if_the_service_has_loaded_it(
        setup in setups(),
        events in events(),
    ) {
        let mut machine = Machine::default();
        for event in events {
            machine.handle(event, setup);
            let items = machine.items(setup);
            let reversed = Vec::from_iter(items.iter().rev().cloned());
            for revision in 1..=machine.newest {
                let has_loaded = machine.has_loaded(revision, setup);
                let is_checked = setup.check.is_some() && !setup.is_spare;
                let lacks_files = machine.installed < revision || machine.is_in_part;
                let expected = match has_loaded {
                    true if is_checked => Progress::Healthy,
                    true => Progress::Loaded,
                    false if lacks_files && machine.refused >= Some(revision) => Progress::Rejected,
                    false => Progress::Pending,
                };
                for items in [&items, &reversed] {
                    let found = machine.progress(revision, items);
                    prop_assert_eq!(found, expected, "revision {} of {:?}", revision, machine);
                }
            }
        }
    }
}
