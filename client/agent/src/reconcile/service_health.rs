//! Asks a service whether it works.

use std::{error::Error, time::Duration};

use bytes::Bytes;
use http::{Request, StatusCode, Uri, header::HOST};
use http_body_util::Empty;
use hyper_util::rt::TokioIo;
use rustls::pki_types::ServerName;
use tokio::{
    io::{AsyncRead, AsyncWrite},
    net::TcpStream,
    time::timeout,
};

use super::{
    hook::{self, HookContext, HookError},
    probe,
};
use crate::{error::chain, settings::HealthCheck};

/// Why a check has failed. The message includes its causes.
#[derive(Debug, thiserror::Error)]
pub(crate) enum HealthError {
    #[error("{}", chain(.0))]
    Program(HookError),
    #[error("{0} answered with {1}")]
    Status(Uri, StatusCode),
    #[error("{0}: {causes}", causes = chain(.1.as_ref()))]
    Unreachable(String, Box<dyn Error + Send + Sync>),
    #[error("{0} did not answer within {1:?}")]
    TimedOut(String, Duration),
    #[cfg(unix)]
    #[error("{0} listens on no port")]
    NotListening(String),
}

/// Checks once.
pub(crate) async fn run(
    check: &HealthCheck,
    context: &HookContext,
    limit: Duration,
) -> Result<(), HealthError> {
    match check {
        HealthCheck::Exec(exec) => {
            let result = hook::run_program(exec, context, limit).await;
            result.map_err(HealthError::Program)
        }
        HealthCheck::Url(url, name) => {
            match timeout(limit, Box::pin(ask(url, name.as_deref()))).await {
                Ok(Ok(status)) if status.is_success() => Ok(()),
                Ok(Ok(status)) => Err(HealthError::Status(url.clone(), status)),
                Ok(Err(error)) => Err(HealthError::Unreachable(url.to_string(), error)),
                Err(_) => Err(HealthError::TimedOut(url.to_string(), limit)),
            }
        }
        HealthCheck::Tcp(address) => match timeout(limit, TcpStream::connect(address)).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(error)) => Err(HealthError::Unreachable(address.clone(), error.into())),
            Err(_) => Err(HealthError::TimedOut(address.clone(), limit)),
        },
        #[cfg(unix)]
        HealthCheck::Listening(units) => {
            for unit in units {
                if timeout(limit, has_stopped_listening(unit)).await == Ok(true) {
                    return Err(HealthError::NotListening(unit.clone()));
                }
            }
            Ok(())
        }
    }
}

/// Where the machine cannot tell, the state of the unit alone decides.
#[cfg(unix)]
async fn has_stopped_listening(unit: &str) -> bool {
    let Ok(state) = crate::service::Properties::state_of(unit).await else {
        return false;
    };
    let listeners = holdfast_app::listening::listeners(state.get("ControlGroup"));
    listeners.is_ok_and(|all| all.is_empty())
}

async fn ask(url: &Uri, name: Option<&str>) -> Result<StatusCode, Box<dyn Error + Send + Sync>> {
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_tls = url.scheme_str() == Some("https");
    let port = url.port_u16().unwrap_or(if is_tls { 443 } else { 80 });
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let authority = url.authority().map_or(host, |authority| authority.as_str());
    let request = Request::get(path)
        .header(HOST, name.unwrap_or(authority))
        .body(Empty::new())?;
    let stream = TcpStream::connect((host, port)).await?;
    if !is_tls {
        return Ok(send(stream, request).await?);
    }
    // No restart repairs a certificate, so that is left to its probe. The request contains no credentials.
    let (connector, _) = probe::connector()?;
    let name = ServerName::try_from(name.unwrap_or(host).to_owned())?;
    Ok(send(connector.connect(name, stream).await?, request).await?)
}

async fn send(
    stream: impl AsyncRead + AsyncWrite + Unpin,
    request: Request<Empty<Bytes>>,
) -> hyper::Result<StatusCode> {
    let (mut sender, connection) =
        hyper::client::conn::http1::handshake(TokioIo::new(stream)).await?;
    let driving = async {
        // The request gets the error, or the answer that came before the end.
        let _ = connection.await;
        std::future::pending().await
    };
    tokio::select! {
        answer = sender.send_request(request) => Ok(answer?.status()),
        never = driving => never,
    }
}

#[cfg(test)]
mod tests {
    use axum::{Router, http::StatusCode, routing::get};
    use tokio::net::TcpListener;

    use super::*;

    async fn check(settings: &str) -> Result<(), String> {
        let settings: crate::settings::HealthSettings = toml::from_str(settings).unwrap();
        let context = HookContext {
            variables: Vec::new(),
            folder: None,
        };
        let result = run(&settings.check().unwrap(), &context, settings.timeout.get()).await;
        result.map_err(|error| error.to_string())
    }

    #[tokio::test]
    async fn the_status_of_an_answer_decides() {
        let router = Router::new()
            .route("/good", get(|| async { "fine" }))
            .route("/bad", get(|| async { StatusCode::SERVICE_UNAVAILABLE }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move { axum::serve(listener, router).await });
        let at = |path: &str| format!("url = 'http://{address}{path}'");
        let tcp = format!("tcp = '{address}'");
        assert_eq!(check(&tcp).await, Ok(()));
        assert_eq!(check(&at("/good")).await, Ok(()));
        let bad = check(&at("/bad")).await.unwrap_err();
        assert!(
            bad.ends_with("answered with 503 Service Unavailable"),
            "{bad}"
        );
        server.abort();
        assert!(server.await.unwrap_err().is_cancelled());
        let gone = check(&at("/good")).await.unwrap_err();
        assert!(gone.contains("refused"), "{gone}");
        assert!(check(&tcp).await.unwrap_err().contains("refused"));
    }
}
