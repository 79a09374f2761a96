//! The records that answer a question: the first ones on the page, and all as a download.

use axum::body::Body;
use holdfast_client::{AuditFilter, AuditRecord};
use maud::{Html, html};

use super::{
    Outcome, Reply,
    audit::{HEADINGS, row},
};
use crate::{
    command::cluster::audit::{
        report::{self, Export},
        tail::columns,
    },
    console::{
        download,
        names::TypedIdentity,
        request::Request,
        state::Console,
        view::{Tone, field, table},
    },
    convert::time,
    error::CommandError,
};

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    Ok(page(request, records(console, request).await))
}

fn page(request: &Request, answer: Result<Html, CommandError>) -> Reply {
    let form = html! {
        form.row action="audit-report" role="search" {
            (field("Since", "since", &request.text("since"), "2026-03-01 or 30d"))
            (field("Until", "until", &request.text("until"), "Now"))
            (field("Identity", "identity", &request.text("identity"), "All"))
            (field("Prefix", "prefix", &request.text("prefix"), "All targets"))
            (field("Action", "action", &request.text("action"), "All, or such as reveal"))
            button { "Show" }
            (download::buttons("audit-download"))
        }
    };
    Reply::below_form("Audit report", form, answer)
}

async fn records(console: &Console, request: &Request) -> Result<Html, CommandError> {
    let mut search = console.client.audit().search(filter(request)?).await?;
    let (is_wanted, mut records) = (of_identity(request), Vec::new());
    while records.len() <= MAX_ROWS
        && let Some(more) = search.next().await?
    {
        records.extend(more.into_iter().filter(&is_wanted));
    }
    let rows = html! { @for record in records.iter().take(MAX_ROWS) { (row(record, columns(search.names(), record))) } };
    Ok(html! {
        @for gap in search.gaps() { (Tone::Warning.message(gap)) }
        @if records.len() > MAX_ROWS {
            (Tone::Neutral.message(format!("These are the first {MAX_ROWS} records. A download has all, and names gaps.")))
        }
        (table(&HEADINGS, "No records match.", rows))
    })
}

pub(super) async fn download(console: &Console, request: &Request) -> Outcome {
    let format = download::format(request)?;
    let filter = match filter(request) {
        Ok(filter) => filter,
        Err(mistake) => return Ok(page(request, Err(mistake))),
    };
    let export = Export::start(&console.client, filter, format).await?;
    let mut export = export.keeping(of_identity(request));
    // Read here, so that a refusal is a page.
    let first = download::start(format).to_owned() + &export.next().await?.unwrap_or_default();
    let parts =
        futures::stream::try_unfold((Some(first), export), |(first, mut export)| async move {
            let part = match first {
                None => export.next().await.map_err(|error| error.to_string())?,
                first => first,
            };
            Ok::<_, String>(part.map(|part| (part, (None, export))))
        });
    Ok(Reply::Other(download::response(
        "audit",
        format,
        Body::from_stream(parts),
    )))
}

fn filter(request: &Request) -> Result<AuditFilter, CommandError> {
    let time = |name, is_end| match request.text(name).trim() {
        "" => Ok(None),
        text => time::parse(text, is_end)
            .map(Some)
            .map_err(|why| CommandError::usage(format!("invalid {name}: {why}"))),
    };
    let [prefix, action] = ["prefix", "action"].map(|name| request.text(name).trim().to_owned());
    let texts = [String::new(), prefix, action];
    report::filter(time("since", false)?, time("until", true)?, texts)
}

/// The nodes compare identities exactly, and a typed name can mean several.
fn of_identity(request: &Request) -> impl Fn(&AuditRecord) -> bool + Send + Sync + use<> {
    let typed = TypedIdentity::new(&request.text("identity"));
    move |record| typed.is(&record.identity)
}

const MAX_ROWS: usize = 500;
