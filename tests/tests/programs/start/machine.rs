//! A folder that stands for a machine with the package. Its `systemctl` is a script that asks the test to run the node.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, chown},
    path::PathBuf,
    time::Duration,
};

use holdfast_client::{Context, internal::local_node};
use holdfast_tests::harness::{
    Folder, Process, binaries, ports,
    program::{self, ProgramOutput},
};
use serde_json::Value as Json;
use tokio::process::Command;

pub(super) struct Machine {
    /// Ends before its folder is removed.
    pub(super) node: Option<Process>,
    folder: Folder,
    pub(super) address: String,
}

impl Machine {
    pub(super) fn new() -> Self {
        let [port] = ports::free();
        let this = Self {
            node: None,
            folder: Folder::new().unwrap(),
            address: format!("127.0.0.1:{port}"),
        };
        let mode =
            |name, mode| fs::set_permissions(this.at(name), fs::Permissions::from_mode(mode));
        fs::create_dir(this.at("node")).unwrap();
        chown(this.at("node"), Some(USER), Some(USER)).unwrap();
        fs::write(this.at("systemctl"), SYSTEMCTL).unwrap();
        for (name, bits) in [(".", 0o755), ("node", 0o700), ("systemctl", 0o755)] {
            mode(name, bits).unwrap();
        }
        this
    }

    /// The first node of a cluster, and the tokens that it has printed.
    pub(super) async fn first() -> (Self, Vec<String>) {
        let mut this = Self::new();
        let printed = this.init("").await.success();
        (this, tokens(&printed))
    }

    pub(super) async fn joined(name: &str, token: &str) -> Self {
        let mut this = Self::new();
        this.join(name, token).await.success();
        this
    }

    pub(super) async fn cluster() -> [Self; 3] {
        let (n1, tokens) = Self::first().await;
        let n2 = Self::joined("n2", &tokens[0]).await;
        [n1, n2, Self::joined("n3", &tokens[1]).await]
    }

    pub(super) async fn init(&mut self, options: &str) -> ProgramOutput {
        let line = format!("init --name n1 --listen {} {options}", self.address);
        self.start(&line).await
    }

    pub(super) async fn join(&mut self, name: &str, token: &str) -> ProgramOutput {
        let line = format!(
            "join --name {name} --listen {} --token {token}",
            self.address
        );
        self.start(&line).await
    }

    /// Runs `kvd … --start`, and the node when the command asks for that.
    pub(super) async fn start(&mut self, line: &str) -> ProgramOutput {
        let mut command = self.command(&format!("kvd {line} --dir node --start"));
        let mut running = std::pin::pin!(program::run(&mut command));
        loop {
            tokio::select! {
                output = &mut running => return output,
                () = tokio::time::sleep(Duration::from_millis(10)) => {}
            }
            if self.node.is_none() && self.at("enabled").exists() {
                self.node = Some(self.spawn("kvd run --dir node", "node.log"));
            }
        }
    }

    pub(super) fn spawn(&self, line: &str, log: &str) -> Process {
        Process::spawn(self.command(line).as_std_mut(), &self.at(log)).unwrap()
    }

    /// A command as root, who has no context.
    pub(super) fn command(&self, line: &str) -> Command {
        let mut words = line.split_whitespace();
        let mut command = Command::new(words.next().unwrap());
        let folders = [self.at(""), binaries::kvd().with_file_name("")];
        let usual = std::env::var_os("PATH").unwrap();
        let path = std::env::join_paths(folders.into_iter().chain(std::env::split_paths(&usual)));
        command.args(words).current_dir(self.at("")).env_clear();
        command
            .env("PATH", path.unwrap())
            .env("HOME", self.at("home"));
        command.env("HOLDFAST_NODE_DIR", self.at("node"));
        command.env("HOLDFAST_PASSPHRASE", "correct horse battery staple");
        command
    }

    pub(super) async fn run(&self, line: &str) -> ProgramOutput {
        program::run(&mut self.command(line)).await
    }

    pub(super) async fn ok(&self, line: &str) -> String {
        self.run(line).await.success()
    }

    pub(super) async fn shell(&self, script: &str) -> ProgramOutput {
        program::run(self.command("sh -ec").arg(script)).await
    }

    pub(super) async fn json(&self, line: &str) -> Json {
        self.run(&format!("{line} -o json")).await.json()
    }

    pub(super) async fn token(&self, role: &str) -> String {
        let token = self.ok(&format!("kvctl member token --role {role}")).await;
        token.trim().to_owned()
    }

    /// Root's identity, to be used after its node has issued it.
    pub(super) fn identity(&self) -> Context {
        let answer = local_node::ask(&self.at("node")).unwrap();
        answer.root.unwrap().into()
    }

    pub(super) async fn finding(&self, id: &str) -> Option<Json> {
        let status = self.run("kvctl status -o json").await.stdout;
        let status: Json = serde_json::from_str(&status).unwrap();
        let mut findings = status["findings"].as_array().unwrap().iter();
        findings.find(|finding| finding["id"] == id).cloned()
    }

    pub(super) fn at(&self, name: &str) -> PathBuf {
        self.folder.join(name)
    }

    pub(super) fn read(&self, name: &str) -> String {
        fs::read_to_string(self.at(name)).unwrap()
    }

    #[track_caller]
    pub(super) fn assert_untouched(&self) {
        assert_eq!(fs::read_dir(self.at("node")).unwrap().count(), 0);
        assert!(!self.at(KIT).exists() && !self.at("enabled").exists());
    }
}

/// The tokens in the join commands of an output.
pub(super) fn tokens(printed: &str) -> Vec<String> {
    let token = |line: &str| {
        let rest = line.trim().strip_prefix("kvd join --token ")?;
        Some(rest.strip_suffix(" --start")?.to_owned())
    };
    printed.lines().filter_map(token).collect()
}

/// The user of the unit.
pub(super) const USER: u32 = 65_534;
pub(super) const KIT: &str = "node-recovery-kit";
pub(super) const TIMEOUT: Duration = Duration::from_secs(60);

/// Files in the machine's folder select its failures.
const SYSTEMCTL: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
if [ -e no-systemd ]; then echo "System has not been booted with systemd" >&2; exit 1; fi
[ "$1" != --no-ask-password ] || shift
case "$*" in
show*holdfast.service)
    if [ -e no-unit ]; then echo LoadState=not-found; exit; fi
    echo "ExecStart={ path=/usr/bin/kvd ; argv[]=/usr/bin/kvd run --dir $PWD/node \$KVD_OPTIONS ; ignore_errors=no }"
    echo LoadState=loaded ;;
"enable --now holdfast.service")
    if [ -e failing ]; then echo "Job for holdfast.service failed" >&2; exit 1; fi
    touch enabled ;;
*) exit 1 ;;
esac
"#;
