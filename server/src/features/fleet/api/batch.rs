//! Batches reports into commands.
//!
//! Invariants: (1) A changed report is acknowledged after it is applied. (2) An unchanged report is not
//! waited for; a lost one is repeated within a minute. (3) One that waits does not replace that of a process
//! which has started since, and does not bring back one that was deleted.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{ReplyBody, Report, State};
use holdfast_kernel::{
    admission::Body,
    context::{NodeContext, deadline},
    status,
};
use holdfast_proto::{limits, log::v1 as log};
use prost::Message as _;
use tokio::sync::{mpsc, oneshot};
use tonic::Status;

/// A report of one client.
pub(super) struct PendingReport {
    identity: Arc<str>,
    report: Report,
    answer: Option<oneshot::Sender<Taken>>,
    /// If it is unchanged: the process whose report it repeats.
    repeats: Option<u64>,
    /// How long it waits for others.
    delay: Duration,
}

/// Why a report was refused, if it was.
type Taken = Result<Option<String>, Status>;

/// A report that is being applied.
pub(super) struct Awaited(oneshot::Receiver<Taken>);

/// The queue of reports.
pub(super) struct ReportBatcher {
    context: Arc<NodeContext>,
    reports: mpsc::Sender<PendingReport>,
}

impl PendingReport {
    pub(super) fn new(identity: Arc<str>, report: Report) -> Self {
        Self {
            identity,
            report,
            answer: None,
            repeats: None,
            delay: UNCHANGED_DELAY,
        }
    }

    /// Whether another node has recorded the report of a third process while this one was waiting, or it was deleted.
    fn is_overtaken(&self, state: &State) -> bool {
        let stored = state.fleet().get(&self.report.key(self.identity.clone()));
        let stored = stored.map(|stored| stored.report.run());
        self.repeats.is_some() && stored != self.repeats && stored != Some(self.report.run())
    }

    fn bytes(&self) -> usize {
        self.report.to_wire().encoded_len() + self.identity.len() + OVERHEAD
    }
}

impl Awaited {
    /// Returns why the report was refused, or `None` if it was accepted.
    pub(super) async fn wait(self, deadline: Instant) -> Taken {
        match tokio::time::timeout_at(deadline.into(), self.0).await {
            Ok(Ok(taken)) => taken,
            Ok(Err(_)) => Err(status::closing()),
            Err(_) => Err(deadline::too_late()),
        }
    }
}

impl ReportBatcher {
    /// Starts the task that applies reports. It runs until the node stops.
    pub(super) fn begin(context: Arc<NodeContext>) -> Self {
        let (reports, to_gather) = mpsc::channel(QUEUE_LENGTH);
        tokio::spawn(run(context.clone(), to_gather));
        Self { context, reports }
    }

    /// Adds a report. Returns `None` if it is unchanged, so that nobody has to wait.
    pub(super) async fn add(
        &self,
        mut report: PendingReport,
        deadline: Instant,
    ) -> Result<Option<Awaited>, Status> {
        report.repeats = self.known_run(&report);
        if report.repeats.is_some() {
            // An unchanged report can be dropped when the queue is full; the client repeats it.
            drop(self.reports.try_send(report));
            return Ok(None);
        }
        let (answer, taken) = oneshot::channel();
        report.answer = Some(answer);
        report.delay = if self.is_first_of_run(&report) {
            FIRST_DELAY
        } else {
            CHANGED_DELAY
        };
        let sent = tokio::time::timeout_at(deadline.into(), self.reports.send(report)).await;
        match sent {
            Ok(Ok(())) => Ok(Some(Awaited(taken))),
            Ok(Err(_)) => Err(status::closing()),
            Err(_) => Err(deadline::too_late()),
        }
    }

    fn is_first_of_run(&self, report: &PendingReport) -> bool {
        let key = report.report.key(report.identity.clone());
        self.context.read(|state| {
            let before = state.fleet().get(&key);
            before.is_none_or(|before| before.report.run() != report.report.run())
        })
    }

