//! What a service with failover does in the situations that the simulated cluster does not have.

use holdfast_model::service::Service;
use holdfast_plan::{
    service::{Event, Process},
    set::{self, Health, Hook, Kind, Outcome, Rules, Task},
};

use crate::{
    rig::{Rig, edit, refusal, refuse_reload_of_11, rules},
    seat::holder,
};

fn spare(rules: Rules) -> Rig {
    let mut rig = Rig::new(Rules {
        service: Some(0),
        ..rules
    });
    rig.tell_service(Event::Setup(None));
    rig.tell_service(Event::Lease(Some(holder(1, 0).lease)))
        .wait(1.0);
    rig
}

/// The node has taken over, although it has got no answer.
fn active(rules: Rules) -> Rig {
    let mut rig = spare(rules);
    assert_eq!(rig.change_record(hold).wait(10.0), "Launch 5");
    rig
}

fn hold(record: &mut Service) {
    record.holder = Some(holder(1, 5));
}

fn has_worked(revision: u64) -> impl FnOnce(&mut Service) {
    move |record| record.state.worked = [(rules().name, revision)].into()
}

fn obstacle(rig: &Rig) -> &str {
    rig.planner
        .service(0)
        .obstacle
        .as_ref()
        .map_or("", |it| &it.why)
}

#[test]
fn a_tenure_that_a_recovery_brings_back_is_released_and_not_continued() {
    let mut rig = active(rules());
    assert!(!rig.planner.is_busy());
    rig.tell_service(Event::Process(Process::Expired));
    assert_eq!(rig.wait(1.0), "Stop Planned, Release Deadline");
    assert_eq!(rig.change_record(hold).wait(1.0), "Release Deadline");
}

#[test]
fn older_files_will_do_if_the_holder_uses_them_and_the_node_is_not_at_fault() {
    let mut rig = spare(rules());
    rig.answer = |task, _| matches!(task, Task::Install(..)).then(refusal);
    rig.push(11).wait(1.0);
    assert!(obstacle(rig.change_record(has_worked(11))).contains("not up to date"));

    let mut rig = spare(rules());
    rig.answer = |task, _| matches!(task, Task::Install(..)).then(refusal);
    rig.push(11).wait(1.0);
    assert_eq!(obstacle(rig.change_record(has_worked(10))), "");
    rig.answer =
        |task, _| matches!(task, Task::Install(..)).then(|| Outcome::Failed(String::new()));
    rig.wait(5.0);
    assert!(obstacle(&rig).contains("not up to date"));
}

#[test]
fn only_the_last_holder_starts_with_outdated_files_when_no_other_node_can() {
    let mut rig = spare(rules());
    assert_eq!(
        rig.change_record(|it| it.holder = None).wait(0.1),
        "TakeOver [0]"
    );

    let mut rig = spare(rules());
    rig.answer = |task, _| matches!(task, Task::Install(..)).then(refusal);
    rig.push(11).wait(1.0);
    assert_eq!(rig.change_record(|it| it.holder = None).wait(0.1), "");
    rig.change_record(|it| it.state.node = Some("n1".to_owned()));
    assert_eq!(rig.wait(0.1), "TakeOver []");
}

#[test]
fn edits_do_not_stand_in_the_way_of_the_last_holder() {
    let kind = Kind::App { captures: false };
    let mut rig = spare(Rules { kind, ..rules() });
    rig.inspection.edits = vec![edit("a", 0)];
    rig.tell(set::Event::Touched).wait(1.0);
    assert!(obstacle(&rig).contains("unpublished edits"));
    rig.change_record(|it| it.state.node = Some("n1".to_owned()));
    assert_eq!(obstacle(&rig), "");
}

#[test]
fn a_spare_is_not_ready_during_a_slow_change() {
    let slow: [fn(&Task) -> bool; 2] = [
        |task| *task == Task::Build,
        |task| matches!(task, Task::Install(..)),
    ];
    for hangs in slow {
        let mut rig = spare(rules());
        rig.hangs = hangs;
        rig.push(11).wait(1.0);
        assert_eq!(obstacle(&rig), "");
        rig.wait(1.0);
        assert!(obstacle(&rig).contains("is being installed"));
    }
}

#[test]
fn a_start_that_times_out_names_the_last_error_of_its_check() {
    let mut rig = spare(rules());
    rig.seat.health = Err("ill".to_owned());
    let tasks = rig.change_record(hold).wait(60.0);
    assert!(tasks.contains("healthy within 60s: ill)"), "{tasks}");
}

#[test]
fn a_failed_guard_is_replaced_after_the_hook_has_ended() {
    let mut rig = active(rules());
    rig.hangs = |task| *task == Task::Reload;
    rig.push(11).wait(1.0);
    rig.tell_service(Event::Process(Process::Unguarded("gone".to_owned())));
    assert_eq!(
        rig.wait(1.0),
        "Stop Failed, (gone), Abort, Reinstall, Launch 5"
    );
}

#[test]
fn a_failed_check_of_the_service_concerns_a_set_only_after_a_change() {
    for (revision, health) in [(10, None), (11, Some(Health::Unchecked))] {
        let mut rig = active(rules());
        rig.push(revision).wait(10.0);
        rig.seat.health = Err("ill".to_owned());
        rig.wait(2.0);
        assert_eq!(rig.report().health, health);
    }
}

#[test]
fn a_holder_proves_files_although_it_cannot_tell_the_others() {
    let mut rig = active(Rules {
        hook: Hook::Restart,
        ..rules()
    });
    rig.change_record(has_worked(10)).push(11).wait(610.0);
    assert_eq!(rig.report().proven, 11);
}

#[test]
fn spares_learn_of_a_harmless_failure_when_it_is_repeated() {
    let mut rig = active(rules());
    rig.answer = refuse_reload_of_11;
    rig.push(11);
    for (time, rejected) in [(1.9, None), (3.5, Some(&11))] {
        rig.wait(time);
        rig.change_record(|_| {});
        assert_eq!(rig.seat.record.state.rejected.get("shop"), rejected);
    }
}
