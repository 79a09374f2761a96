//! Posts JSON over HTTP or HTTPS, through the proxy that the node's environment names.

use std::sync::Arc;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{AlertReceiver, ReceiverKind};
use ureq::{
    Agent, Error,
    tls::{Certificate, TlsConfig},
};

pub(super) async fn post(receiver: AlertReceiver, body: serde_json::Value) -> Result<(), String> {
    let posting = tokio::task::spawn_blocking(move || post_blocking(&receiver, &body.to_string()));
    posting.await.map_err(|_| "the delivery was interrupted")?
}

fn post_blocking(receiver: &AlertReceiver, body: &str) -> Result<(), String> {
    let mut request = agent(receiver)
        .post(url(receiver))
        .content_type("application/json");
    if let Some(password) = &receiver.password {
        let authorization = match &receiver.user {
            Some(user) => format!(
                "Basic {}",
                BASE64_STANDARD.encode(format!("{user}:{password}"))
            ),
            None => format!("Bearer {password}"),
        };
        request = request.header("authorization", authorization);
    }
    match request.send(body).map(|response| response.status()) {
        Ok(status) if status.is_success() => Ok(()),
        Ok(status) => Err(format!(
            "the server answered {status}; check the URL and the credentials"
        )),
        Err(
            error @ (Error::Io(_)
            | Error::Rustls(_)
            | Error::Timeout(_)
            | Error::HostNotFound
            | Error::ConnectionFailed),
        ) => Err(format!(
            "{error}; check the URL, the firewall and, for HTTPS, the CA"
        )),
        // Other errors may quote the URL or the answer.
        Err(_) => Err(
            "the HTTP request failed; check the URL, the credentials and the node's proxy"
                .to_owned(),
        ),
    }
}

/// For Alertmanager, its base URL is enough.
fn url(receiver: &AlertReceiver) -> String {
    const API: &str = "/api/v2/alerts";
    match receiver.kind == ReceiverKind::Alertmanager && !receiver.target.contains(API) {
        true => format!("{}{API}", receiver.target.trim_end_matches('/')),
        false => receiver.target.clone(),
    }
}

fn agent(receiver: &AlertReceiver) -> Agent {
    let roots = receiver
        .trusted()
        .unwrap_or_else(|| rustls_native_certs::load_native_certs().certs);
    let roots = roots
        .iter()
        .map(|root| Certificate::from_der(root).to_owned());
    let tls = TlsConfig::builder()
        .root_certs(roots.into())
        .unversioned_rustls_crypto_provider(
            Arc::new(rustls::crypto::aws_lc_rs::default_provider()),
        );
    let config = Agent::config_builder()
        .tls_config(tls.build())
        .timeout_global(Some(super::TIMEOUT))
        // A redirect to a login page would look like success.
        .max_redirects(0)
        .http_status_as_error(false)
        .user_agent(concat!("holdfast/", env!("CARGO_PKG_VERSION")));
    config.build().into()
}
