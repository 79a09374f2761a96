//! The guard's side: obeys supervisors, and stops the service when their deadlines end.

use std::{
    io::{self, Write as _},
    path::{Path, PathBuf},
    process::ExitCode,
    sync::{Arc, OnceLock},
    time::Duration,
};

use holdfast_os::local_socket;
use serde::de::DeserializeOwned;
use tokio::{
    net::{UnixListener, UnixStream},
    signal::unix::{Signal, SignalKind, signal},
    sync::{mpsc, watch},
    task::JoinHandle,
    time::timeout,
};

use crate::{
    BootTime, Cause, Deadline, Ending, Report,
    message::{self, Greeting, Order},
};

/// What a guard starts and stops. Every future may be dropped at a deadline.
pub trait Workload {
    /// Starts it, and then calls `tell` whenever it runs (`None`) or has ended by itself. May return when that is final.
    fn run(&mut self, tell: impl Fn(Option<Ending>)) -> impl Future<Output = ()>;
    /// Asks it to stop, and waits until no process is left.
    fn stop(&mut self) -> impl Future<Output = ()>;
    /// Kills it, and waits until no process is left.
    fn kill(&mut self) -> impl Future<Output = ()>;
    /// A function that passes SIGTERM on while it runs.
    fn interrupter(&self) -> impl Fn() + use<Self> {
        || {}
    }
}

/// The running guard.
pub struct Guard {
    socket: PathBuf,
    report: watch::Sender<Report>,
    orders: mpsc::UnboundedReceiver<Order>,
    accepting: JoinHandle<()>,
    terminate: Signal,
}

/// What all connections share.
#[derive(Clone)]
struct Shared {
    plan: Arc<OnceLock<serde_json::Value>>,
    report: watch::Sender<Report>,
    orders: mpsc::UnboundedSender<Order>,
}

/// If this process was started as a guard: waits for a plan, calls `run` with it, and returns the exit code.
pub fn main<P: DeserializeOwned>(run: impl AsyncFnOnce(&mut Guard, P)) -> Option<ExitCode> {
    let mut arguments = std::env::args_os();
    arguments.next().filter(|name| name == crate::NAME)?;
    let socket = PathBuf::from(arguments.next()?);
    // Only the name in lists of processes depends on it.
    let _ = std::fs::write("/proc/self/comm", crate::NAME);
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let result = runtime.and_then(|runtime| {
        runtime.block_on(async {
            let mut guard = Guard::listen(&socket).await?;
            let result = match guard.plan().await {
                Ok(plan) => {
                    run(&mut guard, plan).await;
                    Ok(())
                }
                Err(error) => Err(error),
            };
            guard.finish().await;
            result
        })
    });
    Some(result.map_or_else(
        |error| {
            // Nobody else could be told.
            let _ = writeln!(io::stderr(), "{}: {error}", crate::NAME);
            ExitCode::FAILURE
        },
        |()| ExitCode::SUCCESS,
    ))
}

impl Guard {
    /// Receives its own reports, with each new deadline.
    pub fn reports(&self) -> watch::Receiver<Report> {
        self.report.subscribe()
    }

    /// Reports that the service cannot start or continue.
    pub fn fail(&self, ending: Ending) {
        tell(&self.report, Some(ending));
    }

    /// Runs the workload until the deadline, an order or SIGTERM. Returns when no process of it is left.
    /// `grace` is the longest time between the request to stop and the kill.
    pub async fn supervise(&mut self, workload: &mut impl Workload, grace: Duration) {
        let (report, interrupt) = (self.report.clone(), workload.interrupter());
        let running = async {
            workload.run(|ending| tell(&report, ending)).await;
            std::future::pending().await
        };
        let ordered = async {
            loop {
                match self.orders.recv().await {
                    Some(Order::Interrupt) => interrupt(),
                    Some(Order::Stop { grace_ms }) => break Duration::from_millis(grace_ms),
                    Some(_) => {}
                    None => break Duration::ZERO,
                }
            }
        };
        // In this order, nothing starts after the deadline.
        let (cause, grace) = tokio::select! {
            biased;
            // A renewal that comes now no longer delays the kill: the service is down, and others wait.
            () = passes(&report, |deadline| deadline.stop_at) => (Cause::Deadline, report.borrow().deadline.kill_at.remaining()),
            ordered = ordered => (Cause::Ordered, ordered.min(grace)),
            _ = self.terminate.recv() => (Cause::Signal, grace),
            never = running => never,
        };
        report.send_modify(|report| report.cause = Some(cause));
        tokio::select! {
            biased;
            () = passes(&report, |deadline| deadline.kill_at) => {}
            () = workload.stop() => return,
            () = tokio::time::sleep(grace) => {}
        }
        workload.kill().await;
    }

