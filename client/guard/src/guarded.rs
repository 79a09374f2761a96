//! The supervisor's side: gives orders to a guard, and takes its place if it is killed or hangs.

use std::{io, path::Path, time::Duration};

use holdfast_os::local_socket;
use serde::{Serialize, de::DeserializeOwned};
use tokio::{
    process::Command,
    sync::{mpsc, watch},
    task::JoinSet,
    time::{Instant, sleep, timeout},
};

use crate::{
    Cause, Deadline, Family, Report,
    guard::passes,
    message::{self, Greeting, Order, Receiver, Sender},
};

/// A service under a guard. Dropping this leaves the guard alone with its deadline.
pub struct Guarded {
    pid: i32,
    orders: mpsc::UnboundedSender<Order>,
    report: watch::Receiver<Report>,
    _tasks: JoinSet<()>,
}

impl Guarded {
    /// A command that runs this program as a guard. `socket` is an absolute path, or `@` and a name that nobody can guess.
    pub fn command(socket: &Path) -> Command {
        // Also after an upgrade has replaced the file.
        let mut command = Command::new("/proc/self/exe");
        // Signals for the supervisor's group must not reach it.
        command.arg0(crate::NAME).arg(socket).process_group(0);
        command
    }

    /// Connects to a guard that is about to listen, and lets it start a service. With `is_tied`, the service stops as soon as
    /// this process is gone.
    pub async fn start(
        socket: &Path,
        plan: &impl Serialize,
        deadline: impl FnOnce() -> Deadline,
        is_tied: bool,
    ) -> io::Result<Self> {
        let limit = Instant::now() + START_TIMEOUT;
        let (mut receiver, sender, pid) = loop {
            match local_socket::connect(socket).await {
                Ok((stream, pid)) => {
                    let (receiver, sender) = message::split(stream);
                    break (receiver, sender, pid);
                }
                Err(error) if Instant::now() > limit => return Err(error),
                Err(_) => sleep(CONNECT_INTERVAL).await,
            }
        };
        match timeout(START_TIMEOUT, receiver.next()).await {
            Ok(Some(Greeting { plan: None, .. })) => {}
            _ => {
                return Err(io::Error::other(
                    "it does not answer, or guards another service",
                ));
            }
        }
        let (plan, deadline) = (serde_json::to_value(plan)?, deadline());
        let report = Report {
            deadline,
            ..Report::default()
        };
        let guarded = Self::follow(receiver, sender, pid, report);
        guarded.order(Order::Start {
            plan,
            deadline,
            is_tied,
        });
        Ok(guarded)
    }

    /// Takes over the guard of an earlier supervisor, and returns its plan. One that does not answer is killed with its
    /// processes.
    pub async fn adopt<P: DeserializeOwned>(socket: &Path) -> Option<(Self, P)> {
        let (stream, pid) = local_socket::connect(socket).await.ok()?;
        let (mut receiver, sender) = message::split(stream);
        let Ok(greeting) = timeout(START_TIMEOUT, receiver.next::<Greeting>()).await else {
            Family::of(pid).end().await;
            return None;
        };
        let Greeting { plan, report } = greeting?;
        let plan = serde_json::from_value(plan?).ok()?;
        Some((Self::follow(receiver, sender, pid, report), plan))
    }

    /// Whether it is certain that no guard listens at a socket.
    pub async fn is_absent(socket: &Path) -> bool {
        let error = local_socket::connect(socket)
            .await
            .err()
            .map(|error| error.kind());
        matches!(
            error,
            Some(io::ErrorKind::NotFound | io::ErrorKind::ConnectionRefused)
        )
    }

    /// Lets the service run without renewals; see [`Report::disarmed`]. Returns when the guard has confirmed it.
    pub async fn disarm(&self, lease: Duration) {
        self.order(Order::Disarm(lease));
        self.until(|report| report.disarmed.is_some()).await;
    }

    /// Lets deadlines apply again, beginning with this one. Returns when the guard has confirmed it.
    pub async fn arm(&self, deadline: Deadline) {
        self.extend(deadline);
        self.order(Order::Arm);
        self.until(|report| report.disarmed.is_none()).await;
    }

    /// Moves the deadline, never backwards.
    pub fn extend(&self, deadline: Deadline) {
        self.order(Order::Extend(deadline));
    }

    /// Passes SIGTERM on to a program, which may ignore it.
    pub fn interrupt(&self) {
        self.order(Order::Interrupt);
    }

