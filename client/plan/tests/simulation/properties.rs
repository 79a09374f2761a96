//! What must hold in every history.
//!
//! | property | meaning |
//! |---|---|
//! | once | the service never runs twice |
//! | back | without faults, a service that can run with some kept files answers within [`TIME_TO_RETURN`] |
//! | kept | saved content is in the store, in a copy, or reported on its disk |
//! | true | when the status says that all is well, the service answers with the published files |
//! | calm | when faults end, the nodes agree and stop acting |
//!
//! The others stand for the six rules: "proof", "one step", "push", "edits stay", "packages" and "ready". `secrets` checks their limit.

use std::time::Duration;

use holdfast_plan::{Time, set::Evidence};

use crate::{
    files::{Content, Flaw, Tree, differences, has, show},
    innocent::Mishap,
    process::{is_good, is_valid},
    secrets::{self, Logins},
    setup::{Check, Reload, SERVICES},
    world::{NAMES, Node, Package, World, seconds},
};

/// What has really happened.
#[derive(Default)]
pub(crate) struct Oracle {
    /// The faults that are not repaired yet.
    pub(crate) faults: u32,
    /// Set while a person acts on a cluster that is at rest.
    pub(crate) before_push: Option<BeforePush>,
    /// Set in a history whose files are all good.
    pub(crate) mishap: Option<Mishap>,
    /// The last push of each file.
    pub(crate) pushed: Tree,
    /// Each save, with the content that the service had loaded.
    pub(crate) origins: Vec<(Content, Option<Content>)>,
    /// The node, the files and the certificate of each start.
    pub(crate) starts: Vec<(usize, Tree, Content)>,
    /// What people have written on spares, and never push.
    pub(crate) drafts: Vec<Content>,
    pub(crate) logins: Logins,
    contents: u32,
    /// Those that nobody has replaced on purpose.
    saves: Vec<Content>,
    /// What a package manager has written, and the saves of those files, until someone pushes them.
    packaged: Vec<Content>,
    disturbed_at: Time,
    active_at: Time,
    /// For each node and service: since when it should answer, and does not.
    down_since: [[Option<Time>; 2]; 3],
}

#[derive(Clone, Copy)]
pub(crate) struct BeforePush {
    stored: Tree,
    pub(crate) disks: [Tree; 3],
}

impl Oracle {
    pub(crate) fn next_content(&mut self) -> u32 {
        self.contents += 1;
        self.contents + 3
    }

    pub(crate) fn stems_from(&self, content: Option<Content>, ancestor: Content) -> bool {
        let origin = |it: &Content| self.origins.iter().find(|(save, _)| save == it)?.1;
        std::iter::successors(content, origin).any(|it| it == ancestor)
    }

    /// Whether nothing has happened for so long.
    pub(crate) fn is_at_rest(&self, now: Time, time: Duration) -> bool {
        self.faults == 0 && self.disturbed_at.max(self.active_at) + time < now
    }

    pub(crate) fn is_undisturbed_since(&self, time: Time) -> bool {
        self.disturbed_at <= time
    }

    pub(crate) fn note_disturbance(&mut self, now: Time) {
        self.disturbed_at = now;
    }

    pub(crate) fn note_activity(&mut self, now: Time) {
        self.active_at = now;
    }

    pub(crate) fn note_save(&mut self, content: Content, earlier: Option<Content>) {
        self.note_overwritten(earlier);
        if earlier.is_some_and(|it| self.packaged.contains(&it)) {
            self.packaged.push(content);
        }
        self.saves.push(content);
    }

    /// What a service writes from its memory is its own, unless it replaces a file of the package manager.
    pub(crate) fn note_save_at_stop(&mut self, content: Option<Content>, earlier: Option<Content>) {
        self.note_overwritten(earlier);
        if earlier.is_some_and(|it| !self.packaged.contains(&it)) {
            self.packaged.retain(|it| Some(*it) != content);
        }
    }

    pub(crate) fn note_overwritten(&mut self, content: Option<Content>) {
        self.saves.retain(|save| Some(*save) != content);
    }

    /// A person has pushed or discarded it.
    pub(crate) fn note_decision(&mut self, content: Option<Content>) {
        self.note_overwritten(content);
        self.packaged.retain(|it| Some(*it) != content);
    }

