//! The pages and actions of the console, by name.

mod access;
mod apps;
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

use axum::{
    extract,
    http::{Method, StatusCode},
    response::{IntoResponse as _, Redirect, Response},
};
use futures::FutureExt as _;
use maud::{Markup, html};

use self::parameters::{detail, edit, encrypt, history, import, tree};
use super::{
    request::{Link, Request},
    state::Console,
    view::{Tone, layout, outage_mark},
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

    /// A form above what it has asked for. After a mistake, the form stays above the error.
    fn below_form(title: &str, form: Markup, answer: Result<Markup, CommandError>) -> Self {
        match answer {
            Ok(answer) => Self::page(title, html! { (form) (answer) }),
            Err(error) => {
                let (status, _) = status_and_title(&error);
                Self::with_status(status, title, html! { (form) (Tone::Bad.message(error)) })
            }
        }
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
        let (status, title) = status_and_title(&error);
        Self::with_status(status, title, Tone::Bad.message(error))
    }
}

fn status_and_title(error: &CommandError) -> (StatusCode, &'static str) {
    match error.exit() {
        Exit::Usage => (StatusCode::BAD_REQUEST, "Invalid input"),
        Exit::Unreachable => (
            StatusCode::SERVICE_UNAVAILABLE,
            "The cluster does not respond",
        ),
        Exit::Unknown => (StatusCode::GATEWAY_TIMEOUT, "The outcome is unknown"),
        Exit::Failed | Exit::OutputClosed => {
            (StatusCode::UNPROCESSABLE_ENTITY, "The request failed")
        }
    }
}

/// Answers a request of the operator.
pub(super) async fn respond(console: &Console, page: &str, request: extract::Request) -> Response {
    let method = request.method().clone();
    let (outcome, request) = match Request::read(request, MAX_REQUEST_BYTES).await {
        Ok(request) => (
            route(console, method.as_str(), page, &request).await,
            request,
        ),
        Err(error) => (Err(error), Request::default()),
    };
    match outcome.unwrap_or_else(Reply::from) {
        Reply::Page {
            status,
            title,
            content,
        } => {
            let done = request.required("done").ok();
            let result = done.and_then(|id| console.results.take(id));
            let may_recover = method == Method::GET && status.is_server_error();
            let content = html! { (result.unwrap_or_default()) (content) @if may_recover { (outage_mark()) } };
            (status, layout::page(console, page, &title, content)).into_response()
        }
        Reply::Done(link, result) => {
            let link = link.with("done", console.results.insert(result).to_string());
            if request.is_from_script() {
                link.to_string().into_response()
            } else {
                Redirect::to(&link.to_string()).into_response()
            }
        }
        Reply::Other(response) => response,
    }
}

/// A name starts with its section of the navigation. It has no slash, so all links can be relative.
async fn route(console: &Console, method: &str, page: &str, request: &Request) -> Outcome {
    // Boxing keeps the compiler from merging all pages into one state machine.
    let reply = match (method, page) {
        ("GET", "") => return Ok(Reply::redirect(&Link::to(console.home()))),
        ("GET", "overview") => return Ok(overview::show(console)),
        ("GET", "apps" | "services") => apps::list(console).boxed(),
        ("GET", "apps-show" | "services-show") => apps::detail::show(console, request).boxed(),
        ("POST", "apps-reveal") => apps::files::reveal(console, request).boxed(),
        ("POST", "apps-rollback") => apps::history::roll_back(console, request).boxed(),
        ("POST", "services-show") => apps::failover::control(console, request).boxed(),
        ("GET", "parameters") => tree::show(console, request).boxed(),
        ("GET", "parameters-key") => detail::show(console, request).boxed(),
        ("GET", "parameters-new") => return Ok(edit::create(request)),
        ("GET", "parameters-edit") => edit::open(console, request).boxed(),
        ("POST", "parameters-edit") => edit::reopen(console, request).boxed(),
        ("POST", "parameters-review") => edit::review(console, request).boxed(),
        ("POST", "parameters-save") => edit::save(console, request).boxed(),
        ("POST", "parameters-encrypt") => encrypt::save(console, request).boxed(),
        ("POST", "parameters-delete") => detail::delete(console, request).boxed(),
        ("POST", "parameters-compare") => return Ok(history::select(request)),
        ("GET", "parameters-compare") => history::compare(console, request).boxed(),
        ("GET", "parameters-rollback") => edit::roll_back(console, request).boxed(),
        ("GET", "parameters-import") => return Ok(import::form(request)),
        ("POST", "parameters-dry-run") => import::dry_run(console, request).boxed(),
        ("POST", "parameters-import") => import::apply(console, request).boxed(),
        ("GET", "changes") => changes::list(console, request).boxed(),
        ("GET", "changes-proposal") => changes::proposal::show(console, request).boxed(),
        ("POST", "changes-approve") => changes::proposal::approve(console, request).boxed(),
        ("POST", "changes-reject") => changes::proposal::reject(console, request).boxed(),
        ("GET", "changes-rollout") => changes::rollout::show(console, request).boxed(),
        ("POST", "changes-rollout") => changes::rollout::control(console, request).boxed(),
        ("GET", "secrets") => secrets::list(console, request).boxed(),
        ("GET", "secrets-key") => secrets::show(console, request).boxed(),
        ("GET", "secrets-new") => return Ok(secrets::write::create(request)),
        ("POST", "secrets-save") => secrets::write::save(console, request).boxed(),
        ("POST", "secrets-reveal") => secrets::reveal(console, request).boxed(),
        ("POST", "secrets-delete") => secrets::removal::delete(console, request).boxed(),
        ("GET", "secrets-destroy") => secrets::removal::confirm(console, request).boxed(),
        ("POST", "secrets-destroy") => secrets::removal::destroy(console, request).boxed(),
        ("GET", "escrow") => escrow::find(console, request).boxed(),
        ("GET", "escrow-key") => escrow::show(console, request).boxed(),
        ("POST", "escrow-reveal") => escrow::reveal(console, request).boxed(),
        ("GET", "escrow-report") => escrow::report(console, request).boxed(),
        ("GET", "escrow-download") => escrow::download(console, request).boxed(),
        ("GET", "certificates") => certificates::list(console, request).boxed(),
        ("GET", "certificates-show") => certificates::show(console, request).boxed(),
        ("GET", "fleet") => fleet::show(console, request).boxed(),
        ("GET", "access") => access::show(console, request).boxed(),
        ("GET", "access-check") => access::check(console, request).boxed(),
        ("POST", "access-grant") => access::change_grant(console, request).boxed(),
        ("GET", "audit") => audit::show(console, request).boxed(),
        ("GET", "audit-report") => audit_report::show(console, request).boxed(),
        ("GET", "audit-download") => audit_report::download(console, request).boxed(),
        ("POST", "audit-verify") => audit::verify(console).boxed(),
        ("GET", "backups") => backups::list(console, request).boxed(),
        ("POST", "backups-create") => backups::create(console).boxed(),
        ("POST", "backups-test") => backups::test_restore(console, request).boxed(),
        ("GET", "backups-download") => backups::download(console, request).boxed(),
        _ => {
            let message = Tone::Bad.message("There is no such page. Select one in the navigation.");
            return Ok(Reply::with_status(
                StatusCode::NOT_FOUND,
                "Not found",
                message,
            ));
        }
    };
    reply.await
}

/// Holds the largest value in the encoding of a form. Also the limit for imported files.
const MAX_REQUEST_BYTES: usize = 16 * 1024 * 1024;
