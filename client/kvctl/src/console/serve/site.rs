//! The HTTP side of the served console: sign-in, sign-out, and which session a request belongs to.

use std::{net::IpAddr, sync::Arc};

use axum::{
    extract,
    http::{HeaderMap, HeaderValue, Method, StatusCode},
    response::{AppendHeaders, IntoResponse as _, Redirect, Response},
};
use holdfast_client::{Capability, ReadError};
use maud::html;
use tokio::sync::Semaphore;

use super::{
    attempt::Attempt, log, problem::Problem, provider::Provider, sessions::Sessions,
    settings::Settings,
};
use crate::console::{
    auth::{equal, header, is_same_origin},
    request::{Link, Request},
    server,
    state::Console,
    view::{Tone, layout},
};

pub(super) struct Site {
    settings: Arc<Settings>,
    provider: Arc<Provider>,
    pub(super) sessions: Sessions,
    /// Calls of the provider, each of which takes a thread.
    calls: Arc<Semaphore>,
}

impl Site {
    pub(super) fn new(
        settings: Arc<Settings>,
        provider: Arc<Provider>,
        sessions: Sessions,
    ) -> Self {
        Self {
            settings,
            provider,
            sessions,
            calls: Arc::new(Semaphore::new(MAX_PROVIDER_CALLS)),
        }
    }

    /// Reads no body of a request without a session.
    pub(super) async fn respond(
        &self,
        request: extract::Request,
        peer: IpAddr,
        is_too_fast: bool,
    ) -> Response {
        let (method, headers, uri) = (request.method(), request.headers(), request.uri());
        let id = cookie(headers, SESSION).unwrap_or_default().to_owned();
        let console = self.sessions.console(&id);
        let page = uri.path().strip_prefix('/').unwrap_or_default().to_owned();
        let is_get = method == Method::GET;
        let is_sign_in = is_get && matches!(page.as_str(), "sign-in" | "signed-in");
        let may_stay = console.is_some() && !is_sign_in;
        let host = header(headers, "host").unwrap_or_default();
        let mut response = if !host.eq_ignore_ascii_case(&self.settings.url.authority) {
            let message = format!("Wrong host or port. Use {}.", self.settings.url);
            (StatusCode::MISDIRECTED_REQUEST, message).into_response()
        } else if is_too_fast && !may_stay {
            let message = "Too many requests come from your address. Try again in a minute.";
            (
                StatusCode::TOO_MANY_REQUESTS,
                [("retry-after", "60")],
                message,
            )
                .into_response()
        } else if let Some(asset) = server::asset(uri.path()) {
            asset
        } else if !is_same_origin("https://", method, headers) && !is_link(method, &page, headers) {
            let message = "Another site has sent this request. Nothing was done.";
            problem_page(&Problem::refused("Not allowed", message), "")
        } else if is_sign_in {
            let (fields, attempt) = (Request::of_query(uri), cookie(headers, ATTEMPT));
            let attempt = attempt.and_then(Attempt::from_cookie);
            let outcome = match page.as_str() {
                "sign-in" => self.begin(&fields.text("page")).await,
                _ => self.complete(attempt, &fields, &id, peer).await,
            };
            outcome.unwrap_or_else(|problem| {
                let Problem { title, message, .. } = &problem;
                log().warn(format_args!("no sign-in from {peer}: {title}: {message}"));
                problem_page(&problem, "")
            })
        } else if method == Method::POST && page == "sign-out" {
            let logout = self.sessions.end(&id).await;
            // A redirect of a form to another site would violate the content security policy.
            let page = layout::forward("Signed out", logout.as_deref().unwrap_or("/"));
            ([set_cookie(SESSION, "", Some(0))], page).into_response()
        } else if let Some(console) = console {
            console.refresh_for(&page).await;
            let response = server::serve(Arc::clone(&console), page, request).await;
            if response.status() == StatusCode::UNPROCESSABLE_ENTITY && is_revoked(&console).await {
                self.sessions.end(&id).await;
                let message = "An administrator has revoked your session. Sign in again.";
                problem_page(&Problem::refused("You are not signed in", message), "")
            } else {
                response
            }
        } else if is_get && page.is_empty() {
            layout::entrance("Sign in", sign_in_button("")).into_response()
        } else {
            let message = if id.is_empty() {
                "Sign in to use the console."
            } else {
                "Your session has ended, and nothing was done. Sign in again."
            };
            let wanted = uri.path_and_query().filter(|_| is_get);
            let wanted = wanted.and_then(|wanted| wanted.as_str().strip_prefix('/'));
            let problem = Problem::refused("You are not signed in", message);
            problem_page(&problem, wanted.unwrap_or_default())
        };
        if !may_stay {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert("connection", close);
        }
        server::protect(response)
    }

    /// Sends the browser to the provider.
    async fn begin(&self, page: &str) -> Result<Response, Problem> {
        let attempt = Attempt::new(page).map_err(|_| Problem::busy())?;
        let cookie = set_cookie(ATTEMPT, &attempt.to_cookie(), Some(ATTEMPT_SECONDS));
        let url = self.ask(move |provider| provider.authorization(&attempt));
        Ok(([cookie], Redirect::to(&url.await?)).into_response())
    }

