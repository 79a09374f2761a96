//! The OpenID Connect provider: discovery, the authorization code flow with PKCE (RFC 7636), and logout.
//!
//! Nothing is cached. Each sign-in reads the provider's metadata and keys, so a new signing key works at once, and a
//! withdrawn key does not.

use std::{sync::Arc, time::Duration};

use axum::http::{self, Response, Uri};
use holdfast_outbound::basic_authorization;
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Deserialize;
use tokio::sync::{Semaphore, SemaphorePermit};
use zeroize::Zeroizing;

use super::{
    attempt::{Attempt, Prompt},
    id_token,
    person::{self, Account, Claims},
    problem::{self, Kind, Problem},
    settings::{ProviderSettings, Settings, is_protected},
    transport::{self, Transport},
};
use crate::{
    console::{
        auth::header,
        request::{Link, Request},
    },
    error::CommandError,
    plaintext,
};

pub(super) struct Provider {
    settings: Arc<Settings>,
    transport: Transport,
    /// The sign-ins and sign-outs that wait for the provider.
    waiting: Semaphore,
}

/// What the provider has confirmed.
pub(super) struct Confirmed {
    pub(super) account: Account,
    /// Ends the person's session at the provider. Contains the ID token.
    pub(super) logout: Option<String>,
}

#[derive(Deserialize)]
pub(super) struct Metadata {
    issuer: String,
    authorization_endpoint: String,
    token_endpoint: String,
    jwks_uri: String,
    userinfo_endpoint: Option<String>,
    end_session_endpoint: Option<String>,
    #[serde(default)]
    scopes_supported: Vec<String>,
    #[serde(default)]
    token_endpoint_auth_methods_supported: Vec<String>,
}

#[derive(Deserialize)]
struct Tokens {
    id_token: String,
    access_token: String,
}

impl Provider {
    pub(super) fn new(settings: Arc<Settings>) -> Result<Self, CommandError> {
        let provider = Self {
            transport: Transport::new(&settings.provider)?,
            settings,
            waiting: Semaphore::new(MAX_WAITING),
        };
        provider.client_secret()?;
        Ok(provider)
    }

    pub(super) async fn discover(&self) -> Result<Metadata, Problem> {
        let issuer = &self.own().issuer;
        let base = issuer.trim_end_matches('/');
        let url = format!("{base}/.well-known/openid-configuration");
        let found: Metadata = self.transport.fetch(&url).await?;
        if found.issuer != *issuer {
            return Err(Problem::misconfigured(format!(
                "The provider calls itself {}. Set `issuer` to exactly that.",
                found.issuer
            )));
        }
        let required = [
            &found.authorization_endpoint,
            &found.token_endpoint,
            &found.jwks_uri,
        ];
        let optional = [&found.userinfo_endpoint, &found.end_session_endpoint];
        let endpoints = required.into_iter().chain(optional.into_iter().flatten());
        let unprotected = { endpoints }.find(|url| !is_protected(url));
        match unprotected {
            Some(url) => Err(Problem::misconfigured(format!(
                "The provider names the address {url}. Set it up to use https://."
            ))),
            None => Ok(found),
        }
    }

    /// Where the browser signs in.
    pub(super) async fn authorization(&self, attempt: &Attempt) -> Result<String, Problem> {
        let _turn = self.turn()?;
        Ok(self.authorization_link(&self.discover().await?, attempt))
    }

    /// Exchanges the code with which the browser has returned.
    pub(super) async fn confirm(
        &self,
        attempt: &Attempt,
        code: &str,
    ) -> Result<Confirmed, Problem> {
        let _turn = self.turn()?;
        let (own, metadata) = (self.own(), self.discover().await?);
        let tokens = self.exchange(&metadata, attempt, code).await?;
        let keys = self.transport.fetch(&metadata.jwks_uri).await?;
        let claims = id_token::verify(&tokens.id_token, &keys, own, &attempt.nonce())?;
        if let Prompt::Login { asked_at, .. } = attempt.prompt {
            let has_logout = metadata.end_session_endpoint.is_some();
            id_token::check_authentication(&claims, asked_at, has_logout)?;
        }
        let mut account = Account {
            claims,
            userinfo_refusal: None,
        };
        if let Some(url) = &metadata.userinfo_endpoint
            && !person::is_complete(&account.claims, own)
        {
            self.add_userinfo(&mut account, url, &tokens.access_token)
                .await?;
        }
        // Providers refuse long addresses. Without the hint, they ask the person.
        let hint = Some(tokens.id_token).filter(|token| token.len() <= MAX_HINT_BYTES);
        let logout = self.logout_link(&metadata, hint);
        Ok(Confirmed { account, logout })
    }

    /// Where a browser without a session signs out, if the provider has such an address.
    pub(super) async fn logout(&self) -> Result<Option<String>, Problem> {
        let _turn = self.turn()?;
        Ok(self.logout_link(&self.discover().await?, None))
    }

    /// Why the provider can confirm nobody right now.
    pub(super) async fn outage(&self) -> Option<Problem> {
        let metadata = match self.discover().await {
            Ok(metadata) => metadata,
            // Also a maintenance page or an expired certificate, but no rate limit.
            Err(problem) => return Some(problem).filter(|it| it.kind != Kind::Unavailable),
        };
        // The metadata may come from a cache. A browser would stay at the error page of the endpoint.
        let link = self.authorization_link(&metadata, &Attempt::new("", Prompt::Never).ok()?);
        let request = http::Request::builder();
        let asked = self.transport.send(&link, request, String::new());
        // No answer proves nothing, because only browsers need to reach this endpoint.
        let answer = tokio::time::timeout(PROBE_TIMEOUT, asked).await;
        let error = server_error(&answer.ok()?.ok()?)?;
        Some(Problem::provider_down(
            &metadata.authorization_endpoint,
            error,
        ))
    }