    pub(crate) fn note_package(&mut self, content: Option<Content>) {
        self.packaged.extend(content);
    }
}

/// Checks "back", "true" and "ready" every few seconds.
pub(crate) fn watch(world: &mut World) {
    let is_at_rest = world.oracle.is_at_rest(world.now, seconds(70.0));
    secrets::watch(world);
    for node in 0..3 {
        for service in 0..world.setup.services {
            check_return(world, node, service);
        }
        if is_at_rest {
            check_status(world, node);
            check_readiness(world, node);
        }
    }
    world.after(seconds(15.0), watch);
}

pub(crate) fn check_end(world: &mut World) {
    for save in world.oracle.saves.clone() {
        let is_reported = |node: &Node| {
            node.disk.contains(&Some(save))
                && node.report().is_some_and(|it| it.unpublished.is_some())
        };
        let is_on_a_node = world
            .nodes
            .iter()
            .any(|it| it.copies.contains(&save) || is_reported(it));
        if !is_on_a_node && !world.cluster.newest().1.tree.contains(&Some(save)) {
            world.violate("kept", format!("{save:?} is lost"));
        }
    }
    let nodes = &world.nodes;
    let can_rest = |node: &Node| {
        can_run(world, node) || (node.package == Package::Purged && !node.processes[0].runs())
    };
    let is_hopeless = if world.setup.has_failover {
        !(0..3).any(|node| can_run(world, &nodes[node]) && !is_barred(world, node))
    } else {
        !nodes.iter().all(can_rest)
    };

    let last = world.oracle.disturbed_at + TIME_TO_CALM;
    if !is_hopeless && world.oracle.active_at > last {
        world.violate("calm", "the agents keep acting".to_owned());
    }
    for (node, name) in NAMES.into_iter().enumerate() {
        let is_newest = world.nodes[node].record.manifest().tree == world.cluster.newest().1.tree;
        let has_reason = world.nodes[node]
            .report()
            .is_none_or(|it| it.problem.is_some());
        if !is_newest && !has_reason && !is_hopeless {
            world.violate(
                "calm",
                format!("{name} has other files, and does not say so"),
            );
        }
    }
}

/// Rule 1. A package that has changed since is no fault of the proof.
pub(crate) fn check_proof(world: &mut World, tree: &Tree, is_first: bool) {
    let flaws = [Flaw::Typo, Flaw::Fatal, Flaw::Hang];
    // A restore can take away the proven files, and the first that start then count at once.
    if flaws.iter().any(|flaw| has(tree, *flaw)) || (has(tree, Flaw::Late) && !is_first) {
        world.violate("proof", format!("{} are not good", show(tree)));
    }
}

/// Rule 5.
pub(crate) fn check_capture(world: &mut World, node: usize, content: Option<Content>) {
    if content.is_none_or(|it| world.oracle.packaged.contains(&it)) {
        world.violate(
            "packages",
            format!("{} captures what its package manager did", NAMES[node]),
        );
    }
}

/// Rule 6: a node that has taken over starts without its edits, at least the first time.
pub(crate) fn check_start(world: &mut World, node: usize) {
    let machine = &world.nodes[node];
    let state = &world.cluster.services[0].state;
    let is_first =
        state.phase == holdfast_model::service::Phase::Starting && state.previous.is_some();
    let is_old = |path: usize| machine.written_at[path] + seconds(60.0) < world.now;
    let has_edits = differences(machine.record.manifest().tree, machine.disk).any(is_old);
    let is_fresh = machine.processes[0].started_at + seconds(300.0) < world.now;
    let is_forced = state.moving.as_ref().is_some_and(|it| it.keeps_edits);
    if is_first && is_fresh && has_edits && !is_forced && world.oracle.faults == 0 {
        world.violate(
            "ready",
            format!("{} takes over with its edits", NAMES[node]),
        );
    }
}

