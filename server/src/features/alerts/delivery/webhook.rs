//! Posts JSON over HTTP or HTTPS, through the proxy that the node's environment names. Redirects are not followed: a
//! login page would look like success.

use std::{error::Error, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{AlertReceiver, ReceiverKind};
use http::{HeaderMap, Request, Response, StatusCode, Uri, header, request::Builder};
use hyper::{body::Incoming, client::conn::http1};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use jiff::{Timestamp, fmt::rfc2822::DateTimeParser};
use rustls_pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio_rustls::TlsConnector;
use tower::ServiceExt as _;

use super::{
    Undelivered,
    proxy::{self, host, is_https},
    trust::Trusted,
};

trait Stream: AsyncRead + AsyncWrite + Send + Unpin {}

impl<T: AsyncRead + AsyncWrite + Send + Unpin> Stream for T {}

pub(super) async fn post(
    receiver: &AlertReceiver,
    body: serde_json::Value,
) -> Result<(), Undelivered> {
    let url: Uri = url(receiver).parse().unwrap_or_default();
    let query = url.query().map(|query| format!("?{query}"));
    let mut request = Request::post(url.path().to_owned() + &query.unwrap_or_default())
        .header(header::HOST, authority(&url))
        .header(header::CONTENT_TYPE, "application/json");
    if let Some(password) = &receiver.password {
        let authorization = match &receiver.user {
            Some(user) => basic(format!("{user}:{password}").as_bytes()),
            None => format!("Bearer {password}"),
        };
        request = request.header(header::AUTHORIZATION, authorization);
    }
    let stream = match proxy::choose(&url, |name| std::env::var(name).ok())? {
        None => connect(&url, receiver).await?,
        Some(proxy) => {
            let at_proxy = |why| format!("at the node's proxy: {why}");
            let stream = connect(&proxy, receiver).await.map_err(at_proxy)?;
            if is_https(&url) {
                let tunnel = tunnel(stream, &proxy, &url).await.map_err(at_proxy)?;
                encrypt(tunnel, &url, receiver).await?
            } else {
                request = with_login(request.uri(&url), &proxy);
                stream
            }
        }
    };
    let response = exchange(stream, request, body.to_string()).await?;
    if response.status().is_success() {
        return Ok(());
    }
    Err(Undelivered {
        retry_after: retry_after(response.headers(), Timestamp::now()),
        ..explain(response.status()).into()
    })
}

/// For Alertmanager, its base URL is enough.
fn url(receiver: &AlertReceiver) -> String {
    const API: &str = "/api/v2/alerts";
    if receiver.kind == ReceiverKind::Alertmanager && !receiver.target.contains(API) {
        format!("{}{API}", receiver.target.trim_end_matches('/'))
    } else {
        receiver.target.clone()
    }
}

async fn connect(url: &Uri, receiver: &AlertReceiver) -> Result<Box<dyn Stream>, String> {
    let mut connector = HttpConnector::new();
    connector.enforce_http(false);
    // Divided among the addresses of the host.
    connector.set_connect_timeout(Some(super::TIMEOUT));
    let stream = connector.oneshot(url.clone()).await.map_err(failed)?;
    let stream = Box::new(stream.into_inner());
    if is_https(url) {
        encrypt(stream, url, receiver).await
    } else {
        Ok(stream)
    }
}

async fn encrypt(
    stream: Box<dyn Stream>,
    url: &Uri,
    receiver: &AlertReceiver,
) -> Result<Box<dyn Stream>, String> {
    let name = ServerName::try_from(host(url).to_owned()).map_err(failed)?;
    let connector = TlsConnector::from(Trusted::new(receiver.trusted()).await.into_config());
    Ok(Box::new(
        connector.connect(name, stream).await.map_err(failed)?,
    ))
}

async fn tunnel(
    stream: Box<dyn Stream>,
    proxy: &Uri,
    url: &Uri,
) -> Result<Box<dyn Stream>, String> {
    let target = format!(
        "{}:{}",
        url.host().unwrap_or_default(),
        url.port_u16().unwrap_or(443)
    );
    let request = Request::connect(&target).header(header::HOST, &target);
    let response = exchange(stream, with_login(request, proxy), String::new()).await?;
    if !response.status().is_success() {
        return Err(explain(response.status()));
    }
    let tunnel = hyper::upgrade::on(response).await.map_err(failed)?;
    Ok(Box::new(TokioIo::new(tunnel)))
}

async fn exchange(
    stream: Box<dyn Stream>,
    request: Builder,
    body: String,
) -> Result<Response<Incoming>, String> {
    let request = request
        .header(
            header::USER_AGENT,
            concat!("holdfast/", env!("CARGO_PKG_VERSION")),
        )
        .body(body)
        .map_err(|_| "the URL or the token has characters that HTTP does not allow; correct it")?;
    let (mut sender, connection) = http1::handshake(TokioIo::new(stream))
        .await
        .map_err(failed)?;
    tokio::spawn(tokio::time::timeout(
        super::TIMEOUT,
        connection.with_upgrades(),
    ));
    sender.send_request(request).await.map_err(failed)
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
    request.header(header::PROXY_AUTHORIZATION, basic(&login))
}

fn basic(login: &[u8]) -> String {
    format!("Basic {}", BASE64_STANDARD.encode(login))
}

fn authority(url: &Uri) -> &str {
    url.authority().map_or("", |authority| authority.as_str())
}

fn failed(error: impl Error) -> String {
    let cause = error.source().unwrap_or(&error);
    format!("{cause}; check the URL, the firewall and, for HTTPS, the CA")
}

fn explain(status: StatusCode) -> String {
    let advice = match status.as_u16() {
        401 | 403 => "check the URL and the credentials",
        407 => "check the user and the password in the URL of the node's proxy",
        429 => "it limits the rate of requests; wait, or send less with `kvctl alert rule`",
        500.. => "see its log",
        _ => "check the URL and the kind of the receiver",
    };
    format!("the server answered {status}; {advice}")
}

/// `Retry-After` is a number of seconds or a date.
fn retry_after(headers: &HeaderMap, now: Timestamp) -> Option<Duration> {
    let text = headers.get(header::RETRY_AFTER)?.to_str().ok()?;
    if let Ok(seconds) = text.parse() {
        return Some(Duration::from_secs(seconds));
    }
    let at = DateTimeParser::new().parse_timestamp(text).ok()?;
    at.duration_since(now).try_into().ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retry_after_is_seconds_or_a_date() {
        for (text, seconds) in [
            ("120", Some(120)),
            ("Thu, 01 Jan 1970 00:02:00 GMT", Some(60)),
            ("Thu, 01 Jan 1970 00:00:00 GMT", None),
            ("-1", None),
        ] {
            let headers = HeaderMap::from_iter([(header::RETRY_AFTER, text.parse().unwrap())]);
            let pause = retry_after(&headers, Timestamp::from_second(60).unwrap());
            assert_eq!(pause, seconds.map(Duration::from_secs), "{text}");
        }
    }
}