    pub(super) fn redirect_uri(&self) -> String {
        format!("{}/signed-in", self.settings.url)
    }

    fn authorization_link(&self, metadata: &Metadata, attempt: &Attempt) -> String {
        let mut scopes = self.own().scopes.clone().unwrap_or_else(|| {
            let usual = ["profile", "email", "groups"]
                .map(str::to_owned)
                .into_iter();
            let known = usual.filter(|scope| metadata.scopes_supported.contains(scope));
            known.collect()
        });
        scopes.retain(|scope| scope != "openid");
        scopes.insert(0, "openid".to_owned());
        let link = Link::to(&metadata.authorization_endpoint)
            .with("response_type", "code")
            .with("client_id", &self.own().client_id)
            .with("redirect_uri", self.redirect_uri())
            .with("scope", scopes.join(" "))
            .with("state", attempt.state())
            .with("nonce", attempt.nonce())
            .with("code_challenge", attempt.challenge())
            .with("code_challenge_method", "S256");
        let link = match attempt.prompt {
            Prompt::IfNeeded => link,
            Prompt::Login { max_age, .. } => link.with("max_age", max_age.to_string()),
            Prompt::Never => link.with("prompt", "none"),
        };
        link.to_string()
    }

    fn logout_link(&self, metadata: &Metadata, id_token: Option<String>) -> Option<String> {
        let entrance = format!("{}/", self.settings.url);
        let link = Link::to(metadata.end_session_endpoint.as_ref()?)
            .with("id_token_hint", id_token.unwrap_or_default())
            .with("client_id", &self.own().client_id)
            .with("post_logout_redirect_uri", entrance);
        Some(link.to_string())
    }

    async fn exchange(
        &self,
        metadata: &Metadata,
        attempt: &Attempt,
        code: &str,
    ) -> Result<Tokens, Problem> {
        let (id, url) = (self.own().client_id.as_str(), &metadata.token_endpoint);
        let (redirect_uri, verifier) = (self.redirect_uri(), attempt.verifier());
        let mut form = vec![
            ("grant_type", "authorization_code"),
            ("code", code),
            ("redirect_uri", &redirect_uri),
            ("code_verifier", &verifier),
        ];
        let methods = &metadata.token_endpoint_auth_methods_supported;
        let supports = |method: &str| methods.iter().any(|one| one == method);
        let secret = self.client_secret();
        let secret = secret.map_err(|error| Problem::misconfigured(error.to_string()))?;
        let mut request = http::Request::builder()
            .method("POST")
            .header("content-type", "application/x-www-form-urlencoded");
        match &secret {
            None => form.push(("client_id", id)),
            Some(secret) if supports("client_secret_post") && !supports("client_secret_basic") => {
                form.extend([("client_id", id), ("client_secret", secret)]);
            }
            Some(secret) => {
                let login = format!("{}:{}", encode(id), encode(secret));
                request = request.header("authorization", basic_authorization(login.as_bytes()));
            }
        }
        let fields = form
            .iter()
            .map(|(name, value)| format!("{name}={}", encode(value)));
        let body = Vec::from_iter(fields).join("&");
        transport::parse(url, &self.transport.send(url, request, body).await?)
    }

    /// Adds the claims that the ID token lacks.
    ///
    /// A refusal is no error, because the ID token is valid without userinfo. AD FS refuses every access token that it
    /// has issued for an application, and omits the claim for a person without groups.
    async fn add_userinfo(
        &self,
        account: &mut Account,
        url: &str,
        access_token: &str,
    ) -> Result<(), Problem> {
        let bearer = format!("Bearer {access_token}");
        let request = http::Request::builder().header("authorization", bearer);
        let response = self.transport.send(url, request, String::new()).await?;
        if transport::is_refusal(response.status()) {
            account.userinfo_refusal = Some(response.status());
            return Ok(());
        }
        let userinfo: Claims = transport::parse(url, &response)?;
        if userinfo.get("sub") != account.claims.get("sub") {
            return Err(id_token::invalid("Its userinfo is about someone else."));
        }
        person::add_missing(&mut account.claims, userinfo);
        Ok(())
    }

    /// Read for each sign-in, so that a new secret needs no restart.
    fn client_secret(&self) -> Result<Option<Zeroizing<String>>, CommandError> {
        let file = self.own().client_secret_file.as_deref();
        let secret = file.map(plaintext::read_password).transpose();
        secret.map_err(|error| error.context("client_secret_file"))
    }

    fn turn(&self) -> Result<SemaphorePermit<'_>, Problem> {
        self.waiting.try_acquire().map_err(|_| Problem::busy())
    }

    fn own(&self) -> &ProviderSettings {
        &self.settings.provider
    }
}

/// The status or the error code with which the authorization endpoint reports an outage.
fn server_error<T>(response: &Response<T>) -> Option<String> {
    if response.status().is_server_error() {
        return Some(response.status().to_string());
    }
    let location: Uri = header(response.headers(), "location")?.parse().ok()?;
    Some(Request::of_query(&location).text("error")).filter(|error| problem::is_outage(error))
}

fn encode(text: &str) -> String {
    utf8_percent_encode(text, RESERVED).to_string()
}

const MAX_WAITING: usize = 32;
const PROBE_TIMEOUT: Duration = Duration::from_secs(3);
const MAX_HINT_BYTES: usize = 4_096;
/// Not all providers decode the client's login, so no more is encoded than must be.
const RESERVED: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
