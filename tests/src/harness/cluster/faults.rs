//! Injecting faults. The first one starts the check that [outages](crate::harness::outage) are reported.

use std::time::Duration;

use anyhow::ensure;
use rustix::process::Signal;

use super::Cluster;
use crate::harness::{
    Fabric, Syncs,
    netns::Namespaces,
    outage::{OutageCheck, Verdict},
    vm::{self, VmSnapshot},
};

impl Cluster {
    /// The disk of a node, to fill it up.
    pub fn disk(&self, node: usize) -> &super::SmallDisk {
        self.nodes[node]
            .disk
            .as_ref()
            .expect("the cluster was started with `disk_mebibytes`")
    }

    /// The disks of a cluster with [`slow_syncs`](super::ClusterOptions::slow_syncs).
    pub fn syncs(&self) -> &Syncs {
        self.check_outages();
        self.syncs.as_ref().expect("the cluster has slow syncs")
    }

    /// The proxies of [`Network::Fabric`](super::Network::Fabric).
    pub fn fabric(&self) -> &Fabric {
        self.check_outages();
        self.fabric.as_ref().expect("the cluster has a fabric")
    }

    /// The namespaces of [`Network::Namespaces`](super::Network::Namespaces).
    pub fn namespaces(&self) -> &Namespaces {
        self.check_outages();
        self.namespaces
            .as_ref()
            .expect("the cluster has namespaces")
    }

    /// Sends SIGKILL to a node.
    pub fn kill(&mut self, node: usize) {
        self.process(node).kill();
        self.nodes[node].process = None;
        self.check_outages();
        self.update_outage_check();
    }

    /// Sends SIGKILL to all running nodes at once.
    pub fn kill_all(&mut self) {
        for node in self.running() {
            self.process(node).signal(Signal::KILL);
        }
        for node in self.running() {
            self.kill(node);
        }
    }

    /// Stops a node with SIGTERM and waits for its end.
    pub fn stop(&mut self, node: usize) -> anyhow::Result<()> {
        let process = self.process(node);
        process.signal(Signal::TERM);
        let status = process.wait(STOP)?;
        ensure!(
            status.success(),
            "{} ended with {status}",
            self.nodes[node].name
        );
        self.nodes[node].process = None;
        self.check_outages();
        self.update_outage_check();
        Ok(())
    }

    /// Stops a node with SIGSTOP. Its connections stay open.
    pub fn freeze(&mut self, node: usize) {
        self.check_outages();
        self.process(node).signal(Signal::STOP);
    }

    /// Resumes a frozen node.
    pub fn thaw(&mut self, node: usize) {
        self.process(node).signal(Signal::CONT);
    }

    /// Freezes a node for `length`.
    pub async fn pause(&mut self, node: usize, length: Duration) {
        self.check_outages();
        vm::pause(self.process(node), length).await;
    }

    /// Copies the folder of a running node.
    pub async fn vm_snapshot(&mut self, node: usize) -> anyhow::Result<VmSnapshot> {
        let dir = self.dir(node).to_owned();
        VmSnapshot::take(self.process(node), &dir).await
    }

    /// Heals the network and the disks, and resumes or starts all nodes.
    pub fn repair(&mut self) -> anyhow::Result<()> {
        if let Some(fabric) = &self.fabric {
            fabric.heal();
        }
        if let Some(namespaces) = &self.namespaces {
            namespaces.heal()?;
        }
        for node in 0..self.nodes.len() {
            if let Some(syncs) = &self.syncs {
                syncs.heal(node)?;
            }
            match &mut self.nodes[node].process {
                Some(process) => process.signal(Signal::CONT),
                None => self.run(node)?,
            }
        }
        Ok(())
    }

    /// Whether the nodes have reported their outages. Dropping the cluster panics if they have not.
    pub fn outage_verdict(&self) -> Verdict {
        self.outage_check
            .get()
            .map_or(Verdict::NoOutage, OutageCheck::verdict)
    }

    /// Starts the check of outages, for faults that the cluster does not inject itself.
    pub fn check_outages(&self) {
        // Earlier releases do not report every outage.
        if self.options.checks_outages && self.options.program.is_none() {
            self.outage_check
                .get_or_init(|| OutageCheck::start(self.context_file(), self.running_addresses()));
        }
    }

    pub(super) fn update_outage_check(&self) {
        if let Some(check) = self.outage_check.get() {
            check.set_addresses(self.running_addresses());
        }
    }

    fn running_addresses(&self) -> Vec<String> {
        let address = |node| self.direct_address(node).to_owned();
        self.running().into_iter().map(address).collect()
    }
}

const STOP: Duration = Duration::from_secs(20);
