//! The routes of the served console, and what each request must pass before it reaches a page.

use std::{
    net::IpAddr,
    sync::{Arc, atomic::Ordering},
};

use axum::{
    extract,
    http::{HeaderValue, StatusCode},
    response::{IntoResponse as _, Response},
};

use super::{
    confirmation,
    problem::{Problem, sign_in_button},
    provider::Provider,
    session::Session,
    sessions::Sessions,
    settings::Settings,
    sign_in,
    visit::Visit,
};
use crate::console::{auth::header, server, view::layout};

pub(super) struct Site {
    pub(super) settings: Arc<Settings>,
    pub(super) provider: Provider,
    pub(super) sessions: Sessions,
}

impl Site {
    /// Reads no body of a request without a session.
    pub(super) async fn respond(
        &self,
        request: extract::Request,
        peer: IpAddr,
        is_too_fast: bool,
    ) -> Response {
        let visit = Visit::of(&request, peer);
        let session = self.sessions.find(&visit.session_id);
        // The limits count connections, and the steps of a sign-in cause requests to the provider.
        let is_sign_in = matches!(
            visit.page.as_str(),
            "sign-in" | "sign-in-confirm" | "signed-in"
        );
        let may_stay = session.is_some() && !is_sign_in;
        let host = header(request.headers(), "host").unwrap_or_default();
        let mut response = if !host.eq_ignore_ascii_case(&self.settings.url.authority) {
            let message = format!("Wrong host or port. Use {}.", self.settings.url);
            (StatusCode::MISDIRECTED_REQUEST, message).into_response()
        } else if is_too_fast && !may_stay {
            let message = "Too many requests come from your address. Try again in a minute.";
            let retry = [("retry-after", "60")];
            (StatusCode::TOO_MANY_REQUESTS, retry, message).into_response()
        } else if let Some(asset) = server::asset(request.uri().path()) {
            asset
        } else if visit.is_foreign {
            let message = "Another site has sent this request. Nothing was done.";
            Problem::refused("Not allowed", message).page("")
        } else {
            self.route(&visit, session.as_deref(), request).await
        };
        if !may_stay {
            let close = HeaderValue::from_static("close");
            response.headers_mut().insert("connection", close);
        }
        server::protect(response)
    }

    async fn route(
        &self,
        visit: &Visit,
        session: Option<&Session>,
        request: extract::Request,
    ) -> Response {
        match (visit.method.as_str(), visit.page.as_str(), session) {
            ("GET", "sign-in", _) => sign_in::begin(self, visit).await,
            ("GET", "signed-in", _) => self.take_back(visit, session).await,
            ("POST", "sign-out", _) => sign_in::sign_out(self, visit).await,
            ("GET", "sign-in-confirm", Some(session)) => {
                confirmation::begin(self, session, visit).await
            }
            (_, _, Some(session)) => self.serve(visit, session, request).await,
            ("GET", "", None) if visit.session_id.is_empty() => {
                layout::entrance("Sign in", sign_in_button("")).into_response()
            }
            (_, _, None) => {
                let message = if visit.session_id.is_empty() {
                    "Sign in to use the console."
                } else {
                    "Your session has ended, and nothing was done. Sign in again."
                };
                Problem::refused("You are not signed in", message).page(&visit.wanted)
            }
        }
    }

    /// The browser returns from the provider, after a confirmation or after a sign-in.
    async fn take_back(&self, visit: &Visit, session: Option<&Session>) -> Response {
        if let Some(session) = session
            && let Some(attempt) = session.take_attempt(&visit.query.text("state"))
        {
            confirmation::complete(self, session, &attempt, visit).await
        } else {
            sign_in::complete(self, visit).await
        }
    }

    /// The only way to the pages.
    async fn serve(&self, visit: &Visit, session: &Session, request: extract::Request) -> Response {
        let page = async {
            if let Some(demand) = confirmation::demand(self, session, visit).await {
                return demand;
            }
            let is_confirmed = &session.console.is_confirmed;
            is_confirmed.store(session.groups_count(), Ordering::Relaxed);
            session.console.refresh_for(&visit.page).await;
            server::serve(Arc::clone(&session.console), visit.page.clone(), request).await
        };
        let response = session.unless_revoked(page).await;
        response.unwrap_or_else(|| Problem::revoked_session().page(&visit.wanted))
    }
}
