//! `kvagent` as the guard of a service: besides the processes, it keeps the address, and tells systemd its deadline.

use std::{process::ExitCode, time::Duration};

use holdfast_guard::{BootTime, Ending, Guard, Program, ProgramPlan, Report};
use holdfast_model::service::ServiceName;
use sd_notify::NotifyState;
use serde::{Deserialize, Serialize};
use tokio::sync::watch;

use super::{FloatingAddress, address::Interface, unit::Unit};

/// What a guard runs, and what the next agent needs to adopt it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) service: ServiceName,
    pub(super) lease: u64,
    pub(super) token: u64,
    /// Without one, it runs `program`.
    pub(super) unit: Option<String>,
    pub(super) program: ProgramPlan,
    pub(super) address: Option<FloatingAddress>,
    pub(super) grace: Duration,
}

/// If this process was started as a guard: runs it, and returns the exit code.
pub fn run_if_guard() -> Option<ExitCode> {
    holdfast_guard::main(run)
}

async fn run(guard: &mut Guard, plan: Plan) {
    let reports = guard.reports();
    // First, so that the service can listen on it.
    let interface = match plan
        .address
        .map(|address| assign(address, &reports))
        .transpose()
    {
        Ok(interface) => interface,
        Err(why) => return guard.fail(Ending::NotStarted(why)),
    };
    notify(&[NotifyState::Ready]);
    let supervising = async {
        match plan.unit {
            Some(unit) => guard.supervise(&mut Unit(unit), plan.grace).await,
            None => {
                guard
                    .supervise(&mut Program::new(plan.program), plan.grace)
                    .await
            }
        }
    };
    tokio::select! {
        biased;
        () = follow(reports, plan.address) => {}
        () = supervising => {}
    }
    // The interface may have been created anew.
    if let Some(interface) = plan
        .address
        .and_then(|address| address.interface().ok())
        .or(interface)
    {
        // If this fails, its lifetime ends.
        let _ = interface.remove();
    }
}

fn assign(
    address: FloatingAddress,
    reports: &watch::Receiver<Report>,
) -> Result<Interface, String> {
    let interface = address.interface()?;
    let added = interface.keep_for(reports.borrow().deadline.expires_at.remaining());
    added.map_err(|error| format!("could not add the address {address}: {error}"))?;
    Ok(interface)
}

/// Passes each deadline on to systemd and to the kernel. Never returns.
async fn follow(mut reports: watch::Receiver<Report>, address: Option<FloatingAddress>) {
    let (mut announced_at, mut confirmed_at) = (BootTime::default(), BootTime::default());
    let mut repeats_until = BootTime::default();
    loop {
        let (deadline, now) = (reports.borrow_and_update().deadline, BootTime::now());
        let watchdog = (deadline.kill_at + WATCHDOG_DELAY)
            .remaining()
            .max(WATCHDOG_DELAY);
        notify(&[
            NotifyState::Custom(&format!("WATCHDOG_USEC={}", watchdog.as_micros())),
            NotifyState::Watchdog,
        ]);
        // On an interface that has lost its own address, this one would become the primary, and later take the other with it.
        let interface = address.and_then(|address| address.interface().ok());
        if let Some(interface) = &interface {
            // The agent notices an interface that is down.
            let _ = interface.keep_for(deadline.expires_at.remaining());
        }
        // At the start and after a gap, which may have been a partition. Not all partitions cause one.
        if let Some(interface) =
            interface.filter(|_| deadline.is_confirmed && !deadline.stop_at.has_passed())
        {
            if now > std::mem::replace(&mut confirmed_at, now) + GAP {
                repeats_until = now + REPEAT_TIME;
            }
            if now <= repeats_until || now >= announced_at + ANNOUNCE_INTERVAL {
                announced_at = now;
                // Neighbours that miss it ask by themselves.
                let _ = interface.announce();
            }
        }
        if reports.changed().await.is_err() {
            return std::future::pending().await;
        }
    }
}

fn notify(states: &[NotifyState<'_>]) {
    // If systemd is not told, it ends the guard with the service.
    let _ = sd_notify::notify(states);
}

/// Lets the guard kill the service before systemd kills both.
const WATCHDOG_DELAY: Duration = Duration::from_millis(100);
const GAP: Duration = Duration::from_millis(1_500);
const REPEAT_TIME: Duration = Duration::from_secs(2);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
