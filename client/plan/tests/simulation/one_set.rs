//! What a set does in the situations that the simulated cluster does not have.

use std::assert_matches;

use holdfast_plan::set::{
    Built, Event, Evidence, Health, Hook, Offer, Outcome, Peer, Progress, Purpose, Rules, Stored,
    Task, Turns, Unit, UnitKind,
};

use crate::{
    rig::{Rig, app, built, certificate, refusal, refuse_reload_of_11, restarted, rules, running},
    world::seconds,
};

#[test]
fn a_harmless_failure_is_repeated_with_growing_pauses_up_to_its_limit() {
    let mut rig = Rig::new(Rules {
        attempts: Some(3),
        ..rules()
    });
    assert!(rig.report().lacks_proof && rig.report().is_tried);
    rig.answer = refuse_reload_of_11;
    assert_eq!(
        rig.push(11).wait(2.0),
        "Change 11, Reload, Search 10, Reload"
    );
    assert!(rig.report().has_working_fallback);
    for time in [4.0, 900.0] {
        assert_eq!(rig.wait(time), "Advance 11, Reload, Return 10, Reload");
    }
    assert_eq!(rig.push(12).wait(1.0), "Change 12, Reload");
    assert_eq!(rig.kept(), [10, 12]);
}

#[test]
fn the_hook_of_an_app_gets_one_second_try() {
    let mut rig = Rig::new(app());
    rig.answer = refuse_reload_of_11;
    let tasks = "Change 11, Reload, Search 10, Reload, Advance 11, Reload, Return 10, Reload";
    assert_eq!(rig.push(11).wait(900.0), tasks);
    rig.shelf[0] = Stored::Unusable;
    assert!(
        rig.wait(60.0).starts_with("Change 11"),
        "nothing can take their place"
    );
}

#[test]
fn a_stopped_service_gets_the_newest_files_unless_another_node_has_rejected_them() {
    let mut rig = Rig::new(Rules {
        attempts: Some(2),
        ..rules()
    });
    rig.answer = |task, _| (*task == Task::Reload).then(refusal);
    assert_eq!(
        rig.push(11).wait(900.0),
        "Change 11, Reload, Search 10, Reload, Retry 11, Reload, Reload"
    );
    let why = "no".to_owned();
    assert_eq!(
        rig.report().progress,
        Progress::Failed {
            attempts: 2,
            why,
            has_given_up: true
        }
    );
    rig.answer =
        |task, _| (*task == Task::Reload).then(|| Outcome::RefusedElsewhere(String::new()));
    assert_eq!(
        rig.push(12).wait(900.0),
        "Change 12, Reload, Return 10, Reload, Reload"
    );
}

#[test]
fn refused_files_are_checked_again_and_damage_is_repaired_from_the_shelf() {
    let mut rig = Rig::new(Rules {
        has_check: true,
        ..rules()
    });
    rig.answer = |task, _| (*task == Task::Vet(holdfast_plan::set::Source::Newest)).then(refusal);
    assert_eq!(rig.push(11).wait(7.0), "Vet 11, Vet 11, Vet 11");
    let report = rig.report();
    assert_eq!(
        (
            report.revision,
            report.offered,
            report.problem.unwrap().as_str()
        ),
        (10, 11, "no")
    );
    rig.inspection.damage = Some("gone".to_owned());
    assert_eq!(rig.wait(5.0), "Vet 10, Return 10, Reload");
    rig.answer = |_, _| None;
    assert_eq!(rig.wait(5.0), "Vet 11, Change 11, Reload");
    assert_eq!(rig.report().problem, None);
}

#[test]
fn an_interrupted_installation_gets_no_hook_and_is_repeated() {
    let mut rig = Rig::new(rules());
    rig.answer = |task, _| {
        matches!(task, Task::Install(..)).then(|| Outcome::Interrupted("full".to_owned()))
    };
    assert_eq!(rig.push(11).wait(1.0), "Change 11, Return 10");
    assert!(rig.report().damage.is_some());
    rig.answer = |_, _| None;
    assert_eq!(rig.wait(2.0), "Change 11, Reload");
}

#[test]
fn older_files_are_accepted_only_from_a_server() {
    let mut rig = Rig::new(rules());
    let cached = Built {
        is_confirmed: false,
        ..built(5)
    };
    assert_eq!(rig.offer(Offer::Files(cached)).wait(60.0), "");
    assert!(rig.report().problem.unwrap().contains("revision 5"));
    assert_eq!(rig.push(5).wait(1.0), "Change 5, Reload");
    assert_eq!(rig.kept(), [5]);
    let why = "a key is missing".to_owned();
    rig.offer(Offer::Unavailable {
        revision: 6,
        is_confirmed: true,
        why: why.clone(),
    });
    assert_eq!(rig.wait(1.0), "");
    assert_eq!((rig.report().offered, rig.report().problem), (6, Some(why)));
}

