//! The pages and actions of the console, by name.

mod access;
mod audit;
mod audit_report;
mod backups;
mod certificates;
mod changes;
mod escrow;
mod fleet;
mod overview;
mod parameters;
mod secrets;
mod services;

use axum::{
    extract,
    http::StatusCode,
    response::{IntoResponse as _, Redirect, Response},
};
use maud::{Markup, html};

use self::parameters::{detail, edit, history, import, tree};
use super::{
    request::{Link, Request},
    state::Console,
    view::{Tone, layout},
};
use crate::error::{CommandError, Exit};

enum Reply {
    Page {
        status: StatusCode,
        title: String,
        content: Markup,
    },
    /// The result of an action, shown on another page, so that reloading does not repeat the action.
    Done(Link, Markup),
    Other(Response),
}

type Outcome = Result<Reply, CommandError>;

impl Reply {
    fn page(title: impl Into<String>, content: Markup) -> Self {
        Self::with_status(StatusCode::OK, title, content)
    }

    fn redirect(link: &Link) -> Self {
        Self::Other(Redirect::to(&link.to_string()).into_response())
    }

    fn with_status(status: StatusCode, title: impl Into<String>, content: Markup) -> Self {
        Self::Page {
            status,
            title: title.into(),
            content,
        }
    }
}

impl From<CommandError> for Reply {
    fn from(error: CommandError) -> Self {
        let (status, title) = match error.exit() {
            Exit::Usage => (StatusCode::BAD_REQUEST, "Invalid input"),
            Exit::Unreachable => (
                StatusCode::SERVICE_UNAVAILABLE,
                "The cluster does not respond",
            ),
            Exit::Unknown => (StatusCode::GATEWAY_TIMEOUT, "The outcome is unknown"),
            Exit::Failed | Exit::OutputClosed => {
                (StatusCode::UNPROCESSABLE_ENTITY, "The request failed")
            }
        };
        Self::with_status(status, title, Tone::Bad.message(error))
    }
}

/// Answers a request of the operator.
pub(super) async fn respond(console: &Console, page: &str, request: extract::Request) -> Response {
    let method = request.method().clone();
    let (outcome, result) = match Request::read(request, MAX_REQUEST_BYTES).await {
        Ok(request) => (
            route(console, method.as_str(), page, &request).await,
            request.required("done").ok(),
        ),
        Err(error) => (Err(error), None),
    };
    match outcome.unwrap_or_else(Reply::from) {
        Reply::Page {
            status,
            title,
            content,
        } => {
            let result = result.and_then(|id| console.results.take(id));
            let content = html! { (result.unwrap_or_default()) (content) };
            let section = page.split('-').next().unwrap_or_default();
            (status, layout::page(console, section, &title, content)).into_response()
        }
        Reply::Done(link, result) => {
            let link = link.with("done", console.results.insert(result).to_string());
            Redirect::to(&link.to_string()).into_response()
        }
        Reply::Other(response) => response,
    }
}

/// A name starts with its section of the navigation. It has no slash, so all links can be relative.
async fn route(console: &Console, method: &str, page: &str, request: &Request) -> Outcome {
    match (method, page) {
        ("GET", "") => Ok(Reply::redirect(&Link::to("overview"))),
        ("GET", "overview") => Ok(overview::show(console)),
        ("GET", "parameters") => tree::show(console, request).await,
        ("GET", "parameters-key") => detail::show(console, request).await,
        ("GET", "parameters-new") => Ok(edit::create(request)),
        ("GET", "parameters-edit") => edit::open(console, request).await,
        ("POST", "parameters-edit") => edit::reopen(console, request).await,
        ("POST", "parameters-review") => edit::review(console, request).await,
        ("POST", "parameters-save") => edit::save(console, request).await,
        ("POST", "parameters-delete") => detail::delete(console, request).await,
        ("POST", "parameters-compare") => Ok(history::select(request)),
        ("GET", "parameters-compare") => history::compare(console, request).await,
        ("GET", "parameters-rollback") => edit::roll_back(console, request).await,
        ("GET", "parameters-import") => Ok(import::form(request)),
        ("POST", "parameters-dry-run") => import::dry_run(console, request).await,
        ("POST", "parameters-import") => import::apply(console, request).await,
        ("GET", "changes") => changes::list(console, request).await,
        ("GET", "changes-proposal") => changes::proposal::show(console, request).await,
        ("POST", "changes-approve") => changes::proposal::approve(console, request).await,
        ("POST", "changes-reject") => changes::proposal::reject(console, request).await,
        ("GET", "changes-rollout") => changes::rollout::show(console, request).await,
        ("POST", "changes-rollout") => changes::rollout::control(console, request).await,
        ("GET", "secrets") => secrets::list(console, request).await,
        ("GET", "secrets-key") => secrets::show(console, request).await,
        ("POST", "secrets-reveal") => secrets::reveal(console, request).await,
        ("GET", "escrow") => escrow::find(console, request).await,
        ("GET", "escrow-report") => escrow::report(console, request).await,
        ("GET", "escrow-download") => escrow::download(console, request).await,
        ("GET", "certificates") => certificates::list(console, request).await,
        ("GET", "certificates-show") => certificates::show(console, request).await,
        ("GET", "services") => services::list(console).await,
        ("GET", "services-show") => services::show(console, request).await,
        ("POST", "services-show") => services::control(console, request).await,
        ("GET", "fleet") => fleet::show(console, request).await,
        ("GET", "access") => access::show(console, request).await,
        ("GET", "access-check") => access::check(console, request).await,
        ("POST", "access-grant") => access::change_grant(console, request).await,
        ("GET", "audit") => audit::show(console, request).await,
        ("GET", "audit-report") => audit_report::show(console, request).await,
        ("GET", "audit-download") => audit_report::download(console, request).await,
        ("POST", "audit-verify") => audit::verify(console).await,
        ("GET", "backups") => backups::list(console, request).await,
        ("POST", "backups-create") => backups::create(console).await,
        ("POST", "backups-test") => backups::test_restore(console, request).await,
        ("GET", "backups-download") => backups::download(console, request).await,
        _ => {
            let message = Tone::Bad.message("There is no such page. Select one in the navigation.");
            Ok(Reply::with_status(
                StatusCode::NOT_FOUND,
                "Not found",
                message,
            ))
        }
    }
}

/// Holds the largest value in the encoding of a form. Also the limit for imported files.
const MAX_REQUEST_BYTES: usize = 16 * 1024 * 1024;
