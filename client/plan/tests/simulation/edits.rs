//! What happens to the local changes of an app.

use holdfast_plan::set::{Event, Kind, Outcome, Packages, Rules, Task, Unpublished};

use crate::rig::{Rig, app, edit, refusal, restarted};

#[test]
fn saves_are_checked_and_published_when_they_have_settled() {
    let mut rig = Rig::new(Rules {
        has_check: true,
        ..app()
    });
    rig.inspection.edits = vec![edit("a", 0)];
    assert_eq!(rig.tell(Event::Touched).wait(0.2), "");
    assert_eq!(rig.wait(0.1), "Check, Publish a");
    rig.wait(30.0);
    // A file that never rests holds the others back for five seconds.
    let published = (0..100).find_map(|version| {
        rig.inspection.edits = vec![edit("a", version), edit("b", 0)];
        let tasks = rig.tell(Event::Touched).wait(0.1);
        (!tasks.is_empty()).then_some((version, tasks))
    });
    assert_eq!(published, Some((50, "Check, Publish b".to_owned())));
}

#[test]
fn the_report_says_why_edits_are_not_published() {
    let after = |rules, prepare: fn(&mut Rig)| {
        let mut rig = Rig::new(rules);
        rig.inspection.edits = vec![edit("a", 0)];
        prepare(&mut rig);
        rig.tell(Event::Touched).wait(5.0);
        rig.report().unpublished.unwrap()
    };
    let (paths, no) = (|| vec!["a".to_owned()], || "no".to_owned());
    let kind = Kind::App { captures: false };
    assert_eq!(
        after(Rules { kind, ..app() }, |_| {}),
        Unpublished::NotPushed(paths())
    );
    let doubtful = after(app(), |rig| {
        rig.inspection.edits[0].doubt = Some("no".to_owned())
    });
    assert_eq!(doubtful, Unpublished::Refused(no()));
    for has_check in [false, true] {
        let refused = after(Rules { has_check, ..app() }, |rig| {
            rig.answer =
                |task, _| matches!(task, Task::Check { .. } | Task::Publish(_)).then(refusal);
        });
        assert_eq!(refused, Unpublished::Refused(no()));
    }
    let failed = after(app(), |rig| {
        rig.answer =
            |task, _| matches!(task, Task::Publish(_)).then(|| Outcome::Failed("no".to_owned()));
    });
    assert_eq!(failed, Unpublished::Delayed(paths(), no()));
    let packaged = after(app(), |rig| {
        rig.inspection.packages = Packages::Idle(1);
        rig.inspection.edits[0].precedes_packages = true;
    });
    assert_eq!(packaged, Unpublished::Packaged(paths()));
}

#[test]
fn saves_that_answer_reloads_end_after_three_rounds() {
    let mut rig = Rig::new(app());
    rig.written.echoes = 2;
    assert_eq!(rig.push(11).wait(1.0), "Change 11, Reload");
    rig.inspection.edits = vec![edit("a", 0)];
    assert_eq!(rig.tell(Event::Touched).wait(1.0), "Publish a as echo 3");
    rig.written.echoes = 3;
    assert_eq!(rig.push(12).wait(1.0), "Change 12");
    rig.written.was_in_place = true;
    rig.written.echoes = 0;
    assert_eq!(rig.push(13).wait(1.0), "Change 13");
}

#[test]
fn a_file_is_captured_again_after_the_change_of_a_package_is_discarded() {
    let mut rig = Rig::new(app());
    rig.inspection.packages = Packages::Running;
    for (edits, tasks) in [
        (vec![edit("a", 0)], ""),
        (vec![edit("a", 1)], ""),
        (vec![], ""),
        (vec![edit("a", 2)], "Publish a"),
    ] {
        rig.inspection.edits = edits;
        assert_eq!(rig.tell(Event::Touched).wait(5.0), tasks);
        rig.inspection.packages = Packages::Idle(1);
    }
}

#[test]
fn files_that_a_package_manager_is_replacing_are_watched_and_not_repaired() {
    let kind = Kind::App { captures: false };
    let mut rig = Rig::new(Rules { kind, ..app() });
    rig.inspection.packages = Packages::Running;
    rig.inspection.damage = Some("gone".to_owned());
    rig.inspection.edits = vec![edit("a", 0)];
    assert_eq!(rig.wait(15.0), "");
    assert!(rig.report().unpublished.is_some());
    rig.inspection = Default::default();
    rig.wait(2.0);
    assert_eq!(rig.report().unpublished, None);
}

#[test]
fn each_search_also_tries_without_the_edits() {
    let kind = Kind::App { captures: false };
    let mut rig = Rig::new(Rules {
        kind,
        ..restarted()
    });
    rig.inspection.edits = vec![edit("a", 0)];
    rig.written.leaves_edits = true;
    rig.answer = |task, _| (*task == Task::Start).then(refusal);
    let tasks = rig.push(11).wait(10.0);
    assert_eq!(
        ["SetAside", "BringBack"].map(|task| tasks.matches(task).count()),
        [2, 2],
        "{tasks}"
    );
}