#[test]
fn a_shelf_that_cannot_be_read_is_not_written() {
    let mut rig = Rig::new(rules());
    let why = "no server answers".to_owned();
    rig.wait(60.0);
    rig.shelf = Default::default();
    rig.offer(Offer::Unavailable {
        revision: 0,
        is_confirmed: false,
        why,
    })
    .wait(60.0);
    assert_eq!(rig.kept(), [0; 0]);
}

#[test]
fn values_that_keep_changing_are_built_after_ten_times_their_pause() {
    let mut rig = Rig::new(rules());
    for revision in 11..=22 {
        assert_eq!(rig.push(revision).wait(0.08), "");
    }
    assert_eq!(rig.push(23).wait(0.08), "Change 23, Reload");
}

#[test]
fn files_without_a_service_or_a_way_back_are_proven_at_once() {
    let mut rig = Rig::new(Rules {
        hook: Hook::None,
        ..rules()
    });
    assert_eq!(rig.push(11).wait(1.0), "Change 11");
    assert_eq!((rig.report().proven, rig.kept()), (11, vec![11]));

    let mut rig = Rig::new(rules());
    let mut trust = built(11);
    trust.files.is_irreversible = true;
    rig.answer = refuse_reload_of_11;
    assert_eq!(
        rig.offer(Offer::Files(trust)).wait(2.0),
        "Change 11, Reload, Reload"
    );
    rig.answer = |_, _| None;
    rig.wait(5.0);
    assert_eq!((rig.report().proven, rig.kept()), (11, vec![11]));
}

#[test]
fn a_certificate_waits_for_its_turn_is_probed_and_is_removed() {
    let mut rig = Rig::new(certificate());
    let peer = Peer {
        instance: "n1".to_owned(),
        has_succeeded: false,
        is_spare: false,
    };
    let turns = Some(Turns {
        own: "n2".to_owned(),
        peers: vec![peer],
    });
    let installed = Built {
        turns: turns.clone(),
        ..built(10)
    };
    rig.offer(Offer::Files(installed)).wait(1.0);
    assert_eq!(rig.report().waits_for, None);
    assert_eq!(
        rig.offer(Offer::Files(Built { turns, ..built(11) }))
            .wait(299.0),
        ""
    );
    assert_eq!(
        (rig.report().waits_for.as_deref(), rig.report().offered),
        (Some("n1"), 11)
    );
    rig.answer = |task, _| (*task == Task::Probe).then(refusal);
    assert_eq!(
        rig.wait(1.5),
        "Change 11, Reload, Probe, Search 10, Reload, Probe"
    );
    assert!(
        rig.report()
            .problem
            .unwrap()
            .starts_with("the previous certificate")
    );
    assert!(rig.wait(2.0).contains("Advance 11"));
    assert_eq!(rig.offer(Offer::Deleted).wait(0.2), "Remove");
    assert_eq!((rig.report().revision, rig.kept()), (0, vec![]));
}

#[test]
fn an_ending_agent_aborts_a_probe_completes_a_restart_and_begins_no_change() {
    let mut rig = Rig::new(certificate());
    rig.hangs = |task| *task == Task::Probe;
    rig.push(11).wait(1.0);
    assert!(rig.planner.is_busy());
    assert_eq!(
        rig.handle(holdfast_plan::Event::Ending).push(12).wait(60.0),
        "Abort"
    );
    assert!(!rig.planner.is_busy());

    let mut rig = Rig::new(restarted());
    rig.hangs = |task| *task == Task::Stop;
    rig.push(11).wait(1.0);
    rig.handle(holdfast_plan::Event::Ending)
        .tell(Event::Done(Outcome::Succeeded));
    assert_eq!(rig.wait(1.0), "Reinstall, Start");
}

#[test]
fn a_closed_set_says_why_and_does_nothing() {
    let mut rig = Rig::new(rules());
    assert_eq!(
        rig.tell(Event::Closed("in use".to_owned()))
            .push(11)
            .wait(60.0),
        ""
    );
    assert_eq!(rig.report().problem.as_deref(), Some("in use"));
}

