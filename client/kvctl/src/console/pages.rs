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

use std::time::SystemTime;

use axum::{
    extract,
    http::{Method, StatusCode},
    response::{IntoResponse as _, Redirect, Response},
};
use futures::FutureExt as _;
use maud::{Html, html};

use self::parameters::{detail, edit, encrypt, history, import, tree};
use super::{
    currency::Currency,
    progress::Progress,
    request::{Link, Request},
    state::Console,
    view::{Tone, layout},
};
use crate::error::{CommandError, Exit};

enum Reply {
    Page {
        status: StatusCode,
        title: String,
        content: Html,
    },
    /// The result of an action, shown on another page, so that reloading does not repeat the action.
    Done(Link, Html),
    /// An action that continues, and the live page that shows its progress.
    Running(Link, Progress),
    Other(Response),
}

type Outcome = Result<Reply, CommandError>;

impl Reply {
    fn page(title: impl Into<String>, content: Html) -> Self {
        Self::with_status(StatusCode::OK, title, content)
    }

    fn redirect(link: &Link) -> Self {
        Self::Other(Redirect::to(&link.to_string()).into_response())
    }

    /// A form above what it has asked for. After a mistake, the form stays above the error.
    fn below_form(title: &str, form: Html, answer: Result<Html, CommandError>) -> Self {
        match answer {
            Ok(answer) => Self::page(title, html! { (form) (answer) }),
            Err(error) => {
                let (status, _) = status_and_title(&error);
                let message = Tone::Bad.message(error.for_console());
                Self::with_status(status, title, html! { (form) (message) })
            }
        }
    }

    fn with_status(status: StatusCode, title: impl Into<String>, content: Html) -> Self {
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
        let message = Tone::Bad.message(error.for_console());
        Self::with_status(status, title, message)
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
    let (method, read_at) = (request.method().clone(), SystemTime::now());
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
            let running = request.required("running").ok();
            let running = running.filter(|_| status.is_success());
            let progress = running.and_then(|id| console.running.get(id));
            let page = layout::Page {
                name: page,
                title: &title,
                currency: Currency::of(&method, page, status),
                read_at,
                has_address: method == Method::GET,
                result: result.unwrap_or_default(),
                content: html! { @if let Some(progress) = progress { (progress.show()) } (content) },
            };
            (status, layout::page(console, &page)).into_response()
        }
        Reply::Done(link, result) => {
            let id = console.results.insert(result);
            lead_to(&link.with("done", id.to_string()), &request)
        }
        Reply::Running(link, progress) => {
            let id = console.running.insert(progress);
            lead_to(&link.with("running", id.to_string()), &request)
        }
        Reply::Other(response) => response,
    }
}

fn lead_to(link: &Link, request: &Request) -> Response {
    if request.is_from_script() {
        link.to_string().into_response()
    } else {
        Redirect::to(&link.to_string()).into_response()
    }
}

/// The cluster tells such an identity nothing, which must not look like an empty and healthy cluster.
fn without_role(console: &Console) -> Reply {
    let message = html! {
        p.message.bad role="alert" {
            "You have no role, so the state of the cluster is unknown to you. Ask an administrator to grant you one."
            // A sign-in brings the roles of new groups.
            @if console.session_end.is_some() { " Then " a href="/sign-in" { "sign in again" } "." }
        }
    };
    Reply::with_status(StatusCode::FORBIDDEN, "You have no role", message)
}

/// A name starts with its section of the navigation. It has no slash, so all links can be relative.
async fn route(console: &Console, method: &str, page: &str, request: &Request) -> Outcome {
    // Boxing keeps the compiler from merging all pages into one state machine.
    let reply = match (method, page) {
        ("GET", "") => return Ok(Reply::redirect(&Link::to(console.home()))),
        ("GET", _) if console.monitor.lock().has_no_role() => return Ok(without_role(console)),
        ("GET", "overview") => return Ok(overview::show(console)),
        ("GET", "apps" | "services") => apps::list(console).boxed(),
        ("GET", "apps-show" | "services-show") => apps::detail::show(console, request).boxed(),
        ("POST", "apps-reveal") => apps::files::reveal(console, request).boxed(),
        ("GET", "apps-rollback") => apps::rollback::review(console, request).boxed(),
        ("POST", "apps-rollback") => apps::rollback::start(console, request).boxed(),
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
        ("GET", "changes-revert") => changes::control::review(console, request).boxed(),
        ("POST", "changes-rollout") => changes::control::apply(console, request).boxed(),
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
