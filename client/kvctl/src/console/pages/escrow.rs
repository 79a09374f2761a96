//! Finds the key of a machine, and lists machines that need attention. The page of a secret reveals it.

use holdfast_client::{
    Capability,
    escrow::{DepositState, EscrowProblem},
};
use holdfast_model::escrow::FOLDER;
use maud::{Markup, html};

use super::{Outcome, Reply};
use crate::{
    command::escrow::{columns, report},
    console::{
        download,
        request::{Link, Request},
        state::Console,
        view::{Tone, field, paged, table},
    },
    convert::text::escape,
    error::CommandError,
};

pub(super) async fn find(console: &Console, request: &Request) -> Outcome {
    let search = request.text("search");
    let found = match search.trim() {
        "" => None,
        text => Some(console.client.escrow().find(text).await?),
    };
    let (shown, links) = paged(
        found.as_deref().unwrap_or_default(),
        request,
        request.link("escrow", &["search"]),
    )?;
    let rows = html! {
        @for deposit in shown {
            @let [machine, name, id, state, at, revealed] = columns(deposit);
            @let tone = match deposit.state {
                DepositState::Active => Tone::Good,
                DepositState::Unconfirmed => Tone::Warning,
                _ => Tone::Neutral,
            };
            tr {
                (cells([machine, name]))
                td { a href=(Link::key("secrets-key", &deposit.key)) { (escape(&id)) } }
                td { (tone.badge(&state)) }
                (cells([at, revealed]))
            }
        }
    };
    let headings = [
        "Machine",
        "Name",
        "Id",
        "State",
        "Deposited (UTC)",
        "Revealed",
    ];
    let content = html! {
        div.toolbar {
            span.faint { "Find a key, then select its id to reveal it." }
            @if console.may_below(Capability::List, FOLDER.as_bytes()).await? { a.button href="escrow-report" { "Report" } }
        }
        form.row action="escrow" role="search" {
            (field("Machine, or the start of a key's id", "search", &search, "Press / to search"))
            button { "Find" }
        }
        @if found.is_some() { (table(&headings, "No machine and no id matches.", rows)) (links) }
    };
    Ok(Reply::page("Escrow", content))
}

pub(super) async fn report(console: &Console, request: &Request) -> Outcome {
    let problems = problems(console, request).await?;
    let (shown, links) = paged(&problems, request, request.link("escrow-report", &["age"]))?;
    let rows = html! {
        @for [problem, machine, rest @ ..] in shown.iter().map(report::columns) {
            tr {
                td { (Tone::Warning.badge(&problem)) }
                td.wrap { a href=(Link::to("escrow").with("search", &machine)) { (escape(&machine)) } }
                (cells(rest))
            }
        }
    };
    let headings = [
        "Problem",
        "Machine",
        "Name",
        "Id",
        "Deposited (UTC)",
        "Revealed",
    ];
    let content = html! {
        form.row action="escrow-report" {
            (field("Age from which a key is old", "age", &request.text("age"), report::DEFAULT_AGE))
            button { "Show" }
        }
        (download::links(request.link("escrow-download", &["age"])))
        (table(&headings, "No machine needs attention.", rows))
        (links)
    };
    Ok(Reply::page("Escrow report", content))
}

pub(super) async fn download(console: &Console, request: &Request) -> Outcome {
    let format = download::format(request)?;
    let text = download::start(format).to_owned()
        + &report::export(&problems(console, request).await?, format);
    Ok(Reply::Other(download::response(
        "escrow",
        format,
        text.into(),
    )))
}

async fn problems(
    console: &Console,
    request: &Request,
) -> Result<Vec<EscrowProblem>, CommandError> {
    let age = request.optional::<String>("age")?;
    let age = report::parse_age(age.as_deref().unwrap_or(report::DEFAULT_AGE));
    let age = age.map_err(|why| CommandError::usage(format!("invalid age: {why}")))?;
    Ok(console.client.escrow().report(age).await?)
}

fn cells<const N: usize>(texts: [String; N]) -> Markup {
    html! { @for text in texts { td.wrap { (escape(&text)) } } }
}