    /// Starts a session for the browser that returns from the provider, instead of its `earlier` one.
    async fn complete(
        &self,
        attempt: Option<Attempt>,
        fields: &Request,
        earlier: &str,
        peer: IpAddr,
    ) -> Result<Response, Problem> {
        let attempt = attempt.filter(|attempt| equal(&attempt.state(), &fields.text("state")));
        let attempt = attempt.ok_or_else(|| {
            Problem::refused(
                "The sign-in has expired",
                "It took more than 10 minutes, or began in another tab or browser. Sign in again.",
            )
        })?;
        let (code, page) = (fields.text("code"), format!("/{}", attempt.page));
        if code.is_empty() {
            return Err(provider_refusal(fields));
        }
        let confirmed = self.ask(move |provider| provider.confirm(&attempt, &code));
        let (confirmed, settings) = (confirmed.await?, &self.settings);
        let account = confirmed.account;
        let roles = account.roles(&settings.provider, &settings.groups);
        self.sessions.end(earlier).await;
        // Before the name is checked: a provider that withholds the groups may withhold the name too.
        if roles.is_empty() {
            let subject = account.subject(&settings.provider);
            self.sessions.remove_roles(&subject).await?;
        }
        let person = account.person(&settings.provider, roles)?;
        let id = self.sessions.start(&person, confirmed.logout, peer).await?;
        let cookies = AppendHeaders([
            set_cookie(SESSION, &id, None),
            set_cookie(ATTEMPT, "", Some(0)),
        ]);
        Ok((cookies, Redirect::to(&page)).into_response())
    }

    async fn ask<T: Send + 'static>(
        &self,
        call: impl FnOnce(&Provider) -> Result<T, Problem> + Send + 'static,
    ) -> Result<T, Problem> {
        let permit = Arc::clone(&self.calls).try_acquire_owned();
        let permit = permit.map_err(|_| Problem::busy())?;
        let provider = Arc::clone(&self.provider);
        let answer = tokio::task::spawn_blocking(move || {
            let _permit = permit;
            call(&provider)
        });
        answer.await.map_err(|_| Problem::busy())?
    }
}

/// Why the browser has returned from the provider without a code.
fn provider_refusal(fields: &Request) -> Problem {
    let (error, description) = (fields.text("error"), fields.text("error_description"));
    let answer = format!("Its answer is {error:.40}: {description:.400}");
    match error.as_str() {
        "invalid_scope" => Problem::invalid_scope(&answer),
        _ => Problem::refused("The provider has not signed you in", answer),
    }
}

/// Every valid certificate may ask for its own rights.
async fn is_revoked(console: &Console) -> bool {
    let access = console.client.access();
    let answer = access.can("", Capability::AdminPolicy, None).await;
    matches!(answer, Err(ReadError::Denied { .. }))
}

/// Another site may lead to a page: the provider does, and so may a ticket. A `GET` changes nothing.
fn is_link(method: &Method, page: &str, headers: &HeaderMap) -> bool {
    method == Method::GET
        && header(headers, "sec-fetch-dest") == Some("document")
        && !page.ends_with("-download")
}

fn problem_page(problem: &Problem, wanted: &str) -> Response {
    let content = html! {
        h2 { (problem.title) }
        (Tone::Bad.message(&problem.message))
        (sign_in_button(wanted))
    };
    (problem.status, layout::entrance(problem.title, content)).into_response()
}

fn sign_in_button(page: &str) -> maud::Markup {
    let link = Link::to("/sign-in").with("page", page);
    html! { a.button.primary href=(link) { "Sign in with your company account" } }
}

fn cookie<'a>(headers: &'a HeaderMap, name: &str) -> Option<&'a str> {
    // Cookies of other programs in this domain need not be text.
    let lines = headers.get_all("cookie").into_iter();
    let cookies = lines.flat_map(|line| line.as_bytes().split(|byte| *byte == b';'));
    cookies
        .filter_map(|cookie| str::from_utf8(cookie).ok()?.trim().split_once('='))
        .find_map(|(found, value)| (found == name).then_some(value))
}

/// With `SameSite=Strict`, the browser would return from the provider without its cookies.
fn set_cookie(name: &str, value: &str, seconds: Option<u32>) -> (&'static str, String) {
    let age = seconds.map(|seconds| format!("; Max-Age={seconds}"));
    let age = age.unwrap_or_default();
    let cookie = format!("{name}={value}; Path=/; Secure; HttpOnly; SameSite=Lax{age}");
    ("set-cookie", cookie)
}

/// Because of the prefix, no other host of the domain can set these cookies.
const SESSION: &str = "__Host-holdfast";
const ATTEMPT: &str = "__Host-holdfast-sign-in";
const ATTEMPT_SECONDS: u32 = 600;
const MAX_PROVIDER_CALLS: usize = 32;
