//! Connections to the agent on this host over its Unix socket.
//!
//! The channel reconnects on its own, also after the agent restarts. There is no TLS: the agent
//! identifies its callers by the socket's peer credentials. A client of an agent never connects to
//! a server itself.

use std::{io, path::Path, sync::Arc, time::Duration};

use holdfast_os::local_socket;
use http::Uri;
use hyper_util::rt::TokioIo;
use tonic::transport::{Channel, Endpoint};

use crate::{
    ConnectError,
    options::ClientOptions,
    transport::{connection_pool::ConnectionPool, silence::SILENCE_TIMEOUT},
};

/// Creates channels to the agent behind `socket`. They connect on first use.
pub(crate) fn dial(socket: &Path, options: &ClientOptions) -> Result<ConnectionPool, ConnectError> {
    if !local_socket::IS_SUPPORTED {
        let socket = socket.to_owned();
        return Err(ConnectError::NoSockets { socket });
    }
    let socket: Arc<Path> = Arc::from(socket);
    let endpoint = Endpoint::from_static("http://agent")
        .http2_keep_alive_interval(options.keep_alive)
        .keep_alive_timeout(options.keep_alive.max(SILENCE_TIMEOUT))
        .keep_alive_while_idle(true);
    let timeout = options.connect_timeout;
    Ok(ConnectionPool::new(
        options.connections_per_endpoint,
        move |_| channel(&endpoint, Arc::clone(&socket), timeout).into(),
    ))
}

fn channel(endpoint: &Endpoint, socket: Arc<Path>, timeout: Duration) -> Channel {
    let connector = tower::service_fn(move |_: Uri| {
        let socket = Arc::clone(&socket);
        async move {
            let connecting =
                tokio::time::timeout(timeout, local_socket::connect_to_any_user(&socket));
            let connected = connecting.await.unwrap_or_else(|_| {
                let text = format!("no connection within {timeout:?}");
                Err(io::Error::new(io::ErrorKind::TimedOut, text))
            });
            connected.map(TokioIo::new).map_err(|error| {
                let text = format!("{error}; is kvagent running, with this socket?");
                io::Error::new(error.kind(), text)
            })
        }
    });
    endpoint.connect_with_connector_lazy(connector)
}
