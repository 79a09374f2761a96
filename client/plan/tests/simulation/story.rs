//! A history that a test writes by hand.

use holdfast_plan::set::{Kind, Report};

use crate::{
    actions, certificate,
    files::{Flaw, Manifest, SITE},
    process,
    setup::{Check, Reload, Setup},
    world::{NAMES, World, seconds},
};

pub(crate) struct Story {
    pub(crate) world: World,
}

/// An app with a unit on each node, whose reload ignores bad files.
pub(crate) fn local() -> Setup {
    Setup {
        kind: Kind::App { captures: true },
        has_failover: false,
        services: 1,
        has_certificate: false,
        check: Check::None,
        reload: Reload::Lenient,
        saves_when_it_starts: false,
        saves_when_it_stops: false,
        is_restarted: false,
        move_back: None,
        start_time: seconds(0.1),
        stop_time: seconds(0.05),
    }
}

pub(crate) fn failover() -> Setup {
    Setup {
        has_failover: true,
        ..local()
    }
}

impl Story {
    /// The service runs on n1, with the proven file 2.
    pub(crate) fn begin(setup: Setup) -> Self {
        let mut world = World::new(0, Some(setup));
        world.begin();
        let mut this = Self { world };
        this.wait(60.0).starts();
        this
    }

    pub(crate) fn wait(&mut self, time: f64) -> &mut Self {
        let result = self.world.run_until(self.world.now + seconds(time));
        result.unwrap_or_else(|violation| panic!("{violation}"));
        self
    }

    /// The stored files with another `site`. Pushes, saves and certificates get the numbers from 4 on.
    pub(crate) fn draft(&mut self, flaw: Flaw) -> Manifest {
        let (_, mut manifest) = self.world.cluster.newest();
        manifest.tree[SITE] = Some(self.world.content(flaw));
        manifest
    }

    pub(crate) fn push(&mut self, flaw: Flaw) -> &mut Self {
        let manifest = self.draft(flaw);
        actions::push(&mut self.world, "pushes", manifest);
        self.wait(20.0)
    }

    pub(crate) fn save(&mut self, node: usize) -> &mut Self {
        process::save(&mut self.world, node, SITE);
        self.wait(20.0)
    }

    pub(crate) fn renew(&mut self, flaw: Flaw) -> &mut Self {
        certificate::renew(&mut self.world, flaw);
        self.wait(20.0)
    }

    pub(crate) fn kill(&mut self) -> &mut Self {
        process::end(&mut self.world, 0, 0);
        self
    }

    /// A person restarts the unit on n1.
    pub(crate) fn restart(&mut self) -> &mut Self {
        process::kill(&mut self.world, 0, 0);
        process::start(&mut self.world, 0, 0);
        self
    }

    /// The starts since the last call, as `node:site+certificate`. Without failover, only those on n1.
    pub(crate) fn starts(&mut self) -> String {
        let setup = &self.world.setup;
        let mut words = Vec::new();
        for (node, tree, certificate) in self.world.oracle.starts.drain(..) {
            let mut word = tree[SITE].unwrap().id.to_string();
            if setup.has_certificate {
                word = format!("{word}+{}", certificate.id);
            }
            if setup.has_failover {
                words.push(format!("{}:{word}", NAMES[node]));
            } else if node == 0 {
                words.push(word);
            }
        }
        words.join(" ")
    }

    /// The `site` of each kept state, in the order of their numbers.
    pub(crate) fn shelf(&self, node: usize) -> Vec<u32> {
        let states = self.world.nodes[node].record.shelf.iter().flatten();
        let mut ids = Vec::from_iter(states.map(|(_, it)| it.tree[SITE].unwrap().id));
        ids.sort_unstable();
        ids
    }

    /// The `site` on each disk.
    pub(crate) fn disks(&self) -> [u32; 3] {
        self.world
            .nodes
            .each_ref()
            .map(|node| node.disk[SITE].unwrap().id)
    }

    pub(crate) fn stored(&self) -> u32 {
        self.world.cluster.newest().1.tree[SITE].unwrap().id
    }

    pub(crate) fn report(&self, node: usize) -> Report {
        self.world.nodes[node].report().unwrap()
    }
}
