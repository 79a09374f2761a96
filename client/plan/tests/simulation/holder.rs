//! When the holder of a service restarts it, and when it gives it up.

use holdfast_model::service::{Event as Change, Phase};
use holdfast_plan::service::Event;

use crate::{
    cluster, faults,
    files::{Flaw, SITE, STATE},
    process::{self, Database},
    setup::{Check, PORT, Setup},
    story::{Story, failover},
    world::{Package, seconds},
};

fn is_healthy(story: &Story, node: usize) -> bool {
    let agent = story.world.nodes[node].agent.as_ref().unwrap();
    agent.planner.service(0).is_healthy
}

#[test]
fn the_fourth_failure_moves_the_service_and_ten_good_minutes_forget_them() {
    let mut story = Story::begin(failover());
    for rest in [700.0, 10.0] {
        assert_eq!(story.kill().wait(0.6).starts(), "n1:2");
        assert_eq!(story.wait(5.0).kill().wait(1.0).starts(), "");
        assert_eq!(story.wait(5.0).kill().wait(rest).starts(), "n1:2 n1:2");
    }
    assert_eq!(story.kill().wait(1.0).starts(), "n2:2");
    assert!(
        story.wait(590.0).world.cluster.services[0]
            .state
            .failed
            .contains_key("n1")
    );
    assert!(
        story.wait(20.0).world.cluster.services[0]
            .state
            .failed
            .is_empty()
    );
}

#[test]
fn three_failed_checks_restart_the_service_and_a_slow_restart_moves_it() {
    let mut story = Story::begin(failover());
    story.wait(5.0).world.database = Database::Busy;
    assert!(is_healthy(story.wait(11.5), 0));
    assert_eq!(story.wait(1.5).starts(), "n1:2");
    assert!(!is_healthy(&story, 0));
    assert_eq!(story.wait(8.0).starts(), "");
    assert_eq!(story.wait(55.0).starts(), "n2:2");
    assert_eq!(story.wait(10.0).starts(), "n3:2");
}

#[test]
fn a_hook_excuses_failed_checks_for_the_time_of_a_restart() {
    let mut story = Story::begin(Setup {
        start_time: seconds(9.0),
        ..failover()
    });
    assert_eq!(story.push(Flaw::Hang).starts(), "");
    assert_eq!(story.wait(20.0).starts(), "n1:4");
    // A recent change gets the whole time to start.
    assert_eq!(story.wait(45.0).starts(), "");
    assert_eq!(story.wait(15.0).starts(), "n2:4");
}

#[test]
fn a_paused_service_is_left_to_the_operator() {
    let mut story = Story::begin(failover());
    cluster::record(&mut story.world, 0, &Change::Pause(String::new()));
    assert_eq!(story.kill().wait(100.0).starts(), "");
    assert_eq!(story.world.cluster.services[0].state.phase, Phase::Failing);
    let running = Event::Process(holdfast_plan::service::Process::Running);
    story.restart().world.tell_service(0, 0, running);
    assert!(is_healthy(story.wait(5.0), 0));
    story.kill().wait(5.0).starts();
    cluster::record(&mut story.world, 0, &Change::Resume);
    assert_eq!(story.wait(1.0).starts(), "n1:2");
}

#[test]
fn a_move_whose_target_fails_returns_at_once() {
    let mut story = Story::begin(failover());
    faults::fail_one_start(&mut story.world, 2);
    faults::move_service(&mut story.world, 1);
    assert_eq!(story.wait(1.0).starts(), "n3:2 n1:2");
}

#[test]
fn a_shutdown_hands_the_service_over_and_a_stop_does_not() {
    let mut story = Story::begin(failover());
    story.world.tell_service(0, 0, Event::Shutdown);
    assert_eq!(story.wait(1.0).starts(), "n2:2");
    cluster::record(&mut story.world, 0, &Change::Stop(String::new()));
    assert_eq!(story.wait(60.0).starts(), "");
    assert_eq!(
        story.world.nodes[1].processes[0].state,
        process::State::Stopped
    );
}

