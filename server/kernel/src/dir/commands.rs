//! Programs that a node runs for the cluster: issuers of certificates, receivers of alerts, and copies of backups.
//!
//! They are listed in files in the node's folder, which only its administrator can write: a client of the cluster chooses
//! a command by name and never its arguments.

use std::{
    collections::BTreeMap,
    path::{Path, PathBuf},
    process::Stdio,
    time::Duration,
};

use holdfast_os::{ProcessGroup, RunError, guarded_fs};
use serde::Deserialize;
use tokio::{io::AsyncReadExt as _, time::timeout};

/// The commands in one file.
pub struct Commands {
    folder: PathBuf,
    file: &'static str,
    noun: &'static str,
}

/// What a command has printed, and how it has ended.
pub struct Printed {
    /// The command is not read beyond the first byte that exceeds [`MAX_OUTPUT_BYTES`].
    pub output: Vec<u8>,
    pub outcome: Result<(), CommandError>,
}

/// Why a command did not run or failed.
#[derive(Debug, thiserror::Error)]
#[error("{0}")]
pub struct CommandError(String);

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Definition {
    /// Program and arguments. No shell is involved.
    exec: Vec<String>,
    #[serde(default = "default_timeout_seconds")]
    timeout_seconds: u64,
}

impl Commands {
    /// The commands in `file` of the node's folder. Messages call each of them a `noun`.
    pub fn new(folder: &Path, file: &'static str, noun: &'static str) -> Self {
        Self {
            folder: folder.to_owned(),
            file,
            noun,
        }
    }

    pub async fn names(&self) -> Result<Vec<String>, CommandError> {
        Ok(self.all().await?.into_keys().collect())
    }

    /// Runs a command with one more environment variable, and returns what it prints.
    pub async fn run(
        &self,
        name: &str,
        variable: (&str, &str),
        input: &str,
    ) -> Result<Vec<u8>, CommandError> {
        let (group, limit) = self.start(name, variable).await?;
        let finished = group.finish(input.as_bytes(), limit).await;
        finished.map_err(|error| self.failure(name, limit, error))
    }

    /// Like [`Self::run`], but also returns the output of a command that fails. An error means that it did not start.
    pub async fn capture(
        &self,
        name: &str,
        variable: (&str, &str),
        input: &str,
    ) -> Result<Printed, CommandError> {
        let (mut group, limit) = self.start(name, variable).await?;
        let stdout = group.leader.stdout.take().expect("the output is a pipe");
        let mut output = Vec::new();
        let reading = async {
            let mut stdout = stdout.take(MAX_OUTPUT_BYTES as u64 + 1);
            stdout.read_to_end(&mut output).await
        };
        // If the reading fails or does not end, the output is what has arrived.
        let (finished, _) = tokio::join!(
            group.finish(input.as_bytes(), limit),
            timeout(limit, reading)
        );
        let outcome = finished
            .map(drop)
            .map_err(|error| self.failure(name, limit, error));
        Ok(Printed { output, outcome })
    }

    /// Returns the running command with its time limit.
    async fn start(
        &self,
        name: &str,
        variable: (&str, &str),
    ) -> Result<(ProcessGroup, Duration), CommandError> {
        let Self { file, noun, .. } = self;
        let Definition {
            exec,
            timeout_seconds,
        } = self.find(name).await?;
        let (program, arguments) = exec
            .split_first()
            .ok_or_else(|| CommandError(format!("the {noun} {name} has no command in {file}")))?;
        // The environment of the node may contain its passphrase.
        let inherited = ["PATH", "HOME", "LANG"].into_iter();
        let inherited = inherited.filter_map(|name| Some((name, std::env::var_os(name)?)));
        let not_started = |error| {
            CommandError(format!(
                "could not start {program} of the {noun} {name}: {error}"
            ))
        };
        let mut command = holdfast_os::command(program, arguments).map_err(not_started)?;
        command
            .env_clear()
            .envs(inherited)
            .env(variable.0, variable.1)
            .stdin(Stdio::piped())
            .stdout(Stdio::piped())
            .stderr(Stdio::inherit());
        let group = ProcessGroup::spawn(&mut command).map_err(not_started)?;
        Ok((group, Duration::from_secs(timeout_seconds)))
    }

    /// The program is often only `env` or `sh`, so these messages leave it out.
    fn failure(&self, name: &str, limit: Duration, error: RunError) -> CommandError {
        let noun = self.noun;
        CommandError(match error {
            RunError::Failed(status) => format!(
                "the {noun} {name} failed ({status}); its messages are in the log of the node"
            ),
            RunError::Io(error) => format!("the {noun} {name} failed: {error}"),
            RunError::TimedOut => {
                format!("the {noun} {name} did not end within {} s", limit.as_secs())
            }
        })
    }

    async fn find(&self, name: &str) -> Result<Definition, CommandError> {
        let Self { file, noun, .. } = self;
        self.all().await?.remove(name).ok_or_else(|| {
            CommandError(format!("there is no {noun} {name} in {file}; add it on every node, since any of them may lead"))
        })
    }

    async fn all(&self) -> Result<BTreeMap<String, Definition>, CommandError> {
        let Self { folder, file, .. } = self;
        let path = folder.join(file);
        // A node without the file has no commands, whoever could create it.
        let read = tokio::task::spawn_blocking(move || {
            path.symlink_metadata()?;
            guarded_fs::read_trusted(&path)
        });
        let text = match read.await.unwrap_or_else(|error| Err(error.into())) {
            Ok(text) => text,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => String::new(),
            Err(error) => return Err(CommandError(format!("could not read {file}: {error}"))),
        };
        toml::from_str(&text)
            .map_err(|error| CommandError(format!("{file} is invalid: {}", error.message())))
    }
}

fn default_timeout_seconds() -> u64 {
    300
}

/// How much a command may print.
pub const MAX_OUTPUT_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn the_timeout_ends_the_children_of_a_command() {
        let folder = tempfile::tempdir().unwrap();
        let commands = Commands::new(folder.path(), "commands.toml", "command");
        // The child holds the lock, and ignores SIGTERM.
        let definition = r#"away = { timeout_seconds = 2, exec = ["sh", "-c", "trap '' TERM; flock $LOCK sleep 60 & wait"] }"#;
        std::fs::write(folder.path().join(commands.file), definition).unwrap();
        let lock = folder.path().join("lock");
        let ran = commands
            .run("away", ("LOCK", lock.to_str().unwrap()), "")
            .await;
        assert!(ran.unwrap_err().0.contains("did not end within 2 s"));
        let lock = std::fs::File::open(lock).unwrap();
        let released = tokio::task::spawn_blocking(move || lock.lock().unwrap());
        tokio::time::timeout(Duration::from_secs(20), released)
            .await
            .unwrap()
            .unwrap();
    }
}