/// What a push finds, if all is at rest and the service has the stored files.
pub(crate) fn expect_push(world: &World) -> Option<BeforePush> {
    let stored = world.cluster.newest().1.tree;
    let is_at_rest =
        world.oracle.faults == 0 && world.oracle.disturbed_at + seconds(50.0) < world.now;
    let is_plain = |node: &Node| {
        let is_installed = node.record.manifest().tree == stored && is_good(node, &stored);
        let has_it = node
            .processes
            .iter()
            .all(|it| !it.runs() || (it.answers() && it.loaded == stored));
        is_installed && has_it && is_good(node, &node.disk) && node.crashes_after.is_none()
    };
    let is_serving = (0..world.setup.services).all(|service| answers(world, service));
    let is_plain_push = world.cluster.staged.is_none()
        && !world.setup.saves_when_it_starts
        && !has_bad_certificate(world);
    (is_at_rest && is_serving && is_plain_push && world.nodes.iter().all(is_plain)).then(|| {
        BeforePush {
            stored,
            disks: world.nodes.each_ref().map(|node| node.disk),
        }
    })
}

/// Rules 2, 3 and 4: checks the result of a push after a while, unless something else has happened.
pub(crate) fn follow_push(world: &mut World, path: usize, pushed: Tree) {
    let (Some(before), pushed_at) = (world.oracle.before_push, world.now) else {
        return;
    };
    // A late crash takes two ends on each node, the time with the earlier files, and the second try.
    let is_slow = has(&pushed, Flaw::Late) || has(&pushed, Flaw::Hang);
    world.after(seconds(if is_slow { 600.0 } else { 190.0 }), move |world| {
        if world.oracle.disturbed_at != pushed_at {
            return;
        }
        for (node, name) in NAMES.into_iter().enumerate() {
            let machine = &world.nodes[node];
            let disk = machine.disk;
            let process = &machine.processes[0];
            let is_good = is_good(machine, &pushed);
            let expected = if is_good {
                pushed[path]
            } else {
                before.disks[node][path]
            };
            // A service that has never seen the bad file has not seen the edit either.
            let is_untouched = process.loaded[path] == before.stored[path]
                && [expected, pushed[path]].contains(&disk[path]);
            let has_gone_back = process.loaded[path] == expected || is_untouched;
            let others = differences(before.disks[node], disk).any(|other| other != path);
            let was_edited = before.disks[node] != before.stored;
            // A save at the stop replaces an edit that the service has not loaded.
            if was_edited && world.setup.saves_when_it_stops {
                continue;
            }
            if process.runs()
                && is_good
                && (process.loaded[path], disk[path]) != (expected, expected)
            {
                world.violate("push", format!("{name} does not use the pushed file"));
            } else if process.runs() && !is_good && (!has_gone_back || (others && !was_edited)) {
                world.violate(
                    "one step",
                    format!("{name} does not use the files from before the push"),
                );
            } else if others && is_good {
                world.violate(
                    "edits stay",
                    format!("the push has changed another file on {name}"),
                );
            }
        }
    });
}

/// Rule 4: no edit keeps a service down that a change has ended.
pub(crate) fn follow_revert(world: &mut World, node: usize) {
    let pushed_at = world.now;
    world.after(seconds(190.0), move |world| {
        let is_back = if world.setup.has_failover {
            answers(world, 0)
        } else {
            world.nodes[node].processes[0].answers()
        };
        if world.oracle.disturbed_at == pushed_at && !is_back {
            world.violate(
                "back",
                format!("the edit on {} keeps the service down", NAMES[node]),
            );
        }
    });
}

fn check_return(world: &mut World, node: usize, service: usize) {
    let machine = &world.nodes[node];
    let is_down = if world.setup.has_failover {
        let mut candidates = world.cluster.services[service].candidates().into_iter();
        let is_active = world.cluster.services[service].active() == Some(NAMES[node]);
        let has_failed = world.cluster.services[service]
            .state
            .failed
            .contains_key(NAMES[node]);
        let may_run = is_active || (candidates.any(|it| it == NAMES[node]) && !has_failed);
        may_run && !answers(world, service)
    } else {
        !machine.processes[service].answers()
    };
    let is_owed = is_down && world.oracle.faults == 0 && can_run(world, machine);
    let since = &mut world.oracle.down_since[node][service];
    *since = is_owed.then(|| since.unwrap_or(world.now).max(world.oracle.disturbed_at));
    if since.is_some_and(|since| since + TIME_TO_RETURN < world.now) {
        let why = format!(
            "{} could run on {}, but is down",
            SERVICES[service], NAMES[node]
        );
        world.violate("back", why);
    }
}

