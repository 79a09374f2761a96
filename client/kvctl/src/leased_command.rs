//! Runs a command under a guard, which stops it before a lease can end. That also holds if kvctl is killed or paused.

use std::{ffi::OsString, io, path::PathBuf, process::Stdio, time::Duration};

use holdfast_client::{Client, Lease, Secret};
use holdfast_guard::{BootTime, Cause, Deadline, Ending, Guarded, ProgramPlan};
use holdfast_model::lease::certain_time;
use holdfast_os::Start as _;
use tokio::io::AsyncWriteExt as _;

use crate::{error::CommandError, signals::StopSignals};

pub(crate) struct LeasedCommand<'a> {
    pub(crate) client: &'a Client,
    pub(crate) lease: &'a Lease,
    /// What the lease holds, for messages.
    pub(crate) what: String,
    pub(crate) command: Vec<OsString>,
    pub(crate) variables: Vec<(String, String)>,
    /// Its standard input. Its output then goes to standard error, because kvctl has a result of its own.
    pub(crate) input: Option<Secret>,
}

impl LeasedCommand<'_> {
    /// Stops the command when `end` completes, and passes `signals` on to it.
    pub(crate) async fn run(
        mut self,
        end: impl Future<Output = ()>,
        signals: Option<StopSignals>,
    ) -> Result<Ending, CommandError> {
        let command = self.start().await.map_err(|error| {
            CommandError::failed(format!("could not start the guard of the command: {error}"))
        })?;
        self.hold(&command, end, signals).await
    }

    async fn start(&mut self) -> io::Result<Guarded> {
        let socket = PathBuf::from(format!(
            "@holdfast-guard-{:x}",
            getrandom::u64().map_err(io::Error::other)?
        ));
        let mut guard = Guarded::command(&socket);
        if self.input.is_some() {
            guard.stdin(Stdio::piped()).stdout(io::stderr());
        }
        if let Some((mut pipe, input)) = guard.start()?.stdin.take().zip(self.input.take()) {
            // The command need not read it.
            tokio::spawn(async move { drop(pipe.write_all(input.expose()).await) });
        }
        let plan = ProgramPlan {
            command: self.command.clone(),
            variables: self.variables.clone(),
            group: ProgramPlan::group_at_terminal(),
            leaves_background: true,
            is_from_settings: false,
        };
        let (now, left, ttl) = (BootTime::now(), self.lease.remaining(), self.lease.ttl());
        // After a failover of the cluster, too little may be left to start.
        let is_renewed = left < ttl / 2 && self.renew().await;
        let renewed_at = if is_renewed {
            now
        } else {
            now + left - certain_time(ttl)
        };
        Guarded::start(&socket, &plan, || self.deadline(renewed_at), true).await
    }

    /// Renews the lease until the command has ended or was stopped.
    async fn hold(
        &self,
        command: &Guarded,
        end: impl Future<Output = ()>,
        mut signals: Option<StopSignals>,
    ) -> Result<Ending, CommandError> {
        // More often than the lease does by itself, because the command needs a part of the time to stop.
        let renewing = async {
            loop {
                let sent_at = BootTime::now();
                if self.renew().await {
                    command.extend(self.deadline(sent_at));
                }
                (sent_at + self.lease.ttl() / 10).reached().await;
            }
        };
        let running = async {
            let mut end = std::pin::pin!(end);
            loop {
                tokio::select! {
                    _ = command.until(|report| report.ending.is_some() || report.cause.is_some()) => break,
                    () = &mut end => break,
                    Some(_) = async { Some(signals.as_mut()?.received().await) } => command.interrupt(),
                }
            }
            command.stop(GRACE).await
        };
        let report = tokio::select! {
            never = renewing => never,
            report = running => report,
        };
        report.ending.ok_or_else(|| {
            CommandError::failed(match report.cause {
                Some(Cause::Signal) => {
                    "the guard of the command was killed or hung, so the command was stopped"
                        .to_owned()
                }
                _ => format!(
                    "{} was lost and the command was stopped; another client may hold it now",
                    self.what
                ),
            })
        })
    }

    async fn renew(&self) -> bool {
        let renewed = self.client.renew_lease(self.lease.id(), self.lease.ttl());
        matches!(renewed.await, Ok(Some(_)))
    }

    fn deadline(&self, renewed_at: BootTime) -> Deadline {
        let ttl = self.lease.ttl();
        Deadline::new(renewed_at, certain_time(ttl), (ttl / 5).min(GRACE))
    }
}

/// The longest time between SIGTERM and SIGKILL.
pub(crate) const GRACE: Duration = Duration::from_secs(5);
