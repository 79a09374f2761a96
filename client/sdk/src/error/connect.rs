//! The error of creating a client.

use std::{path::PathBuf, time::Duration};

use super::within;

/// Why no client was created.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ConnectError {
    /// The caller does not run in a tokio runtime.
    #[error(
        "a client needs a tokio runtime; create it in an async function, or use the module `blocking`"
    )]
    NoRuntime,
    /// The context's certificate, key or CA is invalid.
    #[error("the context's {what} cannot be used: {why}; create a new context")]
    Credentials {
        /// The invalid part of the context.
        what: &'static str,
        /// Why that part of the context cannot be used.
        why: String,
    },
    /// An endpoint is not `HOST:PORT`.
    #[error("endpoint {endpoint:?} is not HOST:PORT; correct it in the context file")]
    Endpoint {
        /// The invalid endpoint.
        endpoint: String,
    },
    /// The context has no endpoints.
    #[error("the context has no endpoint; add at least one HOST:PORT to `endpoints`")]
    NoEndpoints,
    /// The agent on this host was not reachable.
    #[error(
        "no agent responded{} (last: {last}); check that kvagent is running on this host and \
         that its [socket] setting has this path",
        within(*waited)
    )]
    NoAgent {
        /// How long the client tried to reach the agent.
        waited: Duration,
        /// A description of the last failed attempt, with the path of the socket.
        last: String,
    },
    /// The agent on this host does not serve this user.
    #[error("the agent at {} rejected this client: {message}", socket.display())]
    AgentRefuses {
        /// The path of the agent's socket.
        socket: PathBuf,
        /// The agent's reason for the refusal.
        message: String,
    },
    /// This platform has no Unix sockets, and therefore no agent.
    #[error(
        "{} is a Unix socket, which this platform does not support; use a context with endpoints",
        socket.display()
    )]
    NoSockets {
        /// The path of the socket that the client was to use.
        socket: PathBuf,
    },
    /// The client's own runtime could not be started (`blocking` only).
    #[error("no runtime could be started: {0}; check the limits on threads and open files")]
    Runtime(String),
    /// No server responded in time.
    #[error(
        "no server responded{} (last: {last}); check that the nodes are running and that the context's endpoints are correct",
        within(*waited)
    )]
    Unreachable {
        /// How long the client tried to reach a server.
        waited: Duration,
        /// A description of the last failed attempt.
        last: String,
    },
    /// Authentication failed.
    #[error(
        "the servers and this client do not trust each other: {message}; use a context that the cluster issued for this client"
    )]
    Unauthorized {
        /// Why authentication failed.
        message: String,
    },
}
