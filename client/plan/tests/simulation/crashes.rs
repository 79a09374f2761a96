//! What a set remembers when its agent starts again.

use holdfast_plan::set::{Built, Hook, Offer, Outcome, Rules, StepBack, Task};

use crate::rig::{Rig, app, built, refuse_reload_of_11, restarted, rules};

#[test]
fn a_rejection_stays_even_if_the_cache_lacks_the_rejected_files() {
    let mut rig = Rig::new(app());
    rig.answer = refuse_reload_of_11;
    rig.push(11).wait(60.0);
    let cached = Built {
        is_confirmed: false,
        ..built(10)
    };
    assert_eq!(rig.offer(Offer::Files(cached)).crash().wait(60.0), "");
    assert_eq!(rig.push(11).wait(60.0), "");
    assert_eq!(rig.report().step_back, Some(StepBack::First));
}

#[test]
fn a_proof_stays_and_the_ten_minutes_of_newer_files_begin_again() {
    let mut rig = Rig::new(restarted());
    rig.push(11).wait(300.0);
    assert_eq!(rig.crash().wait(590.0), "");
    assert_eq!(rig.report().proven, 10);
    rig.wait(20.0);
    assert_eq!(rig.report().proven, 11);
}

#[test]
fn a_restart_is_completed() {
    let mut rig = Rig::new(Rules {
        hook: Hook::Reload,
        ..restarted()
    });
    rig.answer = |task, _| (*task == Task::Reload).then_some(Outcome::CannotReload);
    rig.hangs = |task| *task == Task::Reinstall;
    assert_eq!(rig.push(11).wait(1.0), "Change 11, Reload, Stop");
    assert_eq!(rig.crash().wait(1.0), "Stop, Reinstall, Start");
}

#[test]
fn a_push_that_asks_for_a_restart_still_gets_it() {
    let mut rig = Rig::new(Rules {
        has_check: true,
        unit: restarted().unit,
        ..app()
    });
    rig.written.asks_restart = true;
    rig.hangs = |task| matches!(task, Task::Check { .. });
    assert_eq!(rig.push(11).wait(1.0), "Change 11");
    assert_eq!(rig.crash().wait(1.0), "Check, Stop, Reinstall, Start");
}

#[test]
fn installed_files_are_kept_before_a_change_replaces_them() {
    let mut rig = Rig::new(rules());
    rig.hangs = |task| matches!(task, Task::Keep(..));
    rig.push(11).wait(1.0);
    rig.push(12).crash().wait(1.0);
    assert_eq!(rig.kept(), [10, 11, 12]);
}
