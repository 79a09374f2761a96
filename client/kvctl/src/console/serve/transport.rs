//! The console's HTTP requests to the provider, and what their failures mean.

use std::{path::Path, time::Duration};

use axum::{
    body::{Body, Bytes, to_bytes},
    http::{Response, StatusCode, Uri, request::Builder},
};
use holdfast_outbound::{HttpClient, SendError, proxy};
use rustls::pki_types::{CertificateDer, pem::PemObject as _};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use super::{
    problem::Problem,
    settings::{ProviderSettings, is_loopback},
};
use crate::{error::CommandError, plaintext};

pub(super) struct Transport {
    client: HttpClient,
    is_provider_local: bool,
}

impl Transport {
    pub(super) fn new(settings: &ProviderSettings) -> Result<Self, CommandError> {
        let trusted = settings.ca_file.as_deref().map(certificates).transpose()?;
        Ok(Self {
            client: HttpClient::new(trusted, TIMEOUT),
            is_provider_local: is_loopback(&settings.issuer),
        })
    }

    pub(super) async fn fetch<T: DeserializeOwned>(&self, url: &str) -> Result<T, Problem> {
        parse(url, &self.send(url, Builder::new(), String::new()).await?)
    }

    /// Succeeds with a response of any status.
    pub(super) async fn send(
        &self,
        url: &str,
        request: Builder,
        body: String,
    ) -> Result<Response<Bytes>, Problem> {
        let uri: Uri = url.parse().unwrap_or_default();
        let proxy = if self.is_provider_local || is_loopback(url) {
            None
        } else {
            proxy::from_environment(&uri).map_err(|error| {
                Problem::misconfigured(format!("In the console's environment, {error}."))
            })?
        };
        let exchange = async {
            let request = request.header("accept", "application/json");
            let response = self.client.send(&uri, proxy.as_ref(), request, body).await;
            let (head, body) = response.map_err(|error| failure(url, &error))?.into_parts();
            let body = to_bytes(Body::new(body), MAX_RESPONSE_BYTES).await;
            let body = body.map_err(|error| Problem::provider_down(url, error))?;
            Ok(Response::from_parts(head, body))
        };
        let response = tokio::time::timeout(TIMEOUT, exchange).await;
        response.map_err(|_| Problem::provider_down(url, "no answer within 10 s"))?
    }
}

/// Of a refusal, only the error code is shown: its description may quote the request.
pub(super) fn parse<T: DeserializeOwned>(
    url: &str,
    response: &Response<Bytes>,
) -> Result<T, Problem> {
    let json: Json = serde_json::from_slice(response.body()).unwrap_or_default();
    match (response.status().as_u16(), json["error"].as_str()) {
        (200, _) => T::deserialize(&json).map_err(|_| {
            Problem::misconfigured(format!(
                "{url} does not answer as an OpenID Connect provider does. Check `issuer`."
            ))
        }),
        // Any visitor can cause a rate limit, so it does not count as an outage.
        (429, _) => Err(Problem::unavailable(
            "The sign-in provider is busy",
            format!("{url} limits the rate of the console's requests. Try again in a minute."),
        )),
        (408 | 500.., _) => Err(Problem::provider_down(url, response.status())),
        (_, Some("invalid_grant")) => Err(Problem::refused(
            "The sign-in has expired",
            "The provider no longer accepts this sign-in. Sign in again.",
        )),
        (_, Some("invalid_scope")) => Err(Problem::invalid_scope("Its answer is invalid_scope.")),
        (_, Some(code)) => Err(Problem::misconfigured(format!(
            "{url} refuses the console ({code:.40}). Check `issuer`, `client_id` and `client_secret_file`."
        ))),
        (status, None) => Err(Problem::misconfigured(format!(
            "{url} answers with the status {status}. Check `issuer`."
        ))),
    }
}

/// Unlike an outage or a rate limit, a refusal does not pass with time.
pub(super) fn is_refusal(status: StatusCode) -> bool {
    let is_temporary = matches!(
        status,
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_MANY_REQUESTS
    );
    status.is_client_error() && !is_temporary
}

fn failure(url: &str, error: &SendError) -> Problem {
    match error {
        SendError::Untrusted(why) => Problem::misconfigured(format!(
            "The console does not trust {url} ({why}). Name the provider's CA in `ca_file`."
        )),
        SendError::Invalid => {
            Problem::misconfigured(format!("The console cannot ask {url}: {error}."))
        }
        _ => Problem::provider_down(url, error),
    }
}

fn certificates(file: &Path) -> Result<Vec<CertificateDer<'static>>, CommandError> {
    let pem = plaintext::read_file(file).map_err(|error| error.context("ca_file"))?;
    let found = Vec::from_iter(CertificateDer::pem_slice_iter(pem.expose()).flatten());
    if found.is_empty() {
        return Err(CommandError::usage(format!(
            "ca_file: {} has no certificate; use PEM",
            file.display()
        )));
    }
    Ok(found)
}

const TIMEOUT: Duration = Duration::from_secs(10);
const MAX_RESPONSE_BYTES: usize = 1024 * 1024;
