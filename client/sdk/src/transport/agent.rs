//! Connections to the agent on this host over its Unix socket.
//!
//! The channel reconnects on its own, also after the agent restarts. There is no TLS: the agent
//! identifies its callers by the socket's peer credentials. A client of an agent never connects to
//! a server itself.

use std::{path::Path, sync::Arc};

use tonic::transport::Endpoint;

use crate::{
    ConnectError,
    options::ClientOptions,
    transport::{connection_pool::ConnectionPool, silence::SILENCE_TIMEOUT},
};

/// Creates channels to the agent behind `socket`. They connect on first use.
pub(crate) fn dial(socket: &Path, options: &ClientOptions) -> Result<ConnectionPool, ConnectError> {
    let socket: Arc<Path> = Arc::from(socket);
    let endpoint = Endpoint::from_static("http://agent")
        .http2_keep_alive_interval(options.keep_alive)
        .keep_alive_timeout(options.keep_alive.max(SILENCE_TIMEOUT))
        .keep_alive_while_idle(true);
    let timeout = options.connect_timeout;
    let channel = move || unix::channel(&endpoint, Arc::clone(&socket), timeout);
    // Fails only on systems without Unix sockets, and then at once.
    let first = channel()?;
    Ok(ConnectionPool::new(
        options.connections_per_endpoint,
        move |_| channel().unwrap_or_else(|_| first.clone()),
    ))
}

#[cfg(unix)]
mod unix {
    use std::{io, path::Path, sync::Arc, time::Duration};

    use http::Uri;
    use hyper_util::rt::TokioIo;
    use tokio::net::UnixStream;
    use tonic::transport::{Channel, Endpoint};

    use crate::ConnectError;

    pub(super) fn channel(
        endpoint: &Endpoint,
        socket: Arc<Path>,
        timeout: Duration,
    ) -> Result<Channel, ConnectError> {
        let connector = tower::service_fn(move |_: Uri| {
            let socket = Arc::clone(&socket);
            async move {
                let connecting = tokio::time::timeout(timeout, UnixStream::connect(&socket));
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
        Ok(endpoint.connect_with_connector_lazy(connector))
    }
}

#[cfg(not(unix))]
mod unix {
    use std::{path::Path, sync::Arc, time::Duration};

    use tonic::transport::{Channel, Endpoint};

    use crate::ConnectError;

    pub(super) fn channel(
        _: &Endpoint,
        socket: Arc<Path>,
        _: Duration,
    ) -> Result<Channel, ConnectError> {
        Err(ConnectError::NoSockets {
            socket: socket.to_path_buf(),
        })
    }
}
