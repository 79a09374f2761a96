//! Three new systems with the package, which form a cluster as in the guide for the installation.

use std::{env, fs, path::PathBuf};

use holdfast_tests::harness::netns::Namespaces;
use tempfile::TempDir;
use tokio::process::Command;

use super::{
    machine::{Machine, bootstrap},
    pack, run,
};

pub(super) struct Cluster {
    machines: Vec<Machine>,
    namespaces: Namespaces,
}

/// An installed system in which no service is enabled.
pub(super) struct Image {
    root: PathBuf,
    package: PathBuf,
    _folder: TempDir,
}

impl Cluster {
    /// `HOLDFAST_IMAGES` names a folder that keeps the system for the next run.
    pub(super) async fn image(name: &str, packages: &str) -> Image {
        let folder = tempfile::tempdir().unwrap();
        let kept = env::var_os("HOLDFAST_IMAGES").map(PathBuf::from);
        let root = kept.unwrap_or_else(|| folder.path().to_owned()).join(name);
        if !root.exists() {
            bootstrap(&root, &format!("curl iproute2 procps {packages}")).await;
            let disable = "rm -f etc/systemd/system/{multi-user,sockets,timers}.target.wants/*";
            let mut command = Command::new("bash");
            run(command.args(["-c", disable]).current_dir(&root))
                .await
                .success();
        }
        Image {
            root,
            package: pack(folder.path(), &["--only", "deb"]).await.remove(0),
            _folder: folder,
        }
    }

    pub(super) async fn start(image: &Image) -> Self {
        let namespaces = Namespaces::create(3).unwrap();
        let machines = Machine::boot_copies(&image.root, &namespaces, 3).await;
        let this = Self {
            machines,
            namespaces,
        };
        for (node, machine) in this.machines.iter().enumerate() {
            fs::copy(&image.package, machine.home().join("package.deb")).unwrap();
            this.run(node, INSTALL).await;
        }
        this.run(0, "kvd init --listen n1:7101 --start").await;
        for node in [1, 2] {
            let token = this.output(0, "kvctl -q member token").await;
            this.run(node, &format!("kvd join --token {token} --start"))
                .await;
        }
        this
    }

    /// Runs a script on the machine with this index. 192.0.2.0/24 stands for the network of the test.
    pub(super) async fn run(&self, node: usize, script: &str) {
        let network = self.namespaces.address(0);
        let script = script.replace("192.0.2.", network.trim_end_matches('1'));
        self.machines[node].run(&script).await;
    }

    /// What a command prints, without the end of the line.
    pub(super) async fn output(&self, node: usize, command: &str) -> String {
        self.run(node, &format!("{command} >output")).await;
        let output = fs::read_to_string(self.machines[node].home().join("output"));
        output.unwrap().trim().to_owned()
    }

    /// Cuts the power of `n1`, and switches it on again afterwards.
    pub(super) async fn lose_first_node(mut self, meanwhile: impl AsyncFnOnce(&Self)) -> Self {
        self.namespaces.connect(0, false).unwrap();
        self.machines[0].cut_power();
        meanwhile(&self).await;
        let first = self.machines.remove(0);
        self.machines
            .insert(0, first.boot_again(&self.namespaces.file(0)).await);
        self.namespaces.connect(0, true).unwrap();
        self
    }

    /// Shuts all machines down, and then starts them.
    pub(super) async fn reboot(mut self) -> Self {
        for machine in &self.machines {
            machine.run("systemd-run --on-active=1s --timer-property=AccuracySec=1ms systemctl poweroff").await;
        }
        let machines = std::mem::take(&mut self.machines).into_iter();
        let files = Vec::from_iter((0..3).map(|node| self.namespaces.file(node)));
        let booting = machines.zip(&files).map(|(it, file)| it.boot_again(file));
        self.machines = futures::future::join_all(booting).await;
        self
    }
}

const INSTALL: &str = r#"
    { echo 127.0.0.1 localhost; for node in 1 2 3; do echo "192.0.2.$node n$node"; done; } >/etc/hosts
    dpkg -i package.deb
"#;
