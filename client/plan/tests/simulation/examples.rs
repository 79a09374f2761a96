//! The edges of rules 1 and 2, one history each.

use std::assert_matches;

use holdfast_model::service::Event;
use holdfast_plan::set::{Evidence, Health, Progress, StepBack, Unpublished};

use crate::{
    actions, cluster, faults,
    files::{Flaw, MAIN, SITE, STATE},
    process::{self, Database},
    setup::{Check, Reload, SET, Setup},
    story::{Story, failover, local},
    world::Package,
};

#[test]
fn only_a_start_and_ten_healthy_minutes_prove_files_for_all_nodes() {
    let mut story = Story::begin(Setup {
        check: Check::Plain,
        ..failover()
    });
    story.push(Flaw::None).wait(700.0);
    assert_eq!(story.report(0).evidence, Some(Evidence::Checked));
    assert_eq!(story.shelf(0), [2, 4]);
    story.kill().wait(300.0).save(0).wait(270.0);
    assert_eq!(story.shelf(0), [2, 4, 5]);
    story.wait(20.0);
    assert_eq!([story.shelf(0), story.shelf(1)], [[4, 5]; 2]);
}

#[test]
fn the_shelf_has_the_proven_files_and_five_states() {
    let mut story = Story::begin(local());
    for _ in 4..=10 {
        story.push(Flaw::None);
    }
    assert_eq!(story.shelf(0), [2, 6, 7, 8, 9, 10]);
    actions::rollback(&mut story.world, 0);
    assert_eq!(story.wait(20.0).shelf(0), [2, 6, 7, 8, 9]);
}

#[test]
fn consecutive_saves_are_one_state() {
    let mut story = Story::begin(failover());
    story.push(Flaw::None).save(0).save(0).save(0);
    assert_eq!(story.shelf(0), [2, 4, 6, 7]);
    story.push(Flaw::None);
    assert_eq!([story.shelf(0), story.shelf(1)], [[2, 4, 7, 8]; 2]);
}

#[test]
fn files_are_rejected_after_their_second_try() {
    let mut story = Story::begin(local());
    story.push(Flaw::None).push(Flaw::Typo).push(Flaw::Typo);
    assert_eq!(story.restart().wait(30.0).starts(), "6 5 4 6 5 4");
    assert_eq!(story.shelf(0), [2, 4]);
    let report = story.report(0);
    assert_eq!((report.revision, report.offered), (2, 4));
    assert_eq!(
        (report.step_back, report.is_searching),
        (Some(StepBack::Second), false)
    );
    assert!(report.has_working_fallback && report.problem.unwrap().contains("were restored"));

    // The save would take two pushes out of the store.
    assert_eq!(story.save(0).stored(), 6);
    assert_matches!(story.report(0).unpublished, Some(Unpublished::Refused(_)));
    story.world.crash_agent(0);
    assert_eq!(story.wait(900.0).starts(), "");
    assert_eq!(story.push(Flaw::None).disks(), [8; 3]);
    assert_eq!(story.report(0).problem, None);
}

#[test]
fn one_failed_start_rejects_nothing() {
    let mut story = Story::begin(local());
    story.push(Flaw::None).save(0);
    faults::fail_one_start(&mut story.world, 0);
    assert_eq!(story.restart().wait(30.0).starts(), "5 4 5");
    assert_eq!(story.report(0).problem, None);
    assert_eq!(story.world.nodes[0].copies, []);
}

#[test]
fn the_second_end_within_ten_minutes_is_a_failure() {
    for is_restarted in [false, true] {
        let mut story = Story::begin(Setup {
            is_restarted,
            ..local()
        });
        story.push(Flaw::None);
        assert_eq!(story.kill().wait(100.0).starts(), "4");
        // The earlier files must last twice as long as the newest have.
        assert!(story.kill().wait(190.0).starts().ends_with('2'));
        assert_eq!(story.report(0).step_back, Some(StepBack::Unconfirmed));
        assert!(story.report(0).is_searching && !story.report(0).has_working_fallback);
        assert_eq!(story.wait(20.0).starts(), "4");
        assert!(story.report(0).problem.unwrap().contains("once more"));
        assert_eq!(story.wait(200.0).report(0).problem, None);
    }
}

#[test]
fn an_end_after_ten_healthy_minutes_is_left_to_systemd() {
    let mut story = Story::begin(local());
    story.push(Flaw::None).wait(700.0);
    assert_eq!(story.kill().wait(300.0).starts(), "");
    assert_matches!(story.report(0).health, Some(Health::Unhealthy(_)));
}

#[test]
fn a_hanging_service_restarts_once_before_the_search() {
    let mut story = Story::begin(local());
    assert_eq!(story.push(Flaw::Hang).wait(35.0).starts(), "");
    assert_eq!(story.wait(15.0).starts(), "4");
    assert_eq!(story.wait(125.0).starts(), "2 4 2");
}

