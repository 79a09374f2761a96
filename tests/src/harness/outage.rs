//! Checks that a cluster reports its outages: when no node has served writes, or linearizable reads, for 10 s, each
//! node that answers must have a critical finding and a problem in its status.
//!
//! The probes read and delete a key that does not exist, so they change no revision.

use std::{
    cell::{Cell, RefCell},
    path::{Path, PathBuf},
    time::{Duration, Instant},
};

use futures::{StreamExt as _, future::join_all, stream::FuturesUnordered};
use holdfast_client::{Client, Context, Severity};
use tokio::{sync::watch, time::sleep};

use crate::etcd::Endpoints;

/// Probes a cluster until it is dropped.
pub(super) struct OutageCheck {
    addresses: watch::Sender<Vec<String>>,
    verdict: watch::Receiver<Verdict>,
}

/// What the check has found so far.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// There was no outage of 10 s in which a node answered.
    NoOutage,
    /// The nodes reported each outage.
    Reported,
    /// What the nodes said that did not report one.
    Unreported(String),
}

impl OutageCheck {
    /// Starts it on a thread of its own, because tests block theirs.
    pub(super) fn start(context_file: PathBuf, addresses: Vec<String>) -> Self {
        let (addresses, running) = watch::channel(addresses);
        let (found, verdict) = watch::channel(Verdict::NoOutage);
        let runtime = tokio::runtime::Builder::new_current_thread()
            .enable_all()
            .build()
            .expect("a runtime starts");
        std::thread::spawn(move || runtime.block_on(run(&context_file, running, &found)));
        Self { addresses, verdict }
    }

    /// Sets the addresses of the nodes that run.
    pub(super) fn set_addresses(&self, addresses: Vec<String>) {
        self.addresses.send_replace(addresses);
    }

    pub(super) fn verdict(&self) -> Verdict {
        self.verdict.borrow().clone()
    }
}

/// A client that uses only the node at `address`.
pub(super) fn client_of(context: &Context, address: &str) -> anyhow::Result<Client> {
    let endpoints = Endpoints {
        urls: vec![format!("https://{address}")],
        certificates: Some(context.clone()),
    };
    let channel = endpoints.endpoint(0)?.connect_lazy();
    Ok(Client::from_channel(channel, &context.cluster))
}

async fn run(
    context_file: &Path,
    mut running: watch::Receiver<Vec<String>>,
    verdict: &watch::Sender<Verdict>,
) {
    let [read, written] = [(); 2].map(|()| Cell::new(Instant::now()));
    loop {
        let probes = Probes {
            context_file,
            addresses: running.borrow_and_update().clone(),
            connected: RefCell::default(),
        };
        tokio::select! {
            // Discards answers that are not judged yet: they may belong to a short time between two outages.
            changed = running.changed() => if changed.is_err() { return },
            () = probes.repeat(&read, async |client| client.get(KEY).await.is_ok()) => {}
            () = probes.repeat(&written, async |client| client.delete(KEY).await.is_ok()) => {}
            () = probes.judge(|| read.get().min(written.get()), verdict) => return,
        }
    }
}

struct Probes<'a> {
    context_file: &'a Path,
    addresses: Vec<String>,
    /// The clients, and the certificates that they use.
    connected: RefCell<(Vec<Client>, Vec<u8>)>,
}

impl Probes<'_> {
    /// One for each node, with the operator's current certificates.
    fn clients(&self) -> Vec<Client> {
        let (clients, used) = &mut *self.connected.borrow_mut();
        if let Ok(context) = Context::load(self.context_file) {
            let certificates: [&[u8]; 2] = [context.ca.as_ref(), context.cert.as_ref()];
            if *used != certificates.concat() {
                *used = certificates.concat();
                let connect = |address: &String| client_of(&context, address).ok();
                *clients = self.addresses.iter().filter_map(connect).collect();
            }
        }
        clients.clone()
    }

    /// Records when any node last served a request.
    async fn repeat(&self, served: &Cell<Instant>, request: impl AsyncFn(&Client) -> bool) {
        loop {
            sleep(INTERVAL).await;
            let attempt = async |(place, client): (u32, Client)| {
                sleep(NEXT_NODE_AFTER * place).await;
                request(&client).await
            };
            let attempts: FuturesUnordered<_> = (0..).zip(self.clients()).map(attempt).collect();
            if attempts.any(std::future::ready).await {
                served.set(Instant::now());
            }
        }
    }

    /// Returns when an outage was not reported.
    async fn judge(&self, served: impl Fn() -> Instant, verdict: &watch::Sender<Verdict>) {
        loop {
            sleep(INTERVAL / 4).await;
            let last = served();
            // The first request that failed began one interval after the last success.
            if last.elapsed() < INTERVAL + REPORT_WITHIN {
                continue;
            }
            let answers = join_all(self.clients().iter().map(ask)).await;
            let answers: Vec<_> = answers.into_iter().flatten().collect();
            // The nodes may know of the end of an outage before the probes do.
            sleep(CONFIRM_AFTER).await;
            if served() != last || answers.is_empty() {
                continue;
            }
            let wrong: Vec<_> = answers.into_iter().filter_map(Result::err).collect();
            if !wrong.is_empty() {
                verdict.send_replace(Verdict::Unreported(wrong.join("; ")));
                return;
            }
            verdict.send_replace(Verdict::Reported);
        }
    }
}

/// None if the node does not answer, and its answer as an error if it reports no outage.
async fn ask(client: &Client) -> Option<Result<(), String>> {
    let cluster = client.with_timeout(HEALTH_TIMEOUT).cluster();
    let health = cluster.health().await.ok()?;
    let (node, problems) = (health.status.node, &health.status.problems);
    // Callers without a role get neither limits nor problems.
    health.status.limits.first()?;
    let mut findings = health.findings.iter();
    let ids: Vec<_> = findings.clone().map(|finding| &finding.id).collect();
    // A node that serves only its status has no severities.
    let is_critical = findings.any(|it| it.severity == Severity::Critical || it.id == "problem");
    Some(if is_critical && !problems.is_empty() {
        Ok(())
    } else {
        Err(format!(
            "node {node} has the findings {ids:?} and the problems {problems:?}"
        ))
    })
}

const KEY: &str = "outage-probe";
const REPORT_WITHIN: Duration = Duration::from_secs(10);
const INTERVAL: Duration = Duration::from_secs(1);
const NEXT_NODE_AFTER: Duration = Duration::from_millis(200);
const HEALTH_TIMEOUT: Duration = Duration::from_secs(5);
const CONFIRM_AFTER: Duration = Duration::from_secs(4);