#[test]
fn a_new_agent_adopts_the_service() {
    let mut story = Story::begin(failover());
    story.push(Flaw::None).world.crash_agent(0);
    assert_eq!(story.wait(30.0).starts(), "");
    assert!(is_healthy(&story, 0));
}

#[test]
fn the_service_moves_back_to_a_preferred_node_that_has_been_ready_for_a_while() {
    let mut story = Story::begin(Setup {
        move_back: Some(seconds(30.0)),
        ..failover()
    });
    faults::move_service(&mut story.world, 0);
    assert_eq!(story.wait(29.0).starts(), "n2:2");
    assert_eq!(story.wait(2.0).starts(), "n1:2");
    assert_eq!(story.wait(100.0).starts(), "");
}

#[test]
fn a_spare_says_why_it_is_not_ready() {
    let after = |act: fn(&mut Story)| {
        let mut story = Story::begin(Setup {
            check: Check::Plain,
            ..failover()
        });
        act(&mut story);
        let record = &story.push(Flaw::None).world.cluster.services[0];
        assert_eq!(record.obstacle("n3"), None);
        record.obstacle("n2").unwrap().to_owned()
    };
    assert!(after(|it| it.world.nodes[1].is_full = true).contains("not up to date"));
    assert!(after(|it| it.world.nodes[1].package = Package::Upgraded).contains("check"));
    assert!(after(|it| it.world.write(1, STATE, None)).contains("unpublished edits"));
}

#[test]
fn the_target_of_a_forced_move_keeps_its_edits() {
    let mut story = Story::begin(failover());
    let edit = story.world.content(Flaw::None);
    story.world.write(1, SITE, Some(edit));
    faults::force_move(&mut story.wait(5.0).world, 0);
    assert_eq!(story.wait(5.0).starts(), "n2:4");
}

#[test]
fn a_stop_by_the_package_manager_restarts_the_service_and_blames_no_files() {
    let mut story = Story::begin(failover());
    story.push(Flaw::None);
    for _ in 0..3 {
        let stopped = holdfast_plan::service::Process::Interrupted(String::new());
        story.world.tell_service(0, 0, Event::Process(stopped));
        assert_eq!(story.wait(3.0).starts(), "n1:4");
    }
}

#[test]
fn a_check_that_fails_with_all_files_is_announced_at_its_second_attempt() {
    let mut story = Story::begin(Setup {
        check: Check::Plain,
        ..failover()
    });
    story.world.nodes[0].package = Package::Upgraded;
    crate::actions::good_push(&mut story.world, 0);
    for (time, is_refused) in [(0.5, false), (1.0, true)] {
        let agent = story.wait(time).world.nodes[0].agent.as_ref().unwrap();
        assert_eq!(agent.planner.service(0).refused_set.is_some(), is_refused);
    }
}

#[test]
fn files_that_two_services_share_are_proven_only_when_both_have_started_with_them() {
    let kind = holdfast_plan::set::Kind::Rendered;
    let mut story = Story::begin(Setup {
        kind,
        services: 2,
        ..failover()
    });
    assert_eq!(story.push(Flaw::None).kill().wait(700.0).shelf(0), [2, 4]);
    process::end(&mut story.world, 0, 1);
    assert_eq!(story.wait(700.0).shelf(0), [4]);
}

#[test]
fn the_target_of_a_move_gets_its_restarts_if_the_service_cannot_return() {
    let mut story = Story::begin(failover());
    story
        .world
        .tell_service(0, 0, Event::Setup(Some(String::new())));
    faults::fail_one_start(&mut story.world, 2);
    faults::move_service(&mut story.world, 1);
    assert_eq!(story.wait(5.0).starts(), "n3:2 n3:2");
}

