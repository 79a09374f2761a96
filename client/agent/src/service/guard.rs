//! `kvagent` as the guard of a service: besides the processes, it keeps the address, and tells systemd its deadline.

use std::{process::ExitCode, time::Duration};

use holdfast_guard::{BootTime, Ending, Guard, Program, ProgramPlan, Report};
use holdfast_model::service::ServiceName;
use sd_notify::NotifyState;
use serde::{Deserialize, Serialize};
use tokio::{sync::watch, time::timeout};

use super::{FloatingAddress, address::Assignment, candidate::Session, unit::Unit, units::Units};
use crate::settings::in_start_order;

/// What a guard runs, and what the next agent needs to adopt it.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(super) struct Plan {
    pub(super) service: ServiceName,
    pub(super) lease: u64,
    pub(super) token: u64,
    /// Without one, it runs `program`.
    unit: Option<String>,
    #[serde(default)]
    more_units: Vec<String>,
    pub(super) program: ProgramPlan,
    /// The first address. It has its own field, because a guard that outlives an upgrade returns its plan in this form.
    address: Option<FloatingAddress>,
    #[serde(default)]
    more_addresses: Vec<FloatingAddress>,
    grace: Duration,
}

impl Plan {
    pub(super) fn new(session: &Session<'_>, token: u64) -> Self {
        let settings = &session.candidate.settings;
        let ips = Vec::from_iter(
            settings
                .addresses
                .iter()
                .map(|address| address.ip.to_string()),
        );
        let variables = [
            ("HOLDFAST_SERVICE", Some(settings.name.to_string())),
            ("HOLDFAST_NODE", Some(session.candidate.node.clone())),
            ("HOLDFAST_FENCING_TOKEN", Some(token.to_string())),
            ("HOLDFAST_ADDRESS", ips.first().cloned()),
            ("HOLDFAST_ADDRESSES", ips.first().map(|_| ips.join(" "))),
        ];
        let variables = variables
            .into_iter()
            .filter_map(|(name, value)| Some((name.to_owned(), value?)));
        let mut addresses = settings.addresses.iter().copied();
        Self {
            service: settings.name.clone(),
            lease: session.lease.get(),
            token,
            unit: settings.unit.clone(),
            more_units: settings.more_units.clone(),
            program: ProgramPlan {
                command: settings.exec.iter().flatten().map(Into::into).collect(),
                variables: variables.collect(),
                is_from_settings: true,
                ..ProgramPlan::default()
            },
            address: addresses.next(),
            more_addresses: addresses.collect(),
            grace: settings.grace(false),
        }
    }

    pub(super) fn units(&self) -> Units {
        let names = in_start_order(self.unit.as_deref(), &self.more_units).into_iter();
        Units(names.map(|name| Unit(name.to_owned())).collect())
    }
}

/// If this process was started as a guard: runs it, and returns the exit code.
pub fn run_if_guard() -> Option<ExitCode> {
    holdfast_guard::main(run)
}

async fn run(guard: &mut Guard, plan: Plan) {
    let (reports, mut units) = (guard.reports(), plan.units());
    let time = reports.borrow().deadline.expires_at.remaining();
    // First, so that the service can listen on them.
    let addresses = plan.address.into_iter().chain(plan.more_addresses);
    let assigned: Result<_, _> = addresses.map(|address| address.assign(time)).collect();
    let addresses = match assigned {
        Ok(addresses) => addresses,
        Err(error) => return guard.fail(Ending::NotStarted(error.to_string())),
    };
    notify(&[NotifyState::Ready]);
    let supervising = async {
        match plan.unit {
            Some(_) => guard.supervise(&mut units, plan.grace).await,
            None => {
                guard
                    .supervise(&mut Program::new(plan.program), plan.grace)
                    .await
            }
        }
    };
    tokio::select! {
        biased;
        () = follow(reports, addresses) => {}
        () = supervising => {}
    }
}

/// Passes each deadline on to systemd and to the kernel. Never returns.
async fn follow(mut reports: watch::Receiver<Report>, mut addresses: Vec<Assignment>) {
    let (mut announced_at, mut confirmed_at) = (BootTime::default(), BootTime::default());
    let (mut repeats_until, mut previous) = (BootTime::default(), None);
    loop {
        let (deadline, now) = (
            reports.borrow_and_update().effective_deadline(),
            BootTime::now(),
        );
        let watchdog = (deadline.kill_at + WATCHDOG_DELAY)
            .remaining()
            .max(WATCHDOG_DELAY);
        // After the deadline, nothing may put the watchdog off.
        if !deadline.kill_at.has_passed() {
            notify(&[
                NotifyState::Custom(&format!("WATCHDOG_USEC={}", watchdog.as_micros())),
                NotifyState::Watchdog,
            ]);
        }
        let time = deadline.expires_at.remaining();
        let interfaces = Vec::from_iter(
            addresses
                .iter_mut()
                .filter_map(|address| address.renew(time)),
        );
        let is_renewed = previous.replace(deadline) != Some(deadline) && deadline.is_confirmed;
        // At the start and after a gap, which may have been a partition. Not all partitions cause one.
        if is_renewed && !interfaces.is_empty() && !deadline.stop_at.has_passed() {
            if now > std::mem::replace(&mut confirmed_at, now) + GAP {
                repeats_until = now + REPEAT_TIME;
            }
            if now <= repeats_until || now >= announced_at + ANNOUNCE_INTERVAL {
                announced_at = now;
                for interface in interfaces {
                    // Neighbours that miss it ask by themselves.
                    let _ = interface.announce();
                }
            }
        }
        if let Ok(Err(_)) = timeout(REFRESH_INTERVAL, reports.changed()).await {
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
/// Without a report. Lifetimes of addresses are rounded down to seconds, so a later renewal can last longer.
const REFRESH_INTERVAL: Duration = Duration::from_millis(600);
const GAP: Duration = Duration::from_millis(1_500);
const REPEAT_TIME: Duration = Duration::from_secs(2);
const ANNOUNCE_INTERVAL: Duration = Duration::from_secs(5);
