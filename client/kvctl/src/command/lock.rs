//! `lock`: runs a command while holding a lock.

#![cfg_attr(
    windows,
    allow(
        dead_code,
        unused_imports,
        reason = "it has no guard, and refuses the command"
    )
)]

use std::{ffi::OsString, process::ExitCode, time::Duration};

use holdfast_client::{LockError, LockGuard, LockOptions, limits};
#[cfg(unix)]
use holdfast_guard::{Ending, Program};

#[cfg(unix)]
use crate::leased_command::{GRACE, LeasedCommand};
use crate::{
    convert::duration,
    error::{CommandError, Exit},
    session::Session,
    signals,
};

/// Run a command while holding a lock
///
/// The command gets the lock's fencing token in $HOLDFAST_LOCK_TOKEN. If the lock cannot be renewed, or kvctl is killed or
/// paused, the command and its children receive SIGTERM, and SIGKILL before another client can get the lock. kvctl exits
/// with the command's exit code, or with 1 if the lock was lost.
#[derive(Debug, clap::Args)]
pub(crate) struct Lock {
    /// Name of the lock
    #[arg(value_parser = parse_name)]
    name: String,

    /// Time after which the lock is released if its holder stops responding: 1s to 30d
    #[arg(long, value_name = "TIME", value_parser = parse_ttl, default_value = "10s")]
    ttl: Duration,

    /// Time to wait for the lock; 0s does not wait [default: no limit]
    #[arg(long, value_name = "TIME", value_parser = duration::parse)]
    wait: Option<Duration>,

    /// Command to run and its arguments, after --
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
}

#[cfg(windows)]
impl Lock {
    pub(crate) async fn run(self, _: &Session) -> Result<ExitCode, CommandError> {
        Err(CommandError::usage(
            "`kvctl lock` is not available on Windows; the command was not run. A program can hold a lock with the SDK",
        ))
    }
}

#[cfg(unix)]
impl Lock {
    pub(crate) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let client = session.connect().await?;
        let options = LockOptions {
            ttl: self.ttl,
            wait: self.wait,
        };
        let mut signals = signals::listen()?;
        let guard = tokio::select! {
            guard = client.lock(self.name.clone(), options) => guard?,
            _ = signals.received() => {
                return Err(CommandError::failed(format!(
                    "interrupted while waiting for the lock {}; the command was not run", self.name
                )));
            }
        };
        session.output.info(format_args!(
            "holding the lock {} (fencing token {})",
            self.name,
            guard.token()
        ));
        let command = LeasedCommand {
            client: &client,
            lease: guard.lease(),
            what: format!("the lock {}", self.name),
            command: self.command.clone(),
            variables: vec![
                ("HOLDFAST_LOCK_TOKEN".to_owned(), guard.token().to_string()),
                ("HOLDFAST_LOCK_NAME".to_owned(), self.name.clone()),
            ],
            input: None,
        };
        let ending = command.run(guard.lost(), Some(signals)).await;
        let code = match ending {
            Ok(Ending::Exited(code)) => code,
            // As in a shell.
            Ok(Ending::Signalled(signal)) => 128 + signal,
            Ok(Ending::NotStarted(why) | Ending::Other(why)) => {
                // The error of the start matters more; the lease ends the lock in any case.
                let _ = release(guard).await;
                return Err(CommandError::usage(format!("{why}; the lock was released")));
            }
            Err(error) => {
                // Without a quorum, this would wait in vain.
                let _ = tokio::time::timeout(RELEASE_TIMEOUT, release(guard)).await;
                return Err(error);
            }
        };
        if let Err(error) = release(guard).await {
            CommandError::from(error)
                .context("the command ended, but releasing its lock failed")
                .print();
            if code == 0 {
                return Ok(Exit::Failed.into());
            }
        }
        Ok(u8::try_from(code).map_or(ExitCode::FAILURE, ExitCode::from))
    }
}

/// If this process was started as the guard of a command: runs it, and returns the exit code.
pub fn run_if_guard() -> Option<ExitCode> {
    #[cfg(windows)]
    return None;
    #[cfg(unix)]
    holdfast_guard::main(async |guard, plan| guard.supervise(&mut Program::new(plan), GRACE).await)
}

/// Releases the lock and revokes its lease before the process exits, which would stop a revocation in the
/// background.
async fn release(guard: LockGuard) -> Result<(), LockError> {
    let lease = guard.lease().clone();
    guard.release().await?;
    // If this fails, the lease expires.
    let _ = lease.revoke().await;
    Ok(())
}

fn parse_name(name: &str) -> Result<String, String> {
    match name {
        "" => Err("a lock needs a name".to_owned()),
        name => Ok(name.to_owned()),
    }
}

fn parse_ttl(text: &str) -> Result<Duration, String> {
    let ttl = duration::parse(text)?;
    match u64::try_from(ttl.as_millis()) {
        Ok(millis) if limits::LEASE_TTL_MS.contains(&millis) => Ok(ttl),
        _ => Err("the time must be between 1s and 30d".to_owned()),
    }
}

const RELEASE_TIMEOUT: Duration = Duration::from_secs(1);