#[test]
fn if_nothing_works_the_newest_files_wait_with_their_edits() {
    let mut story = Story::begin(local());
    story.push(Flaw::None).world.database = Database::Busy;
    story.wait(5.0).save(0).world.database = Database::Down;
    assert_matches!(story.report(0).unpublished, Some(Unpublished::Delayed(..)));
    story.restart().wait(5.0);
    assert_eq!((story.starts().as_str(), story.stored()), ("5 2 5", 4));
    let searches = story.wait(600.0).starts().matches('2').count();
    assert_eq!(searches, 6, "their pauses double");
    story.world.database = Database::Up;
    assert_eq!(story.wait(40.0).stored(), 5);
}

#[test]
fn an_edit_is_set_aside_only_if_all_files_fail_with_it() {
    let mut story = Story::begin(Setup {
        check: Check::Plain,
        ..local()
    });
    let typo = story.push(Flaw::None).world.content(Flaw::Typo);
    story.world.write(0, STATE, Some(typo));
    assert_eq!(story.wait(5.0).restart().wait(30.0).starts(), "4 2 4");
    assert_eq!(story.world.nodes[0].copies, [typo]);
}

#[test]
fn the_last_node_searches_and_rejects_for_all() {
    let mut story = Story::begin(failover());
    story.push(Flaw::None).push(Flaw::Typo);
    assert_eq!(
        story.kill().wait(20.0).starts(),
        "n1:5 n2:5 n3:5 n3:4 n3:5 n3:4"
    );
    assert_eq!(story.disks(), [4; 3]);
    assert_eq!(story.report(0).step_back, Some(StepBack::First));
    assert_eq!(story.world.cluster.services[0].heir(), Some("n1"));
    assert_eq!(story.save(2).disks(), [6; 3]);
}

#[test]
fn a_spare_fetches_the_working_files_that_it_has_missed() {
    let mut story = Story::begin(failover());
    story.world.nodes[2].agent = None;
    story
        .push(Flaw::None)
        .push(Flaw::Typo)
        .push(Flaw::Typo)
        .kill()
        .wait(20.0);
    story.world.start_agent(2);
    assert_eq!(story.wait(20.0).disks(), [4; 3]);
    assert_eq!(story.report(2).step_back, Some(StepBack::Second));
    assert_eq!(story.world.cluster.services[0].obstacle("n3"), None);
}

#[test]
fn the_proof_of_a_released_agent_is_no_limit() {
    let mut story = Story::begin(failover());
    let (typo, _) = story.push(Flaw::Typo).world.cluster.newest();
    story.world.nodes[0].agent = None;
    cluster::update(&mut story.world, 0, |record| {
        record.state.worked.insert(SET.to_owned(), typo);
        record.state.proven_by_start.clear();
    });
    assert_eq!(story.wait(30.0).starts(), "n2:4 n3:4 n3:2 n3:4 n3:2");
    let record = &story.world.cluster.services[0];
    assert!(record.state.worked[SET] < typo);
    assert_eq!(story.disks()[1..], [2, 2]);
}

#[test]
fn a_trial_gets_neither_a_move_nor_a_second_try() {
    let mut story = Story::begin(failover());
    let manifest = story.draft(Flaw::Late);
    actions::begin_trial(&mut story.world, manifest);
    assert_eq!(story.wait(200.0).starts(), "n1:2");
    assert_eq!((story.disks(), story.shelf(1)), ([2; 3], vec![2]));
}

#[test]
fn a_restart_on_trial_finds_an_earlier_typo() {
    let mut story = Story::begin(failover());
    let (_, mut manifest) = story.push(Flaw::Typo).world.cluster.newest();
    manifest.restart += 1;
    cluster::stage(&mut story.world, Some(manifest));
    assert_eq!(story.wait(20.0).starts(), "n1:4 n1:4 n1:2");
    cluster::stage(&mut story.world, None);
    assert_eq!(story.wait(20.0).starts(), "n1:4 n1:2");
    assert_eq!(story.disks(), [2; 3]);
}

#[test]
fn a_failed_check_is_repeated_before_it_is_reported_and_spares_the_service() {
    let mut story = Story::begin(Setup {
        check: Check::Plain,
        ..local()
    });
    let manifest = story.draft(Flaw::Typo);
    actions::push(&mut story.world, "pushes", manifest);
    let mut seen = Vec::new();
    while story.wait(0.005).report(0).problem.is_none() && seen.len() < 200 {
        seen.push(story.disks()[0]);
    }
    seen.push(story.disks()[0]);
    seen.dedup();
    assert_eq!(seen, [2, 4, 2, 4, 2]);
    assert_eq!(story.wait(900.0).starts(), "");
    let report = story.report(0);
    assert_eq!(
        (report.progress, report.evidence),
        (Progress::Done, Some(Evidence::Started))
    );
}

#[test]
fn a_check_that_needs_the_service_prevents_no_start() {
    let mut story = Story::begin(Setup {
        check: Check::NeedsService,
        reload: Reload::Strict,
        ..local()
    });
    assert_eq!(story.push(Flaw::Fatal).starts(), "4 2 4 2");
    story.wait(700.0).kill().wait(100.0);
    assert_eq!(story.push(Flaw::None).starts(), "2");
    assert_eq!(
        story.world.nodes[0].processes[0].loaded[SITE].unwrap().id,
        5
    );
}

