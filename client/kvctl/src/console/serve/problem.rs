//! Why a visitor is not signed in or not confirmed, and the page that says so.

use std::fmt;

use axum::{
    http::StatusCode,
    response::{IntoResponse as _, Response},
};
use maud::{Html, html};

use crate::{
    console::{
        request::{Link, Request},
        view::{layout, prose},
    },
    convert::text::escape_lines,
};

/// A page for the visitor, and a line of the log. Never contains a code, token or secret.
#[derive(Debug)]
pub(super) struct Problem {
    pub(super) kind: Kind,
    pub(super) title: &'static str,
    pub(super) message: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Kind {
    Refused,
    /// A reveal needs a confirmation first.
    Unconfirmed,
    /// The console's settings do not fit the provider or the cluster.
    Misconfigured,
    /// A request of the console has got no answer from the provider, or a server error.
    ProviderDown,
    /// Anything else that may pass without a change of the settings.
    Unavailable,
}

impl Problem {
    pub(super) fn refused(title: &'static str, message: impl Into<String>) -> Self {
        Self::new(Kind::Refused, title, message)
    }

    pub(super) fn unavailable(title: &'static str, message: impl Into<String>) -> Self {
        Self::new(Kind::Unavailable, title, message)
    }

    pub(super) fn misconfigured(message: impl Into<String>) -> Self {
        let title = "An administrator must correct the sign-in";
        Self::new(Kind::Misconfigured, title, message)
    }

    pub(super) fn provider_down(url: &str, why: impl fmt::Display) -> Self {
        let message = format!(
            "Try again later. In an emergency, an administrator can use kvctl with a certificate file. The request for \
             {url} has failed: {why}."
        );
        let title = "The sign-in provider does not respond";
        Self::new(Kind::ProviderDown, title, message)
    }

    /// `answer` is a sentence that quotes the provider.
    pub(super) fn invalid_scope(answer: &str) -> Self {
        Self::misconfigured(format!(
            "The provider refuses a scope. Set `provider.scopes` to the scopes that it allows for this client, such as \
             [\"profile\"]. {answer}"
        ))
    }

    /// Why the browser has returned from the provider without a code.
    pub(super) fn without_code(query: &Request) -> Self {
        let (error, description) = (query.text("error"), query.text("error_description"));
        let answer = format!("Its answer is {error:.40}: {description:.400}");
        let title = "The provider has not signed you in";
        match error.as_str() {
            "invalid_scope" => Self::invalid_scope(&answer),
            _ if is_outage(&error) => Self::unavailable(title, answer),
            "login_required"
            | "interaction_required"
            | "consent_required"
            | "account_selection_required" => {
                Self::not_confirmed("It needs you to sign in there again.")
            }
            _ => Self::refused(title, answer),
        }
    }

    pub(super) fn unconfirmed() -> Self {
        let message = "Nothing was revealed yet. Your sign-in provider confirms your groups first.";
        Self::new(
            Kind::Unconfirmed,
            "Your groups need a confirmation",
            message,
        )
    }

    /// `why` is a sentence about the provider.
    pub(super) fn not_confirmed(why: &str) -> Self {
        let message = format!("{why} Nothing was revealed. Sign in again.");
        Self::refused("The provider has not confirmed you", message)
    }

    /// The cluster gives the same answer for a revoked certificate and for a revoked identity.
    pub(super) fn revoked_session() -> Self {
        let message = "Your access was removed: an administrator has revoked your session or your account. If it was \
                       only the session, you can sign in again.";
        Self::refused(ACCESS_REMOVED, message)
    }

    pub(super) fn revoked_account() -> Self {
        let message = "Your access was removed: an administrator has revoked your account, so it cannot sign in to \
                       the console.";
        Self::refused(ACCESS_REMOVED, message)
    }

    pub(super) fn busy() -> Self {
        Self::unavailable(
            "The console is busy",
            "Too many people use it right now. Try again in a minute.",
        )
    }

    /// A sign-in from this page leads to the page `wanted`.
    pub(super) fn page(&self, wanted: &str) -> Response {
        // An open page shows the content of the alert, so the ways on are inside it.
        let content = html! {
            h2 { (self.title) }
            div.message.bad role="alert" {
                p { (prose(&escape_lines(&self.message))) }
                @if self.kind != Kind::Unconfirmed {
                    form.actions method="post" action="/sign-out" { (sign_in_button(wanted)) button { "Sign out" } }
                }
            }
        };
        (self.kind.status(), layout::entrance(self.title, content)).into_response()
    }

    fn new(kind: Kind, title: &'static str, message: impl Into<String>) -> Self {
        Self {
            kind,
            title,
            message: message.into(),
        }
    }
}

impl fmt::Display for Problem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}", self.title, self.message)
    }
}

impl Kind {
    fn status(self) -> StatusCode {
        match self {
            Self::Refused => StatusCode::FORBIDDEN,
            Self::Unconfirmed => StatusCode::PRECONDITION_REQUIRED,
            Self::Misconfigured => StatusCode::BAD_GATEWAY,
            Self::ProviderDown | Self::Unavailable => StatusCode::SERVICE_UNAVAILABLE,
        }
    }
}

pub(super) fn sign_in_button(page: &str) -> Html {
    let link = Link::to("/sign-in").with("page", page);
    html! { a.button.primary href=(link) { "Sign in with your company account" } }
}

/// Whether an error code in a redirect stands for status 500 or 503 (RFC 6749, 4.1.2.1).
pub(super) fn is_outage(error: &str) -> bool {
    matches!(error, "server_error" | "temporarily_unavailable")
}

const ACCESS_REMOVED: &str = "Your access was removed";
