//! What a node learns from the one that runs the service.

use holdfast_plan::set::{Event, Offer, Outcome, Rules, Shared, StepBack, Task, Unit, UnitKind};

use crate::{
    files::digest,
    rig::{Rig, app, built, edit, running},
};

fn passive() -> Rig {
    let mut rig = Rig::new(Rules {
        unit: Some(UnitKind::Clustered),
        ..app()
    });
    rig.observation.unit = Some(Unit::Stopped);
    rig.wait(5.0);
    rig
}

fn proof(revision: u64) -> Shared {
    Shared {
        proven: revision,
        is_proven_by_start: true,
        running: revision,
        ..Shared::default()
    }
}

#[test]
fn a_passive_node_follows_the_active_one_and_completes_its_search() {
    let mut rig = passive();
    assert_eq!(rig.push(13).wait(5.0), "Change 13, Reinstall");
    assert!(rig.report().is_spare);
    let shared = Shared {
        proven: 11,
        is_proven_by_start: true,
        running: 12,
        rejected: 13,
        step_back: StepBack::Unconfirmed,
        ..Shared::default()
    };
    assert_eq!(
        rig.tell(Event::Shared(shared)).wait(5.0),
        "Follow 12, Reinstall"
    );
    assert_eq!(rig.report().proven, 11);
    rig.observation.unit = Some(running(1));
    rig.tell(Event::Shared(Shared::default()));
    assert_eq!(rig.wait(5.0), "Advance 13, Stop, Reinstall, Start");
    assert_eq!((rig.report().problem, rig.kept()), (None, vec![11, 12, 13]));
}

#[test]
fn it_goes_back_to_kept_files_that_have_left_the_history_and_saves_in_place_of_the_rejected() {
    let mut rig = passive();
    rig.answer =
        |task, _| matches!(task, Task::Identify(10, _)).then(|| Outcome::Failed(String::new()));
    rig.push(11).wait(5.0);
    let shared = Shared {
        running: 10,
        rejected: 11,
        ..Shared::default()
    };
    assert_eq!(
        rig.tell(Event::Shared(shared)).wait(5.0),
        "Follow 10, Reinstall"
    );
    rig.observation.unit = Some(running(1));
    rig.wait(10.0);
    rig.inspection.edits = vec![edit("a", 0)];
    assert_eq!(
        rig.tell(Event::Touched).wait(1.0),
        "Publish a instead of 11"
    );
}

#[test]
fn it_fetches_the_running_files_while_the_newest_cannot_be_built() {
    let mut rig = passive();
    rig.offer(Offer::Unavailable {
        revision: 13,
        is_confirmed: true,
        why: String::new(),
    });
    let shared = Shared {
        running: 12,
        ..Shared::default()
    };
    assert_eq!(
        rig.tell(Event::Shared(shared)).wait(5.0),
        "Follow 12, Reinstall"
    );
}

#[test]
fn it_fetches_proven_files_with_their_own_templates_unless_a_released_agent_has_proven_them() {
    for (is_proven_by_start, kept) in [(true, [12, 13]), (false, [10, 13])] {
        let (mut rig, mut newest) = (passive(), built(13));
        newest.files.templates = Some(2);
        rig.offer(Offer::Files(newest)).wait(5.0);
        let shared = Shared {
            templates: Some(1),
            is_proven_by_start,
            ..proof(12)
        };
        rig.tell(Event::Shared(shared)).wait(5.0);
        assert_eq!(rig.kept(), kept);
    }
}

#[test]
fn a_proof_counts_for_equal_files_of_an_earlier_revision() {
    let mut rig = passive();
    rig.push(13).wait(5.0);
    rig.answer = |task, _| {
        matches!(task, Task::Identify(12, _)).then(|| Outcome::Identified(digest(10_u64)))
    };
    rig.tell(Event::Shared(proof(12))).wait(5.0);
    assert_eq!((rig.report().proven, rig.kept()), (12, vec![10, 13]));
}

#[test]
fn it_looks_at_its_unit_again_before_it_runs_a_hook() {
    let mut rig = passive();
    rig.observation.unit = Some(running(1));
    rig.wait(5.2);
    rig.observation.unit = Some(Unit::Stopped);
    assert_eq!(rig.push(11).wait(5.0), "Change 11, Reinstall");
}
