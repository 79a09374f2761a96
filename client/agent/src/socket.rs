//! The Unix socket, which serves the SDK's API (`holdfast.v1`) to the services of this node.
//!
//! Services need neither a certificate nor the servers' addresses. The kernel identifies the calling user, the
//! settings define what that user may do, and the agent sends the request under its own identity. Guarantees:
//!
//! * **Access is denied by default.** The error names the setting that would allow the request. Requests are
//!   forwarded byte for byte as they were authorized; those with unknown fields are rejected.
//! * **A write is applied at most once.** It keeps the caller's request id, and errors state whether the write may
//!   have been applied.
//! * **While no server responds**, reads with local consistency, watches and permitted secrets are served from the
//!   agent's mirrors, with their actual age. Linearizable reads fail.
//! * **Watches continue** without gaps when servers fail. After a restart of the agent, the SDK resumes them.
//! * **The audit log names the user**: the reason of every opened secret begins with it.
//!
//! Modules: `listener` accepts connections, within `limits`; `access` identifies and authorizes callers; `service`
//! dispatches calls; `forward` sends them to servers, within `timeout`; `offline` answers from `mirrors` if
//! `reachability` says that no server responds; `watch` serves watches. `gateway` offers the same reads to the agent's other API,
//! and avoids repeated reveals by `confirmation`.
//!
//! Leases, locks and elections are available to operators only (`all = true`): all leases belong to the agent, so
//! it cannot tell which service owns one.

mod access;
mod answers;
mod confirmation;
mod forward;
mod gateway;
mod limits;
#[cfg(unix)]
mod listener;
mod mirrors;
mod offline;
mod reachability;
mod service;
mod timeout;
mod watch;

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use holdfast_client::Client;
use tokio::task::JoinSet;
use tonic::transport::Server;

#[cfg(unix)]
use self::listener::Listener;
#[cfg(unix)]
pub(crate) use self::listener::check_unused;
pub(crate) use self::{
    access::Grants,
    gateway::{Gateway, Query, Snapshot},
};
use self::{mirrors::PreloadedMirrors, reachability::Reachability, service::ProxyService};
use crate::{settings::SocketSettings, values::MirrorPool};

/// Why the socket cannot be opened.
#[derive(Debug, thiserror::Error)]
pub(crate) enum SocketError {
    /// Another process is listening.
    #[error("the socket {} is used by another running agent; stop it, or change path in [socket]", path.display())]
    InUse { path: PathBuf },
    /// The path is not a socket.
    #[error("{} exists and is not a socket; move it away, or change path in [socket]", path.display())]
    Foreign { path: PathBuf },
    #[error("could not {action} the socket {}", path.display())]
    Io {
        path: PathBuf,
        action: &'static str,
        source: io::Error,
    },
}

/// Shared by all calls.
struct Shared {
    client: Client,
    mirrors: PreloadedMirrors,
    reachability: Reachability,
}

/// The socket while it is served.
#[cfg(unix)]
pub(crate) struct Socket {
    tasks: JoinSet<()>,
    listener: Arc<Listener>,
    /// Keeps the cache of the mirrors open; without sets, nothing else does.
    _mirrors: Arc<MirrorPool>,
}

#[cfg(unix)]
impl Socket {
    /// Opens the socket and serves it in the background, where the mirrors are opened as well.
    pub(crate) fn open(
        settings: SocketSettings,
        client: &Client,
        mirrors: &Arc<MirrorPool>,
    ) -> Result<Self, SocketError> {
        let listener = Arc::new(Listener::bind(&settings)?);
        let mut tasks = JoinSet::new();
        let shared = Gateway::open(client, mirrors, &settings.allow, &mut tasks).shared;
        let incoming = Arc::clone(&listener).connections(settings.allow);
        let path = settings.path;
        tasks.spawn(async move {
            let server = Server::builder()
                .http2_keepalive_interval(Some(KEEP_ALIVE))
                .http2_keepalive_timeout(Some(KEEP_ALIVE))
                .max_concurrent_streams(Some(MAX_STREAMS_PER_CONNECTION));
            let served = server
                .serve_with_incoming(ProxyService::new(shared), incoming)
                .await;
            if let Err(error) = served {
                tracing::error!(%error, socket = %path.display(), "the agent's socket stopped");
            }
        });
        Ok(Self {
            tasks,
            listener,
            _mirrors: Arc::clone(mirrors),
        })
    }

    /// Stops serving and deletes the socket.
    pub(crate) fn close(mut self) {
        self.listener.remove();
        self.tasks.abort_all();
    }
}

const KEEP_ALIVE: Duration = Duration::from_secs(10);
const MAX_STREAMS_PER_CONNECTION: u32 = 1_024;
