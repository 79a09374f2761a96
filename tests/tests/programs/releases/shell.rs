//! Runs lines of a script in a folder of its own, with the programs of any release.

use std::{fs, os::unix::fs::symlink, path::PathBuf, process::Command, time::Duration};

use holdfast_tests::{
    harness::{
        Folder, Process, binaries, ports,
        program::{self, ProgramOutput},
    },
    releases::{self, Release},
};
use rustix::process::Signal;

pub(super) struct Shell {
    background: Vec<Process>,
    variables: Vec<(&'static str, String)>,
    pub(super) folder: Folder,
}

impl Shell {
    /// `None` selects the programs of this workspace.
    pub(super) fn new(server: Option<&Release>, clients: Option<&Release>) -> Self {
        let folder = Folder::new().unwrap();
        let bin = folder.join("bin");
        fs::create_dir(&bin).unwrap();
        for (name, release, own) in [
            ("kvd", server, binaries::kvd as fn() -> PathBuf),
            ("kvctl", clients, binaries::kvctl),
            ("kvagent", clients, binaries::kvagent),
        ] {
            let program = release.map_or_else(own, |release| release.program(name));
            symlink(program, bin.join(name)).unwrap();
        }
        // Recorded files contain addresses, so no other test uses those.
        let host = match (server, clients) {
            (Some(_), Some(_)) => "127.0.0.42",
            _ => "127.0.0.1",
        };
        let [n1, n2, n3] = ports::free().map(|port| format!("{host}:{port}"));
        let home = folder.path().display().to_string();
        let path = format!("{home}/bin:{}", std::env::var("PATH").unwrap());
        let variables = vec![
            ("N1", n1),
            ("N2", n2),
            ("N3", n3),
            ("PATH", path),
            ("HOLDFAST_CONTEXT", format!("{home}/n1/context/admin.toml")),
            ("HOME", home),
            ("SCRIPTS", releases::folder().display().to_string()),
        ];
        Self {
            background: Vec::new(),
            variables,
            folder,
        }
    }

    pub(super) fn set(&mut self, name: &'static str, value: impl ToString) {
        self.variables.push((name, value.to_string()));
    }

    /// Runs a line to its end; one that ends with `&` until [`Self::stop`]. Its output names addresses and paths by
    /// their variables.
    pub(super) async fn run(&mut self, line: &str) -> ProgramOutput {
        if let Some(line) = line.strip_suffix('&') {
            let log = self.folder.join(format!("{}.log", self.background.len()));
            let process = Process::spawn(&mut self.command(&format!("exec {line}")), &log);
            self.background.push(process.unwrap());
            return ProgramOutput {
                code: Some(0),
                stdout: String::new(),
                stderr: String::new(),
            };
        }
        let mut ran = program::run(&mut self.command(line).into()).await;
        for (name, value) in &self.variables {
            if ["N1", "N2", "HOME"].contains(name) {
                ran.stdout = ran.stdout.replace(value, &format!("${name}"));
            }
        }
        ran
    }

    pub(super) async fn succeed(&mut self, line: &str) -> String {
        let ran = self.run(line).await;
        assert_eq!(ran.code, Some(0), "{line}: {ran:?}");
        ran.stdout
    }

    /// Starts the node in `n1`, and waits until it serves.
    pub(super) async fn start_node(&mut self) {
        self.run("kvd run --dir n1 &").await;
        self.succeed("retry kvctl history shop/mode").await;
    }

    /// Stops the programs in the background, the latest first.
    pub(super) fn stop(&mut self) {
        while !self.background.is_empty() {
            self.stop_latest();
        }
    }

    pub(super) fn stop_latest(&mut self) {
        if let Some(mut process) = self.background.pop() {
            process.signal(Signal::TERM);
            // Dropping it kills it.
            drop(process.wait(Duration::from_secs(30)));
        }
    }

    fn command(&self, line: &str) -> Command {
        let mut command = Command::new("sh");
        command
            .arg("-c")
            .arg(format!(". \"$SCRIPTS/functions.sh\"; {line}"))
            .current_dir(self.folder.path())
            .env_remove("HOLDFAST_AGENT")
            .env_remove("XDG_STATE_HOME")
            .envs(self.variables.clone());
        command
    }
}

impl Drop for Shell {
    fn drop(&mut self) {
        self.stop();
    }
}