#[test]
fn sets_go_back_together_and_are_tried_again_one_at_a_time() {
    let mut story = Story::begin(Setup {
        has_certificate: true,
        ..failover()
    });
    story.renew(Flaw::None).push(Flaw::Typo);
    let starts = story.kill().wait(30.0).starts();
    assert_eq!(starts, "n1:5+4 n2:5+4 n3:5+4 n3:2+0 n3:5+0 n3:2+0 n3:2+4");
}

#[test]
fn a_bad_certificate_costs_no_push_of_the_same_unit() {
    let mut story = Story::begin(Setup {
        has_certificate: true,
        reload: Reload::Impossible,
        ..local()
    });
    story.push(Flaw::None).starts();
    let starts = story.renew(Flaw::Fatal).wait(900.0).starts();
    assert_eq!(starts, "4+5 4+0 4+5 4+0");
}

#[test]
fn rejected_files_return_if_an_upgraded_service_needs_them() {
    let mut story = Story::begin(Setup {
        reload: Reload::Impossible,
        ..local()
    });
    let mut manifest = story.draft(Flaw::None);
    manifest.tree[MAIN] = Some(story.world.content(Flaw::NewFormat));
    actions::push(&mut story.world, "pushes", manifest);
    assert_eq!(story.wait(20.0).starts(), "4 2 4 2");
    story.world.nodes[0].package = Package::Upgraded;
    assert_eq!(story.restart().wait(20.0).starts(), "2 4 2 4");
    assert_eq!(story.report(0).problem, None);
}

#[test]
fn a_move_publishes_the_last_save_and_a_failure_does_not() {
    let mut story = Story::begin(failover());
    process::save(&mut story.world, 0, SITE);
    faults::move_service(&mut story.world, 0);
    assert_eq!(story.wait(5.0).starts(), "n2:4");
    story.world.database = Database::Busy;
    assert_eq!(story.wait(12.0).save(1).wait(30.0).stored(), 4);
}

#[test]
fn nothing_is_captured_while_another_set_of_the_service_searches() {
    let mut story = Story::begin(Setup {
        has_certificate: true,
        ..local()
    });
    story.renew(Flaw::None).kill().wait(60.0).kill().wait(30.0);
    assert_eq!(story.save(0).stored(), 2);
    assert_eq!(story.wait(300.0).stored(), 5);
}

#[test]
fn the_second_try_waits_for_the_end_of_a_pause() {
    let mut story = Story::begin(failover());
    assert!(
        story
            .push(Flaw::Late)
            .wait(270.0)
            .starts()
            .ends_with("n3:2")
    );
    cluster::record(&mut story.world, 0, &Event::Pause(String::new()));
    assert_eq!(story.wait(300.0).starts(), "");
    cluster::record(&mut story.world, 0, &Event::Resume);
    assert_eq!(story.wait(60.0).starts(), "n3:4 n3:2");
}

#[test]
fn a_rollback_to_the_files_that_a_search_tries_ends_the_search() {
    let mut story = Story::begin(local());
    story.push(Flaw::None).kill().wait(100.0).kill().wait(10.0);
    actions::rollback(&mut story.world, 0);
    assert_eq!(story.wait(10.0).save(0).stored(), 5);
}

#[test]
fn a_stop_with_earlier_files_does_not_write_over_a_save_that_returns() {
    let mut story = Story::begin(Setup {
        saves_when_it_stops: true,
        ..local()
    });
    let mut manifest = story.draft(Flaw::None);
    manifest.tree[MAIN] = Some(story.world.content(Flaw::None));
    manifest.restart += 1;
    actions::push(&mut story.world, "pushes", manifest);
    story.wait(5.0).world.database = Database::Busy;
    process::save(&mut story.wait(5.0).world, 0, MAIN);
    let save = story.world.nodes[0].disk[MAIN];
    assert_eq!(story.wait(200.0).starts(), "4 4 2 4");
    story.world.database = Database::Up;
    assert_eq!(story.wait(60.0).world.cluster.newest().1.tree[MAIN], save);
}

#[test]
fn sets_that_fail_alone_get_one_try_together() {
    let mut story = Story::begin(Setup {
        has_certificate: true,
        ..failover()
    });
    story.renew(Flaw::Fatal).push(Flaw::Typo);
    let starts = story.kill().wait(900.0).starts();
    assert!(
        starts.ends_with("n3:5+0 n3:2+0 n3:2+4 n3:5+4 n3:2+0"),
        "{starts}"
    );
}

#[test]
fn sets_that_wait_search_together_even_if_their_pauses_differ() {
    let mut story = Story::begin(Setup {
        has_certificate: true,
        ..local()
    });
    story.push(Flaw::Typo).world.database = Database::Down;
    story.restart().wait(200.0).renew(Flaw::Fatal).starts();
    story.world.database = Database::Up;
    let starts = story.wait(60.0).starts();
    assert!(starts.ends_with("2+0"), "{starts}");
}
