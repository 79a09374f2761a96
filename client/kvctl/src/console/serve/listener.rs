//! Accepts HTTPS connections, within limits.

use std::{
    io,
    net::{Ipv4Addr, Ipv6Addr, SocketAddr},
    sync::Arc,
    time::{Duration, Instant},
};

use axum::{body::Body, http::Request};
use holdfast_client::certificates::TlsCertificate;
use hyper::{body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::{TokioIo, TokioTimer};
use tokio::{net::TcpListener, task::JoinSet, time::timeout};
use tokio_rustls::TlsAcceptor;

use super::{limits::Limits, settings::Settings, site::Site};
use crate::error::CommandError;

/// By default on all addresses, with the port of the console's address.
pub(super) async fn bind(settings: &Settings) -> Result<TcpListener, CommandError> {
    let port = settings.url.port;
    let bound = match settings.listen {
        Some(address) => TcpListener::bind(address).await,
        None => {
            let all: [SocketAddr; 2] = [
                (Ipv6Addr::UNSPECIFIED, port).into(),
                (Ipv4Addr::UNSPECIFIED, port).into(),
            ];
            TcpListener::bind(all.as_slice()).await
        }
    };
    bound.map_err(|error: io::Error| {
        let place = settings
            .listen
            .map_or(format!("port {port}"), |at| at.to_string());
        CommandError::failed(format!(
            "could not listen on {place}: {error}; {} (`url` or `listen`)",
            holdfast_os::net::listen_advice(&error)
        ))
    })
}

/// Never returns. Dropping it closes the connections.
pub(super) async fn serve(listener: TcpListener, certificate: TlsCertificate, site: Arc<Site>) {
    let acceptor = TlsAcceptor::from(Arc::new(certificate.server_config()));
    let (mut limits, mut connections) = (Limits::default(), JoinSet::new());
    loop {
        let accepted = tokio::select! {
            accepted = listener.accept(), if connections.len() < MAX_CONNECTIONS => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let Ok((stream, peer)) = accepted else {
            tokio::time::sleep(RETRY_DELAY).await;
            continue;
        };
        let peer = peer.ip().to_canonical();
        let Some(admission) = limits.admit(peer, Instant::now()) else {
            continue;
        };
        // Without it, small responses would only be slower.
        let _ = stream.set_nodelay(true);
        let (handshake, site) = (acceptor.accept(stream), Arc::clone(&site));
        connections.spawn(async move {
            let admission = admission;
            let Ok(Ok(stream)) = timeout(HANDSHAKE_TIMEOUT, handshake).await else {
                return;
            };
            let respond = |request: Request<Incoming>| {
                let response = site.respond(request.map(Body::new), peer, admission.is_too_fast);
                async { Ok::<_, !>(response.await) }
            };
            // An error means that the browser has left.
            let _ = http1::Builder::new()
                .timer(TokioTimer::new())
                .header_read_timeout(HEADER_TIMEOUT)
                .max_header_size(MAX_HEADER_BYTES)
                .serve_connection(TokioIo::new(stream), service_fn(respond))
                .await;
        });
    }
}

const MAX_CONNECTIONS: usize = 1024;
const HANDSHAKE_TIMEOUT: Duration = Duration::from_secs(5);
/// Also ends an idle connection.
const HEADER_TIMEOUT: Duration = Duration::from_secs(10);
const MAX_HEADER_BYTES: usize = 32 * 1024;
const RETRY_DELAY: Duration = Duration::from_millis(100);