    /// Stops the service and the guard. The service is killed after `grace`, or at the deadline. Returns when no process is
    /// left.
    pub async fn stop(&self, grace: Duration) -> Report {
        let grace_ms = grace.as_millis() as u64;
        self.order(Order::Stop { grace_ms });
        self.until(|report| report.is_done).await
    }

    /// The latest report.
    pub fn report(&self) -> Report {
        self.report.borrow().clone()
    }

    /// Waits for a report. Never returns if the last one does not fit.
    pub async fn until(&self, fits: impl FnMut(&Report) -> bool) -> Report {
        let mut reports = self.report.clone();
        let found = reports.wait_for(fits).await.map(|report| report.clone());
        match found {
            Ok(report) => report,
            Err(_) => std::future::pending().await,
        }
    }

    /// The processes that the guard has now.
    pub fn processes(&self) -> Family {
        Family::below(self.pid)
    }

    fn order(&self, order: Order) {
        // If the guard is gone, the report says so.
        let _ = self.orders.send(order);
    }

    fn follow(receiver: Receiver, mut sender: Sender, pid: i32, first: Report) -> Self {
        let (orders, mut given) = mpsc::unbounded_channel();
        let (reports, report) = watch::channel(first);
        let mut tasks = JoinSet::new();
        // One task owns both halves. If the sender ended first, the guard would hang up, and be taken for dead.
        tasks.spawn(async move {
            let ordering = async {
                while let Some(order) = given.recv().await
                    && sender.send(&order).await.is_ok()
                {}
                std::future::pending().await
            };
            tokio::select! {
                biased;
                () = ordering => {}
                () = watch_over(receiver, pid, reports) => {}
            }
        });
        Self {
            pid,
            orders,
            report,
            _tasks: tasks,
        }
    }
}

/// Passes reports on until the guard is done. If it is gone or misses its deadline, kills its processes.
async fn watch_over(mut receiver: Receiver, pid: i32, reports: watch::Sender<Report>) {
    // Those that lose their mark must be known before the guard is killed.
    let (mut guard, mut family) = (Family::of(pid), Family::below(pid));
    let is_late = loop {
        tokio::select! {
            biased;
            report = receiver.next::<Report>() => match report {
                Some(report) if report.is_done => return drop(reports.send_replace(report)),
                // The first reports may be older than the order to start.
                Some(report) => reports.send_modify(|last| {
                    *last = Report { deadline: report.deadline.max(last.deadline), ..report };
                }),
                None => break false,
            },
            () = passes(&reports, |deadline| deadline.kill_at) => break true,
            () = sleep(SCAN_INTERVAL) => {}
        }
        family.merge(Family::below(pid));
    };
    if is_late {
        family.merge(Family::below(pid));
        family.kill();
        // A guard that works is killing them, too, and then cleans up.
        let is_done = async {
            while receiver
                .next::<Report>()
                .await
                .is_some_and(|report| !report.is_done)
            {}
        };
        let _ = timeout(CLEANUP_TIMEOUT, is_done).await;
        guard.end().await;
    }
    family.end().await;
    reports.send_modify(|report| {
        report.cause.get_or_insert(Cause::Signal);
        report.is_done = true;
    });
}

const START_TIMEOUT: Duration = Duration::from_secs(5);
const CONNECT_INTERVAL: Duration = Duration::from_millis(2);
/// Each renewal brings a report, and with it a scan, before this time is over.
const SCAN_INTERVAL: Duration = Duration::from_millis(600);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use std::{
        io::{Read as _, Write as _},
        os::unix::net::UnixStream,
    };

    use super::*;
    use crate::BootTime;

    /// After a drop, the task may still run on another thread. It must not see the guard hang up, or it kills the service.
    #[tokio::test]
    async fn the_connection_stays_open_while_the_guard_is_watched() {
        let (ours, mut guard) = UnixStream::pair().unwrap();
        ours.set_nonblocking(true).unwrap();
        guard.set_nonblocking(true).unwrap();
        let (receiver, sender) = message::split(ours.try_into().unwrap());
        let mut report = Report {
            deadline: Deadline::new(BootTime::now(), Duration::from_secs(60), Duration::ZERO),
            ..Report::default()
        };
        let no_process = i32::MAX;
        let mut guarded = Guarded::follow(receiver, sender, no_process, report.clone());

        drop(guarded.orders);
        report.is_running = true;
        writeln!(guard, "{}", serde_json::to_string(&report).unwrap()).unwrap();
        guarded.report.wait_for(|it| it.is_running).await.unwrap();

        let read = guard.read(&mut [0]).map_err(|error| error.kind());
        assert_eq!(read, Err(io::ErrorKind::WouldBlock));
    }
}
