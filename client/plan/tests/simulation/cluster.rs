//! The store: the history of the files, and the records of the services with the real rules of the model.

use std::sync::Arc;

use holdfast_model::service::{Event, Holder, Service, Step};
use holdfast_plan::set;
use holdfast_proto::Timestamp;

use crate::{
    files::{Manifest, Tree, show},
    guard,
    setup::{SERVICES, Setup},
    world::{NAMES, World},
};

#[derive(Clone)]
pub(crate) struct Cluster {
    pub(crate) revision: u64,
    /// Each manifest with the revision that wrote it.
    pub(crate) history: Vec<(u64, Manifest)>,
    /// The manifest of a trial, with the revision that began it.
    pub(crate) staged: Option<(u64, Manifest)>,
    pub(crate) services: Vec<Arc<Service>>,
}

impl Cluster {
    pub(crate) fn new(setup: &Setup, tree: Tree) -> Self {
        let service = |index: usize| {
            let mut service =
                Service::read(SERVICES[index].parse().unwrap(), [].into_iter()).unwrap();
            service.nodes = NAMES.map(|name| (name.to_owned(), None)).into();
            Arc::new(service)
        };
        let manifest = Manifest {
            tree,
            ..Manifest::default()
        };
        Self {
            revision: 1,
            history: vec![(1, manifest)],
            staged: None,
            services: setup.guarded().map(service).collect(),
        }
    }

    pub(crate) fn newest(&self) -> (u64, Manifest) {
        *self.history.last().unwrap()
    }

    pub(crate) fn at(&self, revision: u64) -> Manifest {
        let mut earlier = self.history.iter().rev();
        earlier.find(|(written, _)| *written <= revision).unwrap().1
    }
}

pub(crate) fn publish(world: &mut World, manifest: Manifest) {
    world.cluster.revision += 1;
    world
        .cluster
        .history
        .push((world.cluster.revision, manifest));
    world.note(
        "store",
        format!("has {} at {}", show(&manifest.tree), world.cluster.revision),
    );
    world.cluster.staged = None;
    tell_nodes(world);
}

/// Begins or reverts a trial.
pub(crate) fn stage(world: &mut World, manifest: Option<Manifest>) {
    world.cluster.revision += 1;
    world.cluster.staged = manifest.map(|it| (world.cluster.revision, it));
    world.note(
        "store",
        format!("tries {:?}", manifest.map(|it| show(&it.tree))),
    );
    tell_nodes(world);
}

fn tell_nodes(world: &mut World) {
    for node in 0..3 {
        if world.nodes[node].is_connected() {
            world.tell_set(node, set::Event::Changed);
        }
    }
}

/// Returns the revision, unless the event does not fit or changes nothing.
pub(crate) fn record(world: &mut World, service: usize, event: &Event) -> Option<u64> {
    let change = world.cluster.services[service].change(event).ok()??;
    world.note(SERVICES[service], &change.note);
    let token = world.cluster.revision + 1;
    update(world, service, |record| {
        record.state = change.state;
        match event {
            Event::TakeOver { node, lease } => {
                let node = node.clone();
                let lease = *lease;
                let since = Timestamp::from_millis(0);
                record.holder = Some(Holder {
                    node,
                    lease,
                    token,
                    since,
                });
            }
            Event::Holder(_, Step::Released(_)) => record.holder = None,
            _ => {}
        }
    });
    Some(token)
}

pub(crate) fn update(world: &mut World, service: usize, change: impl FnOnce(&mut Service)) {
    world.cluster.revision += 1;
    change(Arc::make_mut(&mut world.cluster.services[service]));
    (0..3).for_each(|node| guard::read(world, node, service));
}
