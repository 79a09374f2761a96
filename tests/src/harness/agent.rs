//! A `kvagent` process with its folder.

use std::{
    fs,
    os::unix::fs::PermissionsExt as _,
    path::{Path, PathBuf},
    process::Command,
};

use super::{Cluster, Process, binaries, program::ProgramOutput};

/// An agent and its folder with settings, templates, installed files and log.
#[derive(Debug)]
pub struct Agent {
    folder: PathBuf,
    node: String,
    process: Option<Process>,
}

impl Agent {
    /// Creates the folder `name` in that of the cluster. In `settings`, relative paths are relative to it,
    /// and `@DIR@` is replaced by its path.
    pub fn new(cluster: &Cluster, name: &str, settings: &str) -> anyhow::Result<Self> {
        Self::on_node(cluster, name, "n1", settings)
    }

    /// As [`Agent::new`], with another name of its node than `n1`.
    pub fn on_node(
        cluster: &Cluster,
        name: &str,
        node: &str,
        settings: &str,
    ) -> anyhow::Result<Self> {
        let folder = cluster.folder().join(name);
        fs::create_dir(&folder)?;
        // The agent follows no symbolic links, and the folder of temporary files may be one.
        let folder = folder.canonicalize()?;
        let this = Self {
            folder,
            node: node.to_owned(),
            process: None,
        };
        this.set(&cluster.context_file(), settings)?;
        Ok(this)
    }

    /// Replaces its settings, from its next start on.
    pub fn set(&self, context: &Path, settings: &str) -> anyhow::Result<()> {
        let head = format!(
            "context = {context:?}\nstate = \"state\"\nnode = {:?}\nroles = [\"web\"]\n",
            self.node
        );
        let text = settings.replace("@DIR@", &self.folder.to_string_lossy());
        fs::write(self.config(), head + &text)?;
        Ok(())
    }

    /// The file with its settings.
    pub fn config(&self) -> PathBuf {
        self.join("kvagent.toml")
    }

    /// A path in its folder.
    pub fn join(&self, name: impl AsRef<Path>) -> PathBuf {
        self.folder.join(name)
    }

    /// Writes a file into its folder.
    pub fn write(&self, name: &str, text: &str) -> anyhow::Result<()> {
        let path = self.join(name);
        if let Some(parent) = path.parent() {
            fs::create_dir_all(parent)?;
        }
        fs::write(&path, text)?;
        Ok(())
    }

    /// Writes an executable shell script into its folder.
    pub fn write_script(&self, name: &str, text: &str) -> anyhow::Result<()> {
        self.write(name, &format!("#!/bin/sh\n{text}\n"))?;
        fs::set_permissions(self.join(name), fs::Permissions::from_mode(0o755))?;
        Ok(())
    }

    /// The content of a file in its folder; empty if there is none.
    pub fn read(&self, name: impl AsRef<Path>) -> String {
        fs::read_to_string(self.join(name)).unwrap_or_default()
    }

    /// Its log.
    pub fn log(&self) -> String {
        self.read("agent.log")
    }

    /// Starts it. A running one is killed first.
    pub fn start(&mut self) -> anyhow::Result<&mut Process> {
        self.start_with(&[])
    }

    /// As [`Agent::start`], with additional environment variables.
    pub fn start_with(&mut self, environment: &[(&str, &str)]) -> anyhow::Result<&mut Process> {
        self.start_program(&binaries::kvagent(), environment)
    }

    /// As [`Agent::start_with`], with the `kvagent` of another release.
    pub fn start_program(
        &mut self,
        program: &Path,
        environment: &[(&str, &str)],
    ) -> anyhow::Result<&mut Process> {
        self.start_command(Command::new(program), environment)
    }

    /// As [`Agent::start_with`], with a command that ends with the program.
    pub fn start_command(
        &mut self,
        mut command: Command,
        environment: &[(&str, &str)],
    ) -> anyhow::Result<&mut Process> {
        self.kill();
        command
            .arg("run")
            .arg("--config")
            .arg(self.config())
            .env_remove("HOLDFAST_LOG")
            .envs(environment.iter().copied());
        let process = Process::spawn(&mut command, &self.join("agent.log"))?;
        Ok(self.process.insert(process))
    }

    /// The running process.
    pub fn process(&mut self) -> &mut Process {
        self.process.as_mut().expect("the agent runs")
    }

    /// Sends SIGKILL, if it runs.
    pub fn kill(&mut self) {
        self.process = None;
    }

    /// Whether a program from its folder runs, for instance a hook that outlived the agent.
    pub fn has_programs(&self) -> bool {
        let folder = self.join("").into_os_string().into_encoded_bytes();
        let processes = std::fs::read_dir("/proc").into_iter().flatten().flatten();
        let lines =
            processes.filter_map(|process| std::fs::read(process.path().join("cmdline")).ok());
        let mut lines = lines.into_iter();
        lines.any(|line| line.windows(folder.len()).any(|part| part == folder))
    }

    /// Runs `kvagent render` to its end.
    pub async fn render(&self, arguments: &[&str]) -> ProgramOutput {
        let mut command = tokio::process::Command::new(binaries::kvagent());
        command.arg("render").arg("--config").arg(self.config());
        super::program::run(command.args(arguments)).await
    }
}
