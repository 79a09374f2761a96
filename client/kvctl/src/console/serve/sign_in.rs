//! Signing in and out.
//!
//! The provider may keep its own session after a sign-out: it has no `end_session_endpoint`, is down, or asks a
//! question that nobody answers. So the next sign-in of that browser always demands a new authentication.

use axum::response::{AppendHeaders, IntoResponse as _, Redirect, Response};

use super::{
    attempt::{Attempt, Prompt},
    cookie, log,
    problem::Problem,
    site::Site,
    visit::Visit,
};
use crate::console::{auth::equal, view::layout};

/// Sends the browser to the provider.
pub(super) async fn begin(site: &Site, visit: &Visit) -> Response {
    let page = visit.query.text("page");
    let prompt = if visit.has_signed_out {
        Prompt::login(0)
    } else {
        Prompt::IfNeeded
    };
    let sent = send_to_provider(site, &page, prompt).await;
    sent.unwrap_or_else(|problem| refuse(&problem, visit, &page))
}

/// Starts a session for the browser that returns from the provider, instead of its earlier one.
pub(super) async fn complete(site: &Site, visit: &Visit) -> Response {
    let state = visit.query.text("state");
    let attempt = visit.attempt.as_ref();
    let Some(attempt) = attempt.filter(|attempt| equal(&attempt.state(), &state)) else {
        let problem = Problem::refused(
            "The sign-in has expired",
            "It took more than 10 minutes, or began in another tab or browser. Sign in again.",
        );
        return refuse(&problem, visit, "");
    };
    // Vault refuses `max_age=0`.
    let needs_positive_age = matches!(attempt.prompt, Prompt::Login { max_age: 0, .. })
        && visit.query.text("error") == "invalid_request";
    let outcome = if needs_positive_age {
        send_to_provider(site, &attempt.page, Prompt::login(POSITIVE_MAX_AGE)).await
    } else {
        start_session(site, attempt, visit).await
    };
    outcome.unwrap_or_else(|problem| refuse(&problem, visit, &attempt.page))
}

/// Ends the browser's session, if it has one, and sends it to the provider's sign-out.
pub(super) async fn sign_out(site: &Site, visit: &Visit) -> Response {
    let logout = match site.sessions.end(&visit.session_id).await {
        Some(session) => Ok(session.logout.clone()),
        None => site.provider.logout().await,
    };
    let page = match logout {
        // A redirect of a form to another site would violate the content security policy.
        Ok(url) => layout::forward("Signed out", url.as_deref().unwrap_or("/")).into_response(),
        Err(problem) => {
            log().warn(format_args!("no sign-out at the provider: {problem}"));
            let message = "The console could not sign you out at the provider. The next sign-in to the console in this \
                           browser needs a password.";
            Problem::unavailable("You are signed out of the console only", message).page("")
        }
    };
    let cookies = AppendHeaders([
        cookie::SESSION.remove(),
        cookie::ATTEMPT.remove(),
        cookie::SIGNED_OUT.set("yes"),
    ]);
    (cookies, page).into_response()
}

async fn send_to_provider(site: &Site, page: &str, prompt: Prompt) -> Result<Response, Problem> {
    let attempt = Attempt::new(page, prompt)?;
    let url = site.provider.authorization(&attempt).await?;
    let cookie = cookie::ATTEMPT.set(&attempt.to_cookie());
    Ok(([cookie], Redirect::to(&url)).into_response())
}

async fn start_session(site: &Site, attempt: &Attempt, visit: &Visit) -> Result<Response, Problem> {
    let code = visit.query.text("code");
    if code.is_empty() {
        return Err(Problem::without_code(&visit.query));
    }
    let confirmed = site.provider.confirm(attempt, &code).await?;
    let sessions = &site.sessions;
    sessions.end(&visit.session_id).await;
    let person = sessions.admit(&confirmed.account).await?;
    let id = sessions.start(person, confirmed.logout, visit.peer).await?;
    let cookies = AppendHeaders([
        cookie::SESSION.set(&id),
        cookie::ATTEMPT.remove(),
        cookie::SIGNED_OUT.remove(),
    ]);
    Ok((cookies, Redirect::to(&attempt.path())).into_response())
}

fn refuse(problem: &Problem, visit: &Visit, wanted: &str) -> Response {
    log().warn(format_args!("no sign-in from {}: {problem}", visit.peer));
    problem.page(wanted)
}

/// In seconds. Vault applies it again after its login page, so it must cover the browser's next request.
const POSITIVE_MAX_AGE: u8 = 5;
