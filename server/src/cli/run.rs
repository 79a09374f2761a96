//! `kvd run`: runs one node as a process.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use holdfast_kernel::dir::{DirError, NodeDir, NodeKeyFileError, node_key};
use holdfast_os::StopSignals;

use crate::{
    cli::{
        orphan,
        owner::AsOwner,
        root_identity, systemd,
        telemetry::{self, LogFormat, LogLevel, TelemetryError},
    },
    http::{HttpError, HttpServer, NodeVitals},
    node::{Node, StartError},
};

/// Options of `kvd run`.
#[derive(Clone, Debug)]
pub struct RunOptions {
    /// Its folder.
    pub dir: PathBuf,
    /// Address of its HTTP port; overrides `node.toml`.
    pub http: Option<String>,
    /// Address of its etcd API; overrides `node.toml`.
    pub etcd: Option<String>,
    /// Whether the etcd API is served without TLS. Only on loopback.
    pub etcd_plaintext: bool,
    /// File descriptor to read the passphrase of the node key from.
    pub passphrase_fd: Option<u32>,
    /// Worker threads; overrides `node.toml`.
    pub worker_threads: Option<usize>,
    /// Log level.
    pub log: LogLevel,
    /// Log format.
    pub log_format: LogFormat,
    /// Whether to exit when the parent process does.
    pub follow_parent: bool,
}

/// Why a node did not start, or stopped unexpectedly.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum RunError {
    /// The folder cannot be used.
    #[error(transparent)]
    Dir(#[from] DirError),
    /// The node key cannot be opened.
    #[error(transparent)]
    NodeKey(#[from] NodeKeyFileError),
    /// Logs or metrics did not start.
    #[error(transparent)]
    Telemetry(#[from] TelemetryError),
    /// The operating system refused a thread or a signal.
    #[error("the process could not be set up")]
    Process(#[from] io::Error),
    /// The node did not start.
    #[error(transparent)]
    Start(#[from] StartError),
    /// The HTTP port did not open.
    #[error(transparent)]
    Http(#[from] HttpError),
    /// The node had to stop.
    #[error(transparent)]
    Stopped(#[from] crate::node::Stopped),
}

/// Runs the node until it is told to stop.
pub fn run(options: &RunOptions) -> Result<(), RunError> {
    if options.follow_parent {
        orphan::follow_parent()?;
    }
    telemetry::start_logs(&options.log, options.log_format)?;
    let mut owner = AsOwner::of(&options.dir)?;
    let mut dir = NodeDir::open(owner.path())?;
    dir.configure(|configuration| {
        configuration.http = options.http.clone().or(configuration.http.take());
        configuration.etcd = options.etcd.clone().or(configuration.etcd.take());
        configuration.etcd_plaintext |= options.etcd_plaintext;
        configuration.worker_threads = options.worker_threads.or(configuration.worker_threads);
    })?;
    forbid_core_dumps()?;
    allow_many_connections();
    if !dir.configuration().witness {
        dir.unlock_with(owner.as_caller(|| node_key::unlock(&dir, options.passphrase_fd))??);
    }
    owner.make_permanent()?;
    // The node has threads of its own; this one serves metrics and waits for signals.
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?
        .block_on(serve(dir))
}

/// A core dump would contain the keys of the cluster. Also prevents other processes of the same user from reading this
/// process's memory.
pub(crate) fn forbid_core_dumps() -> io::Result<()> {
    #[cfg(target_os = "linux")]
    rustix::process::set_dumpable_behavior(rustix::process::DumpableBehavior::NotDumpable)?;
    Ok(rustix::process::setrlimit(
        rustix::process::Resource::Core,
        rustix::process::Rlimit {
            current: Some(0),
            maximum: Some(0),
        },
    )?)
}

/// Each client needs a file descriptor, and shells start with a limit of 1,024.
fn allow_many_connections() {
    use rustix::process::{Resource, getrlimit, setrlimit};
    let mut limit = getrlimit(Resource::Nofile);
    limit.current = limit.maximum;
    if let Err(error) = setrlimit(Resource::Nofile, limit) {
        tracing::debug!(%error, "the limit of open files stays");
    }
}

/// Reports to the log and to systemd whether the node serves, whenever that changes.
async fn report_readiness(node: &Node, describe: impl Fn() -> String) {
    let mut reported = None;
    loop {
        let state = node.health().ready();
        let pause = match &state {
            Ok(()) => SERVING_INTERVAL,
            Err(_) => WAITING_INTERVAL,
        };
        if reported.as_ref() != Some(&state) {
            match &state {
                Ok(()) => systemd::status(&describe()),
                Err(why) => {
                    if reported.is_some_and(|before| before.is_ok()) {
                        tracing::warn!(why, "the node does not serve any more");
                    }
                    systemd::status(&format!("waiting: {why}"));
                }
            }
            reported = Some(state);
        }
        tokio::time::sleep(pause).await;
    }
}

async fn serve(dir: NodeDir) -> Result<(), RunError> {
    let name = dir.configuration().name.clone();
    let mut stop = StopSignals::listen()?;
    let http = dir.configuration().http.clone();
    let metrics = telemetry::start_metrics()?;
    let node = Node::start(dir).await?;
    let (vitals, recorded) = (NodeVitals::of(&node), metrics.clone());
    node.serve_metrics(move || crate::http::render(&vitals, &recorded));
    let http = match http {
        Some(address) => {
            let vitals = Arc::new(NodeVitals::of(&node));
            Some(HttpServer::start(&address, vitals, metrics).await?)
        }
        None => {
            node.run_in_background(|context| {
                crate::http::run_upkeep(metrics, context.closing.clone())
            });
            None
        }
    };
    node.run_in_background(|context| root_identity::serve(context, node.health()));
    let address = node.address().to_string();
    systemd::ready();
    let http = http.as_ref().map(|http| http.address().to_string());
    let reporting = report_readiness(&node, || {
        tracing::info!(%name, %address, http, "the node serves");
        format!("{name} serves at {address}")
    });
    tokio::select! {
        () = reporting => {}
        stopped = node.wait() => return Err(stopped.into()),
        signal = stop.received() => tracing::info!(signal, "stopping; repeat the signal to stop immediately"),
    }
    systemd::stopping();
    tokio::select! {
        () = node.shutdown() => {}
        _ = stop.received() => tracing::warn!("stopped without waiting for pending requests"),
    }
    Ok(())
}

/// How often readiness is checked while the node serves.
const SERVING_INTERVAL: Duration = Duration::from_secs(1);
/// How often readiness is checked while the node does not serve.
const WAITING_INTERVAL: Duration = Duration::from_millis(50);