#[test]
fn a_start_that_the_unit_refuses_is_a_failure() {
    let mut rig = Rig::new(restarted());
    rig.answer = |task, installed| (*task == Task::Start && installed == 11).then(refusal);
    let tasks = rig.push(11).wait(900.0).replace("Stop, Reinstall, ", "");
    assert_eq!(
        tasks,
        "Change 11, Start, Search 10, Start, Advance 11, Start, Return 10, Start"
    );
    assert!(rig.report().problem.unwrap().ends_with("did not start: no"));
}

#[test]
fn ill_health_without_a_unit_repeats_the_hook_and_gets_more_time_in_each_search() {
    let mut rig = Rig::new(Rules {
        health_interval: Some(seconds(1.0)),
        ..rules()
    });
    rig.observation.health = Some(Err("ill".to_owned()));
    assert_eq!(rig.push(11).wait(0.2), "Change 11, Reload");
    assert_eq!(rig.report().health, Some(Health::Unchecked));
    assert_eq!(rig.wait(10.0), "");
    assert_eq!(
        rig.report().health,
        Some(Health::Unhealthy("ill".to_owned()))
    );
    for tasks in [
        "Reload",
        "Search 10, Reload",
        "Retry 11, Reload",
        "",
        "Search 10, Reload",
    ] {
        assert_eq!(rig.wait(60.0), tasks);
    }
}

#[test]
fn a_start_excuses_failed_checks_and_a_stop_is_no_failure() {
    let mut rig = Rig::new(Rules {
        health_interval: Some(seconds(5.0)),
        unit: Some(UnitKind::Local),
        ..rules()
    });
    rig.push(11).wait(10.0);
    rig.observation.health = Some(Err("ill".to_owned()));
    for unit in [Unit::Changing, running(1)] {
        rig.observation.unit = Some(unit);
        assert_eq!(rig.wait(25.0), "");
        assert_eq!(rig.report().health, Some(Health::Unchecked));
    }
    assert_eq!(rig.report().evidence, Some(Evidence::Started));
    rig.observation.unit = Some(Unit::Stopped);
    assert_eq!(rig.wait(900.0), "");
    assert_matches!(rig.report().health, Some(Health::Unhealthy(_)));
}

#[test]
fn the_command_of_an_app_may_restart_it_and_so_excuses_failed_checks() {
    let mut rig = Rig::new(Rules {
        health_interval: Some(seconds(1.0)),
        ..app()
    });
    rig.push(11).wait(0.2);
    rig.observation.health = Some(Err("ill".to_owned()));
    assert_eq!(rig.wait(30.0), "");
    assert_eq!(rig.report().health, Some(Health::Unchecked));
    assert_eq!(rig.report().evidence, Some(Evidence::Signalled));
}

#[test]
fn a_unit_is_watched_closely_only_for_ten_minutes() {
    let mut rig = Rig::new(restarted());
    for per_minute in [30, 2] {
        rig.observations = 0;
        rig.wait(60.0);
        assert_eq!(rig.observations, per_minute);
        rig.wait(600.0);
    }
}

#[test]
fn a_failed_start_is_reported_before_its_second_try() {
    let mut rig = Rig::new(restarted());
    rig.answer = |task, installed| (*task == Task::Start && installed == 11).then(refusal);
    rig.hangs = |task| matches!(task, Task::Install(_, Purpose::Advance));
    rig.push(11).wait(10.0);
    assert!(rig.planner.is_busy() && rig.report().problem.is_some());
}

#[test]
fn an_ending_agent_does_not_wait_for_the_store() {
    let mut rig = Rig::new(rules());
    rig.hangs = |task| *task == Task::Build;
    rig.push(11).wait(1.0);
    assert_eq!(rig.handle(holdfast_plan::Event::Ending).wait(0.0), "Abort");
}

#[test]
fn a_failing_hook_gets_no_secret_from_before_the_last_that_has_worked() {
    let with_secret = |revision, secret| {
        let mut built = built(revision);
        built.files.secret = Some(secret);
        Offer::Files(built)
    };
    for restarts in [false, true] {
        let mut rig = Rig::new(Rules {
            health_interval: Some(seconds(1.0)),
            attempts: Some(1),
            ..rules()
        });
        rig.observation.health = Some(Ok(()));
        for (revision, secret) in [(11, 11), (12, 12), (13, 12), (16, 16)] {
            rig.offer(with_secret(revision, secret)).wait(5.0);
        }
        rig.answer = |task, _| (*task == Task::Reload).then(refusal);
        rig.offer(with_secret(17, 17));
        if restarts {
            rig.crash();
        }
        // Revision 10 has no secret.
        assert_eq!(
            rig.wait(60.0).replace(", Reload", ""),
            "Change 17, Search 16, Search 10, Retry 17"
        );
    }
}
