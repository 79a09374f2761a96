//! Sends requests over HTTP or HTTPS, each on a connection of its own. Redirects are not followed.

use std::{error::Error, io, sync::Arc, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http::{Request, Response, StatusCode, Uri, header, request::Builder};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::ClientConfig;
use rustls_pki_types::{CertificateDer, ServerName};
use tokio::{
    io::{AsyncRead, AsyncWrite},
    sync::OnceCell,
};
use tokio_rustls::TlsConnector;
use tower::ServiceExt as _;

use super::{Trusted, host, is_https};

/// Sends requests to the servers that it trusts.
pub struct HttpClient {
    trusted: Option<Vec<CertificateDer<'static>>>,
    /// The first HTTPS request loads the certificates of the system.
    tls: OnceCell<Arc<ClientConfig>>,
    timeout: Duration,
}

/// Why a request has no response. No variant contains the path, the headers or the login of the proxy.
#[derive(Debug, thiserror::Error)]
pub enum SendError {
    /// The request was not sent.
    #[error("the URL or a header has characters that HTTP does not allow")]
    Invalid,
    /// The server's certificate was refused.
    #[error("{0}")]
    Untrusted(String),
    /// The connection has failed.
    #[error("{0}")]
    Failed(String),
    /// The connection to the proxy has failed.
    #[error("at the proxy: {0}")]
    ProxyFailed(String),
    /// The proxy has opened no tunnel.
    #[error("the proxy answered {0}")]
    ProxyRefused(StatusCode),
}

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

impl HttpClient {
    /// Trusts these certificates, or else those of the system. `timeout` limits how long a connection takes to open,
    /// and how long it stays open. The caller limits the whole request.
    pub fn new(trusted: Option<Vec<CertificateDer<'static>>>, timeout: Duration) -> Self {
        Self {
            trusted,
            tls: OnceCell::new(),
            timeout,
        }
    }

    /// Sends a request, which has its method and its own headers, to `url`.
    pub async fn send(
        &self,
        url: &Uri,
        proxy: Option<&Uri>,
        request: Builder,
        body: String,
    ) -> Result<Response<Incoming>, SendError> {
        let query = url.query().map(|query| format!("?{query}"));
        let mut request = request
            .uri(url.path().to_owned() + &query.unwrap_or_default())
            .header(header::HOST, authority(url));
        let stream = match proxy {
            None => self.connect(url).await?,
            Some(proxy) if is_https(url) => {
                let tunnel = self.tunnel(proxy, url).await.map_err(at_proxy)?;
                self.encrypt(tunnel, url).await?
            }
            Some(proxy) => {
                request = with_login(request.uri(url), proxy);
                self.connect(proxy).await.map_err(at_proxy)?
            }
        };
        self.exchange(stream, request, body).await
    }

    async fn connect(&self, url: &Uri) -> Result<Box<dyn Stream>, SendError> {
        let mut connector = HttpConnector::new();
        connector.enforce_http(false);
        // Divided among the addresses of the host.
        connector.set_connect_timeout(Some(self.timeout));
        let stream = connector.oneshot(url.clone()).await.map_err(failed)?;
        let stream = Box::new(stream.into_inner());
        if is_https(url) {
            self.encrypt(stream, url).await
        } else {
            Ok(stream)
        }
    }

    async fn encrypt(
        &self,
        stream: Box<dyn Stream>,
        url: &Uri,
    ) -> Result<Box<dyn Stream>, SendError> {
        let name = ServerName::try_from(host(url).to_owned()).map_err(failed)?;
        let load = async || Trusted::new(self.trusted.clone()).await.into_config();
        let connector = TlsConnector::from(Arc::clone(self.tls.get_or_init(load).await));
        match connector.connect(name, stream).await {
            Ok(stream) => Ok(Box::new(stream)),
            Err(error) if is_untrusted(&error) => Err(SendError::Untrusted(error.to_string())),
            Err(error) => Err(failed(error)),
        }
    }

    async fn tunnel(&self, proxy: &Uri, url: &Uri) -> Result<Box<dyn Stream>, SendError> {
        let target = format!(
            "{}:{}",
            url.host().unwrap_or_default(),
            url.port_u16().unwrap_or(443)
        );
        let request = Request::connect(&target).header(header::HOST, &target);
        let request = with_login(request, proxy);
        let stream = self.connect(proxy).await?;
        let response = self.exchange(stream, request, String::new()).await?;
        if !response.status().is_success() {
            return Err(SendError::ProxyRefused(response.status()));
        }
        let tunnel = hyper::upgrade::on(response).await.map_err(failed)?;
        Ok(Box::new(TokioIo::new(tunnel)))
    }

    async fn exchange(
        &self,
        stream: Box<dyn Stream>,
        request: Builder,
        body: String,
    ) -> Result<Response<Incoming>, SendError> {
        let request = request.header(header::USER_AGENT, USER_AGENT).body(body);
        let request = request.map_err(|_| SendError::Invalid)?;
        let handshake = http1::handshake(TokioIo::new(stream));
        let (mut sender, connection) = handshake.await.map_err(failed)?;
        tokio::spawn(tokio::time::timeout(
            self.timeout,
            connection.with_upgrades(),
        ));
        sender.send_request(request).await.map_err(failed)
    }
}

/// The value of `Authorization` for `USER:PASSWORD`.
pub fn basic_authorization(login: &[u8]) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(login))
}

/// Adds the credentials in the URL of a proxy.
fn with_login(request: Builder, proxy: &Uri) -> Builder {
    let Some((login, _)) = authority(proxy).rsplit_once('@') else {
        return request;
    };
    let colon = (!login.contains(':')).then_some(b':');
    let login: Vec<u8> = percent_encoding::percent_decode_str(login)
        .chain(colon)
        .collect();
    request.header(header::PROXY_AUTHORIZATION, basic_authorization(&login))
}

fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

fn is_untrusted(error: &io::Error) -> bool {
    let tls = error.get_ref().and_then(|inner| inner.downcast_ref());
    matches!(tls, Some(rustls::Error::InvalidCertificate(_)))
}

fn failed(error: impl Error) -> SendError {
    SendError::Failed(error.source().unwrap_or(&error).to_string())
}

fn at_proxy(error: SendError) -> SendError {
    match error {
        SendError::Untrusted(why) | SendError::Failed(why) => SendError::ProxyFailed(why),
        other => other,
    }
}

const USER_AGENT: &str = concat!("holdfast/", env!("CARGO_PKG_VERSION"));
