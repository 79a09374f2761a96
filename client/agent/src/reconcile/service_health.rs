//! Asks the service of a set regularly whether it works, for `kvctl fleet` and for rollouts.

use std::time::Duration;

use bytes::Bytes;
use http::{Request, Uri, header::HOST};
use http_body_util::Empty;
use hyper_util::rt::TokioIo;
use tokio::{net::TcpStream, time::Instant};

use super::hook::{self, HookContext};
use crate::{
    error::chain,
    monitor::{ServiceHealth, Sets, Statuses},
    settings::{DurationSetting, HealthCheck, SetSettings},
};

/// Checks the service until the task is aborted.
pub(super) async fn watch(set: &SetSettings, statuses: &Statuses) {
    let configured = set.health.as_ref();
    // The settings were validated when they were loaded.
    let configured = configured.and_then(|settings| Some((settings, settings.check().ok()?)));
    let Some((settings, check)) = configured else {
        return std::future::pending().await;
    };
    let (name, interval) = (
        set.name.as_str(),
        settings.interval.map_or(INTERVAL, DurationSetting::get),
    );
    let mut sets = statuses.subscribe();
    let generation = |sets: &Sets| Some(sets.get(name)?.generation());
    let Ok(Some(first)) = sets
        .wait_for(|sets| generation(sets).is_some())
        .await
        .map(|sets| generation(&sets))
    else {
        return std::future::pending().await;
    };
    statuses.publish_health(name, ServiceHealth::Unchecked, &first);
    let context = HookContext::of_set(&set.name, None, 0);
    loop {
        while statuses.is_standby(name) {
            statuses.standby(name, false).await;
            tokio::time::sleep(START_TIME).await;
        }
        let (began, checked) = (
            Instant::now(),
            generation(&sets.borrow()).unwrap_or_default(),
        );
        let result = run(&check, &context, settings.timeout.get()).await;
        let health = result.map_or_else(ServiceHealth::Unhealthy, |()| ServiceHealth::Healthy);
        statuses.publish_health(name, health, &checked);
        let after_change = async {
            drop(
                sets.wait_for(|sets| generation(sets).as_ref() != Some(&checked))
                    .await,
            );
            tokio::time::sleep(START_TIME).await;
        };
        drop(tokio::time::timeout_at(began + interval, after_change).await);
    }
}

/// Checks once.
pub(crate) async fn run(
    check: &HealthCheck,
    context: &HookContext,
    limit: Duration,
) -> Result<(), String> {
    match check {
        HealthCheck::Exec(exec) => {
            let result = hook::run_program(exec, context, limit).await;
            result.map_err(|error| chain(&error))
        }
        HealthCheck::Url(url) => match tokio::time::timeout(limit, ask(url)).await {
            Ok(answer) => answer,
            Err(_) => Err(format!("{url} did not answer within {limit:?}")),
        },
    }
}

async fn ask(url: &Uri) -> Result<(), String> {
    let failed = |error: &dyn std::error::Error| format!("{url}: {}", chain(error));
    let host = url.host().unwrap_or_default();
    let address = (host.trim_matches(['[', ']']), url.port_u16().unwrap_or(80));
    let stream = TcpStream::connect(address).await;
    let stream = stream.map_err(|error| failed(&error))?;
    let (mut sender, connection) = hyper::client::conn::http1::handshake(TokioIo::new(stream))
        .await
        .map_err(|error| failed(&error))?;
    let path = url.path_and_query().map_or("/", |path| path.as_str());
    let authority = url.authority().map_or(host, |authority| authority.as_str());
    let request = Request::get(path)
        .header(HOST, authority)
        .body(Empty::<Bytes>::new())
        .map_err(|error| failed(&error))?;
    // The connection ends with this function.
    let answer = tokio::select! {
        answer = sender.send_request(request) => answer.map_err(|error| failed(&error))?,
        ended = connection => {
            let why = ended.err().map_or("the connection was closed".to_owned(), |error| chain(&error));
            return Err(format!("{url}: {why}"));
        }
    };
    match answer.status().is_success() {
        true => Ok(()),
        false => Err(format!("{url} answered with {}", answer.status())),
    }
}

const INTERVAL: Duration = Duration::from_secs(10);
/// A rollout need not wait for a long interval. A service that has just been restarted would fail an immediate check.
const START_TIME: Duration = Duration::from_secs(10);

#[cfg(test)]
mod tests {
    use axum::{Router, http::StatusCode, routing::get};
    use tokio::net::TcpListener;

    use super::*;

    #[tokio::test]
    async fn the_status_of_an_answer_decides() {
        let router = Router::new()
            .route("/good", get(|| async { "fine" }))
            .route("/bad", get(|| async { StatusCode::SERVICE_UNAVAILABLE }));
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap();
        let server = tokio::spawn(async move { axum::serve(listener, router).await });
        let at = |path: &str| format!("http://{address}{path}").parse::<Uri>().unwrap();
        assert_eq!(ask(&at("/good")).await, Ok(()));
        let bad = ask(&at("/bad")).await.unwrap_err();
        assert!(
            bad.ends_with("answered with 503 Service Unavailable"),
            "{bad}"
        );
        server.abort();
        assert!(server.await.unwrap_err().is_cancelled());
        let gone = ask(&at("/good")).await.unwrap_err();
        assert!(gone.contains("refused"), "{gone}");
    }
}
