//! A machine with its clock, its disk, and the process of the product.

use std::{
    path::{Path, PathBuf},
    process::Command,
    thread,
};

use super::{
    clock::{self, Clock},
    disk::Disk,
};
use crate::{
    process::print_end_of_log,
    product::{
        instance::{Instance, Pending},
        protocol::{Arguments, Repair, Reply, Request},
        settings::Version,
    },
    site::{RECOVERY_SECRET, SECRET, Site, free_address},
};

pub(super) struct Machine {
    pub(super) clock: Clock,
    pub(super) disk: Disk,
    arguments: Arguments,
    instance: Option<Instance>,
    log: PathBuf,
}

impl Machine {
    pub(super) fn new(site: &Site, index: usize) -> Self {
        let mount_point = site.dir(index);
        Self {
            clock: Clock(mount_point.with_extension("clock")),
            log: mount_point.with_extension("log"),
            arguments: Arguments {
                dir: mount_point.join("store"),
                address: site.addresses[index].clone(),
                replicas: site.addresses.clone(),
                https: free_address(),
                cluster_secret: SECRET.to_owned(),
                recovery_secret: RECOVERY_SECRET.to_owned(),
                has_passphrase: false,
                // Its short lock makes saves fail when many processes share few cores.
                runs_job: false,
                version: Version::Older,
                repair: None,
            },
            instance: None,
            disk: Disk::mount(mount_point),
        }
    }

    /// The folder of the replica.
    pub(super) fn dir(&self) -> &Path {
        &self.arguments.dir
    }

    /// Starts a new process, and does not wait.
    pub(super) fn launch(&mut self, repair: Option<Repair>) -> Pending {
        self.kill();
        let arguments = Arguments {
            repair,
            ..self.arguments.clone()
        };
        let environment = self.clock.environment();
        let (instance, start) = Instance::launch(arguments, &environment, &self.log, drop);
        self.instance = Some(instance);
        start
    }

    pub(super) async fn ask(&mut self, request: Request) -> Reply {
        let instance = self.instance.as_mut().unwrap();
        let reply = instance.ask(request).reply().await;
        assert!(!instance.has_ended(), "the program has ended by itself");
        reply
    }

    pub(super) async fn stop(&mut self) {
        let instance = self.instance.take().unwrap();
        let _clean_up = CleanUp(instance.id());
        instance.stop().await;
    }

    pub(super) fn kill(&mut self) {
        if let Some(instance) = self.instance.take() {
            let _clean_up = CleanUp(instance.id());
            drop(instance);
        }
    }

    /// The running process keeps the descriptors that it has, but gets no new one with a number from `limit` on.
    pub(super) fn limit_descriptors(&self, limit: u32) {
        let process = self.instance.as_ref().unwrap().id();
        let arguments = [format!("--pid={process}"), format!("--nofile={limit}:")];
        let limited = Command::new("prlimit").args(arguments).status();
        assert!(limited.unwrap().success());
    }
}

impl Drop for Machine {
    fn drop(&mut self) {
        self.kill();
        if thread::panicking() {
            print_end_of_log(&self.log);
        }
    }
}

/// Cleans up after the process with this id, also if its stop fails.
struct CleanUp(u32);

impl Drop for CleanUp {
    fn drop(&mut self) {
        clock::clean_up_after(self.0);
    }
}
