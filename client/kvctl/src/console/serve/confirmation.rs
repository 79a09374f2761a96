//! The rule for reveals: the provider must have confirmed the person's groups within five minutes.
//!
//! A reveal that comes later is answered with status 428. `assets/confirm.js` then takes the browser to the provider,
//! with `prompt=none`, and back to its page, where the person repeats the reveal.
//!
//! Invariants:
//! 1. Every route that gives out secrets has a name that ends in `-reveal`. The pages of an app ask for a confirmation
//!    themselves, before they list its files.
//! 2. A confirmation reveals nothing, and does not extend the session. A refusal ends the session.
//! 3. Only the console's own requests show that the provider is down. The browser could claim anything.

use std::time::Duration;

use axum::response::{IntoResponse as _, Redirect, Response};

use super::{
    attempt::{Attempt, Prompt},
    log,
    problem::{Kind, Problem},
    session::Session,
    site::Site,
    visit::Visit,
};

/// The response to a reveal that needs a confirmation first. `None` if the request may go on.
pub(super) async fn demand(site: &Site, session: &Session, visit: &Visit) -> Option<Response> {
    if !visit.page.ends_with("-reveal") || session.groups_count() {
        return None;
    }
    match site.provider.outage().await {
        Some(outage) => {
            log_outage(session, &outage);
            None
        }
        None => Some(Problem::unconfirmed().page(&visit.wanted)),
    }
}

/// Sends the browser to the provider.
pub(super) async fn begin(site: &Site, session: &Session, visit: &Visit) -> Response {
    let page = visit.query.text("page");
    let attempt = match Attempt::new(&page, Prompt::Never) {
        Ok(attempt) => attempt,
        Err(problem) => return problem.page(&page),
    };
    match site.provider.authorization(&attempt).await {
        Ok(url) => {
            session.add_attempt(attempt);
            Redirect::to(&url).into_response()
        }
        Err(problem) => fail(site, session, &attempt, &problem).await,
    }
}

/// Leads the browser that returns from the provider back to its page.
pub(super) async fn complete(
    site: &Site,
    session: &Session,
    attempt: &Attempt,
    visit: &Visit,
) -> Response {
    match update_roles(site, session, attempt, visit).await {
        Ok(()) => {
            session.count_groups_for(MAX_AGE);
            Redirect::to(&attempt.path()).into_response()
        }
        Err(problem) => fail(site, session, attempt, &problem).await,
    }
}

async fn update_roles(
    site: &Site,
    session: &Session,
    attempt: &Attempt,
    visit: &Visit,
) -> Result<(), Problem> {
    let code = visit.query.text("code");
    if code.is_empty() {
        return Err(Problem::without_code(&visit.query));
    }
    let account = site.provider.confirm(attempt, &code).await?.account;
    if account.subject(&site.settings.provider) != session.subject {
        return Err(Problem::not_confirmed(
            "This browser is now signed in there with another account.",
        ));
    }
    let person = site.sessions.admit(&account).await?;
    site.sessions.update_roles(session, person).await
}

async fn fail(site: &Site, session: &Session, attempt: &Attempt, problem: &Problem) -> Response {
    if problem.kind == Kind::ProviderDown {
        log_outage(session, problem);
        session.count_groups_for(AFTER_OUTAGE);
        return Redirect::to(&attempt.path()).into_response();
    }
    let identity = &session.identity;
    log().warn(format_args!("{identity} is not confirmed: {problem}"));
    if problem.kind == Kind::Refused {
        site.sessions.end(&session.id).await;
    }
    problem.page(&attempt.page)
}

fn log_outage(session: &Session, outage: &Problem) {
    let identity = &session.identity;
    log().warn(format_args!(
        "{identity} may reveal with the groups of its session: {outage}"
    ));
}

/// How long confirmed groups count. A sign-in confirms them, too.
pub(super) const MAX_AGE: Duration = Duration::from_secs(300);
/// The time to repeat a reveal whose confirmation has met an outage. The next one asks the provider again.
const AFTER_OUTAGE: Duration = Duration::from_secs(60);