fn check_status(world: &mut World, node: usize) {
    let machine = &world.nodes[node];
    let Some(report) = machine.report() else {
        return;
    };
    let planner = &machine.agent.as_ref().unwrap().planner;
    let is_healthy = if world.setup.has_failover {
        planner.service(0).is_healthy
    } else {
        report.health == Some(holdfast_plan::set::Health::Healthy)
    };
    let is_accepted = report.evidence.is_some_and(Evidence::is_acceptance);
    let is_well =
        is_healthy && is_accepted && report.problem.is_none() && report.unpublished.is_none();
    let process = &machine.processes[0];
    let stored = world.cluster.newest().1.tree;
    // A service keeps an edit that it has loaded after someone has discarded it, and says so.
    let is_published = |path: usize| {
        world
            .cluster
            .history
            .iter()
            .any(|(_, it)| it.tree[path] == process.loaded[path])
    };
    let is_outdated = differences(process.loaded, stored).any(is_published);
    // No rule can see that a reload ignores files which the check has passed.
    let has_hidden_flaw = machine.package != Package::Installed
        || world
            .cluster
            .history
            .iter()
            .any(|(_, it)| has(&it.tree, Flaw::Fatal))
        || has_bad_certificate(world);
    let may_ignore = world.setup.reload == Reload::Lenient
        && report.evidence == Some(Evidence::Checked)
        && has_hidden_flaw;
    if is_well && (!process.answers() || machine.disk != stored || (is_outdated && !may_ignore)) {
        world.violate(
            "true",
            format!(
                "all is well on {}, which uses {}",
                NAMES[node],
                show(&process.loaded)
            ),
        );
    }
}

fn check_readiness(world: &mut World, node: usize) {
    let (machine, Some(record)) = (&world.nodes[node], world.cluster.services.first()) else {
        return;
    };
    let is_spare = record.state.node.as_deref() != Some(NAMES[node]);
    let has_edits = machine.disk != machine.record.manifest().tree;
    let fails_check = world.setup.check != Check::None && !is_valid(machine, &machine.disk);
    if is_spare
        && record.obstacle(NAMES[node]).is_none()
        && world.setup.is_app()
        && (has_edits || fails_check)
    {
        world.violate(
            "ready",
            format!("{} is ready with {}", NAMES[node], show(&machine.disk)),
        );
    }
}

/// Whether a service has failed on this node, and left it.
fn is_barred(world: &World, node: usize) -> bool {
    let mut services = world.cluster.services.iter();
    services.any(|it| it.state.failed.contains_key(NAMES[node]) && it.active() != Some(NAMES[node]))
}

fn has_bad_certificate(world: &World) -> bool {
    world
        .certificates
        .iter()
        .any(|(_, it)| it.flaw != Flaw::None)
}

fn answers(world: &World, service: usize) -> bool {
    world
        .nodes
        .iter()
        .any(|node| node.processes[service].answers())
}

/// Whether the newest or the proven files work on a node, with the edits that no step of a search replaces. A holder also tries
/// without them.
fn can_run(world: &World, node: &Node) -> bool {
    let installed = node.record.manifest().tree;
    let newest = world.cluster.newest().1.tree;
    let proven = node
        .record
        .proven()
        .filter(|it| !secrets::may_be_outdated(world, it));
    let with_edits = |mut tree: Tree| {
        let kept = || node.record.shelf.iter().flatten().map(|(_, it)| it.tree);
        let stays = |path: &usize| {
            kept()
                .chain([newest])
                .all(|it| it[*path] == installed[*path])
        };
        for path in differences(installed, node.disk).filter(stays) {
            tree[path] = node.disk[path];
        }
        tree
    };
    let works = |tree: Tree| {
        is_good(node, &with_edits(tree)) || (world.setup.has_failover && is_good(node, &tree))
    };
    works(newest) || proven.is_some_and(works)
}

/// Each node may get a minute to start. The last one gives as much to each state, with and without the edits.
const TIME_TO_RETURN: Duration = Duration::from_secs(15 * 60);
pub(crate) const TIME_TO_CALM: Duration = Duration::from_secs(20 * 60);