    fn known_run(&self, report: &PendingReport) -> Option<u64> {
        let key = report.report.key(report.identity.clone());
        self.context.read(|state| {
            let before = &state.fleet().get(&key)?.report;
            before
                .has_same_content(&report.report)
                .then(|| before.run())
        })
    }
}

async fn run(context: Arc<NodeContext>, mut reports: mpsc::Receiver<PendingReport>) {
    loop {
        let first = tokio::select! {
            first = reports.recv() => first,
            () = context.closing.cancelled() => return,
        };
        let Some(first) = first else {
            return;
        };
        let batch = tokio::select! {
            batch = collect(first, &mut reports) => batch,
            () = context.closing.cancelled() => return,
        };
        tokio::spawn(propose(context.clone(), batch));
    }
}

/// Collects reports until one of them has waited for its delay.
async fn collect(
    first: PendingReport,
    reports: &mut mpsc::Receiver<PendingReport>,
) -> Vec<PendingReport> {
    let until = |report: &PendingReport| Instant::now() + report.delay;
    let (mut deadline, mut bytes) = (until(&first), first.bytes());
    let mut batch = vec![first];
    while batch.len() < limits::FLEET_COMMAND_REPORTS && bytes < COMMAND_BYTES {
        match tokio::time::timeout_at(deadline.into(), reports.recv()).await {
            Ok(Some(report)) => {
                deadline = deadline.min(until(&report));
                bytes += report.bytes();
                batch.push(report);
            }
            Ok(None) | Err(_) => break,
        }
    }
    batch
}

/// Proposes a batch and notifies the waiting callers.
async fn propose(context: Arc<NodeContext>, mut batch: Vec<PendingReport>) {
    context.read(|state| batch.retain(|report| !report.is_overtaken(state)));
    if batch.is_empty() {
        return;
    }
    let reports = batch.iter().map(|report| log::FleetReported {
        identity: report.identity.to_string(),
        report: Some(report.report.to_wire()),
    });
    let body = Body::FleetReports(log::FleetReports {
        reports: reports.collect(),
    });
    let until = Instant::now() + PROPOSAL_TIMEOUT;
    let applied = context.propose_own(body, until).await;
    let refused = match &applied {
        Ok(reply) => match &reply.body {
            ReplyBody::FleetTaken { refused } => refused.as_slice(),
            _ => &[],
        },
        Err(status) => {
            tracing::debug!(%status, "could not record reports; the clients repeat them");
            &[]
        }
    };
    for (place, report) in (0..).zip(batch) {
        let Some(answer) = report.answer else {
            continue;
        };
        let taken = match &applied {
            Ok(_) if refused.contains(&place) => Ok(Some(limit_reached(&report.identity))),
            Ok(_) => Ok(None),
            Err(status) => Err(status.clone()),
        };
        // The caller may have disconnected.
        drop(answer.send(taken));
    }
}

fn limit_reached(identity: &str) -> String {
    format!(
        "the limit for reports of {identity} is reached: {} per identity, {} in total, {} MiB, and none \
         is stale; the report was refused; stop instances that are not needed, or delete their reports \
         with `kvctl fleet forget`",
        limits::FLEET_REPORTS_OF_ONE,
        limits::FLEET_REPORTS,
        limits::FLEET_BYTES >> 20,
    )
}

/// How long the first report of a process waits for others. The start of that process waits for it.
const FIRST_DELAY: Duration = Duration::from_millis(1);
/// How long a changed report waits for others.
const CHANGED_DELAY: Duration = Duration::from_millis(200);
/// How long an unchanged report waits for others.
const UNCHANGED_DELAY: Duration = Duration::from_secs(5);
const QUEUE_LENGTH: usize = 4_096;
const PROPOSAL_TIMEOUT: Duration = Duration::from_secs(5);
/// Well below the size limit of a request.
const COMMAND_BYTES: usize = 1024 * 1024;
/// The overhead of a report in the command.
const OVERHEAD: usize = 16;