#[test]
fn a_last_save_that_fails_the_check_does_not_delay_a_move_and_becomes_a_copy() {
    let mut story = Story::begin(Setup {
        check: Check::Plain,
        ..failover()
    });
    let typo = story.world.content(Flaw::Typo);
    story.world.write(0, SITE, Some(typo));
    faults::move_service(&mut story.world, 0);
    assert_eq!(story.wait(2.0).starts(), "n2:2");
    assert_eq!(story.wait(70.0).world.nodes[0].copies, [typo]);
}

#[test]
fn if_no_spare_is_ready_one_takes_over_without_its_edits() {
    let mut story = Story::begin(failover());
    let edit = story.world.content(Flaw::None);
    for spare in [1, 2] {
        story.world.write(spare, SITE, Some(edit));
    }
    story.wait(5.0).world.tell_service(0, 0, Event::Shutdown);
    assert_eq!(story.wait(5.0).starts(), "n2:2");
    assert_eq!(story.world.nodes[1].copies, [edit]);
}

#[test]
fn an_edit_just_after_a_move_waits_for_a_push() {
    let mut story = Story::begin(failover());
    faults::move_service(&mut story.wait(5.0).world, 0);
    let edit = story.wait(1.0).world.content(Flaw::None);
    story.world.write(0, SITE, Some(edit));
    assert_eq!(story.wait(100.0).disks(), [4, 2, 2]);
}

#[test]
fn a_trial_fails_if_no_port_serves_the_address_any_more() {
    let mut story = Story::begin(failover());
    let manifest = story.draft(Flaw::Loopback);
    crate::actions::begin_trial(&mut story.world, manifest);
    assert_eq!(story.wait(200.0).disks(), [2; 3]);
}

#[test]
fn a_holder_that_listens_only_elsewhere_reports_it_without_earlier_ports() {
    let mut story = Story::begin(failover());
    story.push(Flaw::Loopback).wait(60.0);
    crate::cluster::update(&mut story.world, 0, |it| it.state.ports.clear());
    let service = &story.wait(60.0).world.cluster.services[0];
    assert!(service.obstacle("n1").is_some());
}

#[test]
fn a_holder_reports_that_no_port_serves_the_address_and_blames_no_later_trial() {
    let mut story = Story::begin(failover());
    let problem = |it: &Story| it.world.cluster.services[0].obstacle("n1").is_some();
    assert_eq!(story.push(Flaw::Loopback).wait(700.0).disks(), [4; 3]);
    assert!(problem(&story));
    let manifest = story.draft(Flaw::Loopback);
    crate::actions::begin_trial(&mut story.world, manifest);
    assert_eq!(story.wait(200.0).disks(), [5; 3]);
    assert!(!problem(story.push(Flaw::None).wait(60.0)));
}

#[test]
fn a_spare_whose_port_is_taken_is_only_the_last_resort() {
    let mut story = Story::begin(failover());
    story.world.tell_service(1, 0, Event::TakenPort(Some(PORT)));
    let record = &story.wait(1.0).world.cluster.services[0];
    assert!(record.obstacle("n2").unwrap().contains("8000/tcp"));
    for (holder, next) in [(0, "n3:2"), (2, "n2:2")] {
        story.world.tell_service(holder, 0, Event::Shutdown);
        assert_eq!(story.wait(5.0).starts(), next);
    }
}

#[test]
fn a_draft_that_cannot_be_set_aside_is_not_captured_and_holds_back_no_save() {
    let mut story = Story::begin(failover());
    story.world.nodes[2].agent = None;
    let draft = story.world.content(Flaw::None);
    story.world.write(1, STATE, Some(draft));
    story.wait(20.0).world.nodes[1].is_full = true;
    story.world.tell_service(0, 0, Event::Shutdown);
    assert_eq!(story.wait(5.0).starts(), "n2:2");
    story.world.nodes[1].is_full = false;
    assert_eq!(story.save(1).stored(), 5);
    assert_ne!(story.world.cluster.newest().1.tree[STATE], Some(draft));
}
