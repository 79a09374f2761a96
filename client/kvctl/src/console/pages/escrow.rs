//! The help desk's way to a key: the search, the reason, the key. Also lists the machines that need attention.

use holdfast_client::{
    Capability, RevealOptions,
    escrow::{Deposit, DepositState, EscrowProblem},
};
use holdfast_model::escrow::{self, FOLDER};
use maud::{Html, html};

use super::{Outcome, Reply, secrets};
use crate::{
    command::escrow::{
        columns, report,
        search::{self, Search},
    },
    console::{
        download,
        request::{Link, Request},
        shown,
        state::Console,
        view::{Tone, cells, field, paged, prose, table},
    },
    convert::{arguments::consistency, text::escape},
    error::CommandError,
};

/// Leads to the key that is meant, or else shows a list to choose from.
pub(super) async fn find(console: &Console, request: &Request) -> Outcome {
    let text = request.text("search");
    if text.trim().is_empty() {
        return Ok(Reply::page(
            "Escrow",
            search_form(console, request, false).await,
        ));
    }
    let found = Search::run(&console.client, text.trim(), is_local(request)).await?;
    // The page of a key keeps to that key when the search would find a newer one.
    if let Ok(chosen) = found.choose() {
        let link = link(chosen, found.is_local).with("search", &text);
        return Ok(Reply::redirect(&link));
    }
    let content = html! {
        (search_form(console, request, found.is_local).await)
        (list(&found.deposits, request, found.is_local)?)
    };
    Ok(Reply::page("Escrow", content))
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let (chosen, found) = look_up(console, request).await?;
    let content = html! {
        (search_form(console, request, found.is_local).await)
        (key(console, &chosen, &found.deposits, found.is_local).await)
    };
    Ok(Reply::page("Escrow", content))
}

async fn search_form(console: &Console, request: &Request, is_local: bool) -> Html {
    let text = request.text("search");
    let is_first_step = text.trim().is_empty() && request.bytes("key").is_empty();
    let may_report = console.may_below(Capability::List, FOLDER.as_bytes());
    let may_report = !is_local && may_report.await.unwrap_or(false);
    html! {
        form.row action="escrow" role="search" {
            label {
                "Machine or key id"
                input name="search" value=(text) placeholder="pc-17" autocomplete="off" spellcheck="false"
                    autofocus[is_first_step];
            }
            button.primary[is_first_step] { "Find" }
            @if may_report { a.button href="escrow-report" { "Report" } }
        }
        @if is_local { (Tone::Warning.message(search::WITHOUT_MAJORITY)) }
    }
}

pub(super) async fn reveal(console: &Console, request: &Request) -> Outcome {
    let reason = secrets::reason(request)?;
    let (chosen, found) = look_up(console, request).await?;
    let state = chosen.state.as_str();
    shown::check(request, state, format!("this key has become {state}"))?;
    let options = RevealOptions {
        reason,
        consistency: consistency(found.is_local),
        ..RevealOptions::default()
    };
    let revealed = console.client.secrets();
    let revealed = revealed.reveal_with(request.key()?, options).await?;
    Ok(secrets::plaintext(revealed.secret.expose()))
}

/// The present state of the key in a request, and the other keys of its machine.
async fn look_up(console: &Console, request: &Request) -> Result<(Deposit, Search), CommandError> {
    let wanted = request.key()?;
    let [machine, ..] = escrow::parts(wanted.as_bytes()).unwrap_or_default();
    let found = Search::for_machine(&console.client, machine, is_local(request)).await?;
    match found.deposits.iter().find(|one| one.key == wanted) {
        Some(chosen) => Ok((chosen.clone(), found)),
        None => Err(CommandError::failed("there is no such key; search again")),
    }
}

/// Once a search has found no majority, the following steps do not wait for one. A refresh asks whether it is back.
fn is_local(request: &Request) -> bool {
    !request.bytes("local").is_empty() && !request.is_refresh()
}

fn link(deposit: &Deposit, is_local: bool) -> Link {
    Link::key("escrow-key", &deposit.key).with("local", local_field(is_local))
}

fn local_field(is_local: bool) -> &'static str {
    if is_local { "yes" } else { "" }
}

