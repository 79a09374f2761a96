//! In a set that is made from keys, the file `state` is a secret.
//!
//! | property | meaning |
//! |---|---|
//! | secret | no node goes back to a secret that is older than the last one that has worked |

use holdfast_plan::{
    Time,
    set::{Kind, Source},
};

use crate::{
    actions, faults,
    files::{Content, Flaw, STATE, Tree, show},
    process::Database,
    setup::Setup,
    story::{Story, failover, local},
    world::{NAMES, World, seconds},
};

/// What the services have really done with the secrets.
#[derive(Default)]
pub(crate) struct Logins {
    /// Each secret that a service was given.
    loaded: Vec<Content>,
    /// For each node: the last secret that has worked beyond doubt.
    worked: [Option<Content>; 3],
    /// The last push that has found a healthy service with the stored files.
    calm_push_at: Option<Time>,
}

/// The revision that has written the secret which the store has at this revision.
pub(crate) fn revision(world: &World, at: u64) -> Option<u64> {
    let secret = world.cluster.at(at).tree[STATE];
    (!world.setup.is_app()).then(|| last_write(world, secret, at))
}

pub(crate) fn note_load(world: &mut World, node: usize) {
    let secret = world.nodes[node].disk[STATE];
    world.oracle.logins.loaded.extend(secret);
}

pub(crate) fn note_push(world: &mut World) {
    world.oracle.logins.calm_push_at = world.oracle.before_push.map(|_| world.now);
}

/// Finds the secrets with which a service has been healthy for ten minutes.
pub(crate) fn watch(world: &mut World) {
    if !world.oracle.is_at_rest(world.now, seconds(11.0 * 60.0)) {
        return;
    }
    for node in 0..3 {
        let machine = &world.nodes[node];
        let serves = |other: usize| {
            let mut processes = world.nodes[other].processes[..world.setup.services].iter();
            processes.all(|it| it.answers() && it.loaded == machine.disk)
        };
        let is_served = serves(node) || (world.setup.has_failover && (0..3).any(serves));
        if is_served && machine.record.is_at_rest() {
            world.oracle.logins.worked[node] = machine.disk[STATE];
        }
    }
}

pub(crate) fn check_installation(world: &mut World, node: usize, source: Source, next: &Tree) {
    let oracle = &mut world.oracle;
    let installed = world.nodes[node].record.manifest().tree[STATE];
    let follows_calm_push = oracle
        .logins
        .calm_push_at
        .is_some_and(|time| world.now < time + seconds(0.05) && oracle.is_undisturbed_since(time));
    if follows_calm_push {
        oracle.logins.worked[node] = installed;
    }
    let is_older = is_older(world, next[STATE], world.oracle.logins.worked[node]);
    if is_older && source != Source::Newest && next[STATE] != installed {
        let why = format!("{} goes back to {}", NAMES[node], show(next));
        world.violate("secret", why);
    }
}

/// Whether a service has had a newer secret, so that no node owes a return to these files.
pub(crate) fn may_be_outdated(world: &World, tree: &Tree) -> bool {
    let is_other = |it: &Content| Some(*it) != tree[STATE] && it.id > FIRST_FILES;
    !world.setup.is_app() && world.oracle.logins.loaded.iter().any(is_other)
}

fn is_older(world: &World, one: Option<Content>, other: Option<Content>) -> bool {
    let [one, other] = [one, other].map(|it| last_write(world, it, u64::MAX));
    !world.setup.is_app() && one < other
}

/// 0 if the history lacks it.
fn last_write(world: &World, secret: Option<Content>, until: u64) -> u64 {
    let history = &world.cluster.history;
    let versions = history.chunk_by(|(_, one), (_, other)| one.tree[STATE] == other.tree[STATE]);
    let writes = versions.map(|same| same[0]);
    let mut earlier = writes.filter(|(at, it)| *at <= until && it.tree[STATE] == secret);
    earlier.next_back().map_or(0, |(at, _)| at)
}

/// The numbers up to this one are those of the files with which each history begins.
const FIRST_FILES: u32 = 3;

fn begin(setup: Setup) -> Story {
    Story::begin(Setup {
        kind: Kind::Rendered,
        ..setup
    })
}

fn change_secret(story: &mut Story, flaw: Flaw) -> &mut Story {
    let (_, mut manifest) = story.world.cluster.newest();
    manifest.tree[STATE] = Some(story.world.content(flaw));
    actions::push(&mut story.world, "changes the secret", manifest);
    story.wait(20.0)
}

/// Those that a service was given since the last call.
fn loaded(story: &mut Story) -> Vec<u32> {
    let mut ids = Vec::from_iter(story.world.oracle.logins.loaded.drain(..).map(|it| it.id));
    ids.sort_unstable();
    ids.dedup();
    ids
}

#[test]
fn an_outage_brings_back_only_the_last_secret_that_has_worked() {
    for setup in [local(), failover()] {
        for (pause, expected) in [(0.0, &[5, 6][..]), (600.0, &[6])] {
            let mut story = begin(setup.clone());
            for _ in 4..=6 {
                change_secret(&mut story, Flaw::None);
            }
            loaded(story.wait(pause));
            story.world.database = Database::Down;
            for node in 0..3 {
                faults::lose_power(&mut story.world, node);
            }
            assert_eq!(loaded(story.wait(1800.0)), expected, "{setup:?}");
        }
    }
}

#[test]
fn a_secret_with_which_the_service_ends_later_has_not_worked() {
    for setup in [local(), failover()] {
        let mut story = begin(setup);
        change_secret(&mut story, Flaw::None);
        change_secret(&mut story, Flaw::Late).wait(1200.0);
        let processes = story.world.nodes.iter().map(|it| &it.processes[0]);
        let serving = processes.filter(|it| it.answers());
        let mut secrets = Vec::from_iter(serving.map(|it| it.loaded[STATE].unwrap().id));
        secrets.dedup();
        assert_eq!(secrets, [4]);
    }
}