    async fn listen(socket: &Path) -> io::Result<Self> {
        let terminate = signal(SignalKind::terminate())?;
        // The handlers stay, so that these signals do not end the guard before the service.
        drop((
            signal(SignalKind::hangup())?,
            signal(SignalKind::interrupt())?,
        ));
        let listener = local_socket::listen(socket).await?;
        let (orders, received) = mpsc::unbounded_channel();
        let shared = Shared {
            plan: Arc::default(),
            report: watch::Sender::new(Report::default()),
            orders,
        };
        Ok(Self {
            socket: socket.to_owned(),
            report: shared.report.clone(),
            orders: received,
            accepting: tokio::spawn(shared.accept(listener)),
            terminate,
        })
    }

    async fn plan<P: DeserializeOwned>(&mut self) -> io::Result<P> {
        match timeout(START_TIMEOUT, self.orders.recv()).await {
            Ok(Some(Order::Start { plan, .. })) => Ok(serde_json::from_value(plan)?),
            _ => Err(io::Error::other(
                "this node does not hold the service, so it may not start; `kvctl service move` brings it here",
            )),
        }
    }

    async fn finish(self) {
        self.accepting.abort();
        local_socket::remove(&self.socket);
        self.report.send_modify(|report| report.is_done = true);
        // A supervisor that misses the last report checks for itself that no process is left.
        let _ = timeout(FLUSH_TIMEOUT, self.report.closed()).await;
    }
}

impl Shared {
    async fn accept(self, listener: UnixListener) {
        loop {
            match listener.accept().await {
                Ok((stream, _)) if local_socket::peer(&stream).is_ok() => {
                    tokio::spawn(self.clone().serve(stream));
                }
                _ => tokio::time::sleep(ACCEPT_DELAY).await,
            }
        }
    }

    async fn serve(self, stream: UnixStream) {
        let (mut receiver, mut sender) = message::split(stream);
        let mut reports = self.report.subscribe();
        let greeting = Greeting {
            plan: self.plan.get().cloned(),
            report: reports.borrow_and_update().clone(),
        };
        let reporting = async {
            let mut is_done = sender.send(&greeting).await.is_err();
            while !is_done && reports.changed().await.is_ok() {
                let report = reports.borrow_and_update().clone();
                is_done = sender.send(&report).await.is_err() || report.is_done;
            }
        };
        let mut ends_service = false;
        let obeying = async {
            while let Some(order) = receiver.next().await {
                match &order {
                    Order::Start {
                        plan,
                        deadline,
                        is_tied,
                    } => {
                        if self.plan.set(plan.clone()).is_err() {
                            return;
                        }
                        ends_service = *is_tied;
                        self.extend(*deadline);
                    }
                    Order::Extend(deadline) => {
                        self.extend(*deadline);
                        continue;
                    }
                    Order::Disarm(time) => self
                        .report
                        .send_modify(|report| report.disarmed = Some(*time)),
                    Order::Arm => self.report.send_modify(|report| report.disarmed = None),
                    Order::Interrupt | Order::Stop { .. } => {}
                }
                self.pass_on(order);
            }
        };
        tokio::select! {
            () = reporting => {}
            () = obeying => {}
        }
        if ends_service {
            self.pass_on(Order::Stop { grace_ms: u64::MAX });
        }
    }

    fn extend(&self, deadline: Deadline) {
        self.report.send_modify(|report| {
            report.deadline = report.deadline.max(deadline);
            report.deadline.is_confirmed = deadline.is_confirmed;
        });
    }

    fn pass_on(&self, order: Order) {
        // Fails only when the guard ends.
        let _ = self.orders.send(order);
    }
}

fn tell(report: &watch::Sender<Report>, ending: Option<Ending>) {
    report.send_if_modified(|report| {
        let is_new = (report.is_running, &report.ending) != (ending.is_none(), &ending);
        (report.is_running, report.ending) = (ending.is_none(), ending);
        is_new
    });
}

/// Waits until a time of the latest deadline has passed.
pub(crate) async fn passes(report: &watch::Sender<Report>, time: impl Fn(&Deadline) -> BootTime) {
    // Arming moves the deadline backwards.
    let mut reports = report.subscribe();
    loop {
        let at = time(&reports.borrow_and_update().effective_deadline());
        if at.has_passed() {
            return;
        }
        tokio::select! {
            () = at.reached() => {}
            _ = reports.changed() => {}
        }
    }
}

const START_TIMEOUT: Duration = Duration::from_secs(5);
const FLUSH_TIMEOUT: Duration = Duration::from_secs(1);
const ACCEPT_DELAY: Duration = Duration::from_millis(10);