async fn key(console: &Console, chosen: &Deposit, all: &[Deposit], is_local: bool) -> Html {
    // Asking needs a majority, and revealing does not.
    let may_reveal = is_local
        || console
            .may(Capability::Reveal, &chosen.key)
            .await
            .unwrap_or(true);
    let [machine, name, id, _, _, revealed, confirmed] = columns(chosen);
    let others = search::others(chosen, all);
    html! {
        div.card.stack {
            div {
                strong { (escape(&machine)) " " (escape(&name)) } " " (badge(chosen, is_local))
                div.faint {
                    "Key " (escape(&id))
                    @if !confirmed.is_empty() { " · confirmed (UTC) " (confirmed) }
                    @if !revealed.is_empty() { " · revealed " (escape(&revealed)) }
                }
            }
            @if let Some(doubt) = search::doubt(chosen) { (Tone::Warning.message(doubt)) }
            @if may_reveal {
                form.row id="reveal" method="post" action=(Link::key("escrow-reveal", &chosen.key)) data-aloud {
                    (shown::field(chosen.state.as_str()))
                    input type="hidden" name="local" value=(local_field(is_local));
                    label { "Reason, for the audit log" input name="reason" autocomplete="off" required autofocus; }
                    button.primary { "Reveal" }
                }
            } @else {
                (Tone::Neutral.message("Your roles do not allow revealing this key."))
            }
            div id="revealed" hidden data-own {
                pre.aloud id="secret" translate="no" {}
                div.actions {
                    button id="copy" { "Copy" }
                    button id="hide" { "Hide" }
                    span.faint { "The user also types any hyphens. Hidden after 10 minutes, or when you leave this tab." }
                }
            }
        }
        @if !others.is_empty() {
            h2 { "If this key does not work" }
            ul {
                @for (other, why) in others {
                    li { a href=(link(other, is_local)) { (escape(&other.id)) } ": " (why) }
                }
            }
        }
    }
}

fn list(deposits: &[Deposit], request: &Request, is_local: bool) -> Result<Html, CommandError> {
    let (shown, links) = paged(deposits, request, request.link("escrow", &["search"]))?;
    let rows = html! {
        @for deposit in shown {
            @let [machine, name, id, _, at, revealed, confirmed] = columns(deposit);
            tr {
                (cells([machine, name]))
                td { a href=(link(deposit, is_local)) { (escape(&id)) } }
                td { (badge(deposit, is_local)) }
                (cells([confirmed, at, revealed]))
            }
        }
    };
    let headings = [
        "Machine",
        "Name",
        "Id",
        "State",
        "Confirmed (UTC)",
        "Deposited",
        "Revealed",
    ];
    Ok(html! {
        @if !shown.is_empty() { p.faint { "Select the id of the key that you need." } }
        (table(&headings, "No machine and no id matches.", rows))
        (links)
    })
}

/// A single node may not know of a newer key.
fn badge(deposit: &Deposit, is_local: bool) -> Html {
    let tone = match deposit.state {
        DepositState::Active if !is_local => Tone::Good,
        DepositState::Active | DepositState::Replaced => Tone::Neutral,
        _ => Tone::Warning,
    };
    tone.badge(deposit.state.as_str())
}

pub(super) async fn report(console: &Console, request: &Request) -> Outcome {
    Ok(report_page(request, problem_table(console, request).await))
}

fn report_page(request: &Request, answer: Result<Html, CommandError>) -> Reply {
    let form = html! {
        form.row action="escrow-report" {
            (field("Age from which a key is old", "age", &request.text("age"), report::DEFAULT_AGE))
            button { "Show" }
            (download::buttons("escrow-download"))
        }
    };
    Reply::below_form("Escrow report", form, answer)
}

async fn problem_table(console: &Console, request: &Request) -> Result<Html, CommandError> {
    let problems = problems(console, request).await?;
    let (shown, links) = paged(&problems, request, request.link("escrow-report", &["age"]))?;
    let rows = html! {
        @for [problem, machine, rest @ .., detail] in shown.iter().map(report::columns) {
            tr {
                td { (Tone::Warning.badge(&problem)) }
                td.wrap { a href=(Link::to("escrow").with("search", &machine)) { (escape(&machine)) } }
                (cells(rest))
                td.wrap { (prose(&escape(&detail))) }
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
        "Detail",
    ];
    Ok(html! {
        (table(&headings, "No machine needs attention.", rows))
        (links)
    })
}

pub(super) async fn download(console: &Console, request: &Request) -> Outcome {
    let format = download::format(request)?;
    let problems = match problems(console, request).await {
        Ok(problems) => problems,
        Err(error) => return Ok(report_page(request, Err(error))),
    };
    let text = download::start(format).to_owned() + &report::export(&problems, format);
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
