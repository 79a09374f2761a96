//! `console --serve`: the console over HTTPS, for people who sign in with their company account.
//!
//! * `settings`: the settings file. `listener` and `limits`: connections. `site`, `visit` and `cookie`: requests.
//! * `sign_in`: signing in and out. `confirmation`: the rule for reveals. `problem`: why either fails.
//! * `attempt`, `provider`, `transport` and `id_token`: OpenID Connect. `person`: name and roles.
//! * `session` and `sessions`: a client with a temporary certificate for each browser, until its `deadline`.
//!
//! Invariants:
//! 1. Pages use the client of their session. The console's own context needs only the right to read the HTTPS certificate.
//! 2. Sessions share nothing, and exist only in memory.
//! 3. A provider or cluster that is down does not prevent a start.

mod attempt;
mod confirmation;
mod cookie;
mod deadline;
mod id_token;
mod limits;
mod listener;
mod person;
mod problem;
mod provider;
mod session;
mod sessions;
mod settings;
mod sign_in;
mod site;
mod transport;
mod visit;

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_client::{Client, certificates::TlsCertificate};
use serde_json::json;

use self::{problem::Kind, provider::Provider, sessions::Sessions, settings::Settings, site::Site};
use crate::{
    arguments::Format,
    error::CommandError,
    output::Output,
    session::{Session, state_folder},
    signals,
};

pub(super) async fn run(session: &Session, file: &Path) -> Result<(), CommandError> {
    let settings = Arc::new(Settings::load(file)?);
    let provider = Provider::new(Arc::clone(&settings))?;
    let listener = listener::bind(&settings).await?;
    let client = session.client()?;
    let certificate = load_certificate(&client, &settings).await?;
    let sessions = Sessions::new(Arc::clone(&settings), client.clone(), session.options());
    sessions.check_token().await?;
    match provider.discover().await {
        Err(problem) if matches!(problem.kind, Kind::ProviderDown | Kind::Unavailable) => {
            log().warn(format_args!("{}. {}", problem.title, problem.message));
        }
        Err(problem) => return Err(CommandError::failed(problem.message)),
        Ok(_) => {}
    }
    let mut signals = signals::listen()?;

    let (output, url) = (&session.output, settings.url.to_string());
    let redirect_uri = provider.redirect_uri();
    if session.is_json() {
        output.json_line(&json!({ "url": url, "redirect_uri": redirect_uri }))?;
    } else {
        output.line(format_args!("console:      {url}"))?;
        output.line(format_args!("redirect URI: {redirect_uri}"))?;
    }
    // Fails only if systemd does not listen.
    #[cfg(unix)]
    let _ = sd_notify::notify(&[sd_notify::NotifyState::Ready]);
    let site = Arc::new(Site {
        settings,
        provider,
        sessions,
    });
    tokio::select! {
        () = listener::serve(listener, certificate.clone(), Arc::clone(&site)) => {}
        () = maintain(&site.sessions, &certificate) => {}
        () = follow_cluster(&client) => {}
        _ = signals.received() => {}
    }
    site.sessions.end_all().await;
    Ok(())
}

/// Follows the renewals of the certificate. With its cache, the console can start during an outage and say so.
async fn load_certificate(
    client: &Client,
    settings: &Settings,
) -> Result<TlsCertificate, CommandError> {
    let (name, host) = (&settings.certificate, &settings.url.host);
    let mut loader = client.tls_certificate(name.clone());
    if let Some(folder) = state_folder() {
        loader = loader.cache(folder.join(format!("console-{name}")));
    }
    let certificate = loader.open().await;
    let certificate = certificate.map_err(|error| CommandError::failed(error.to_string()))?;
    let names = certificate.status().certificate.names;
    let wildcard = host
        .split_once('.')
        .map(|(_, parent)| format!("*.{parent}"));
    let mut fitting = [host].into_iter().chain(&wildcard);
    if !fitting.any(|wanted| names.iter().any(|one| one.eq_ignore_ascii_case(wanted))) {
        return Err(CommandError::failed(format!(
            "the certificate {name} is for {}, so browsers would refuse it for {host}; change `url`, or issue the \
             certificate for that host",
            names.join(", ")
        )));
    }
    Ok(certificate)
}

/// Never returns.
async fn maintain(sessions: &Sessions, certificate: &TlsCertificate) {
    let mut reported = None;
    loop {
        tokio::time::sleep(MAINTENANCE_INTERVAL).await;
        sessions.drop_expired();
        let problem = certificate.status().problem;
        if let (Some(problem), None) = (&problem, &reported) {
            log().warn(format_args!(
                "the HTTPS certificate may be outdated: {problem}"
            ));
        }
        reported = problem;
    }
}

/// Never returns. A client learns of a new CA only from responses, and `ca replace` waits for it.
async fn follow_cluster(client: &Client) {
    loop {
        tokio::time::sleep(CLUSTER_INTERVAL).await;
        // The status of the certificate reports an outage.
        let _ = client.cluster().info().await;
    }
}

/// Standard error, with control characters escaped.
fn log() -> Output {
    Output::new(Format::Table, false)
}

const MAINTENANCE_INTERVAL: Duration = Duration::from_secs(1);
const CLUSTER_INTERVAL: Duration = Duration::from_secs(5);
