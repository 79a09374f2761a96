//! Runs a program so that it can be ended together with its children.

use std::{io, process::ExitStatus, time::Duration};

use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    process::{Child, Command},
    time::timeout,
};

use crate::platform::Group;

/// A program and the processes that it starts. Dropping it kills them, unless the program has ended by itself.
#[derive(Debug)]
pub struct ProcessGroup {
    /// The program, for its pipes.
    pub leader: Child,
    group: Group,
}

/// Why a program has not succeeded.
#[derive(Debug, thiserror::Error)]
pub enum RunError {
    /// Its output or its status could not be read.
    #[error(transparent)]
    Io(#[from] io::Error),
    /// It has ended by itself.
    #[error("it failed ({0})")]
    Failed(ExitStatus),
    /// It was ended with its children.
    #[error("it did not end in time")]
    TimedOut,
}

impl ProcessGroup {
    /// Starts the program in a new group.
    pub fn spawn(command: &mut Command) -> io::Result<Self> {
        let (leader, group) = Group::spawn(command.kill_on_drop(true))?;
        Ok(Self { leader, group })
    }

    /// Waits for the program's success. If these are pipes, it gets `input`, and up to 1 MiB of its output is returned. Its
    /// background processes keep running, unless the time is over.
    pub async fn finish(mut self, input: &[u8], limit: Duration) -> Result<Vec<u8>, RunError> {
        let Ok(ended) = timeout(limit, self.converse(input)).await else {
            self.group.terminate();
            // The drop kills what is left.
            let _ = timeout(KILL_DELAY, self.leader.wait()).await;
            return Err(RunError::TimedOut);
        };
        match ended? {
            (status, output) if status.success() => Ok(output),
            (status, _) => Err(RunError::Failed(status)),
        }
    }

    async fn converse(&mut self, input: &[u8]) -> io::Result<(ExitStatus, Vec<u8>)> {
        if let Some(mut stdin) = self.leader.stdin.take() {
            // A program that does not read its input is judged by its status.
            let _ = stdin.write_all(input).await;
        }
        let mut output = Vec::new();
        if let Some(stdout) = self.leader.stdout.take() {
            stdout
                .take(MAX_OUTPUT_BYTES)
                .read_to_end(&mut output)
                .await?;
        }
        let status = self.leader.wait().await?;
        self.group.release();
        Ok((status, output))
    }
}

const KILL_DELAY: Duration = Duration::from_secs(1);
const MAX_OUTPUT_BYTES: u64 = 1024 * 1024;
