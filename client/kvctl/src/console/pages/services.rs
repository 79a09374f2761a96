//! Services that fail over: where they run, why, and the buttons of `kvctl service`.

use holdfast_client::Capability;
use holdfast_model::service::{Event, ServiceName};
use maud::{Markup, html};

use super::{Outcome, Reply};
use crate::{
    command::service::show,
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, field, table},
    },
    convert::text::escape,
    error::CommandError,
};

pub(super) async fn list(console: &Console) -> Outcome {
    let services = console.client.services().list().await?;
    let rows = html! {
        @for service in &services {
            @let [name, condition, rest @ ..] = show::columns(service);
            tr { td { a href=(link(&service.name)) { (name) } } td { (badge(&condition)) } (cells(rest)) }
        }
    };
    let headings = ["Service", "State", "Node", "Since (UTC)", "Could take over"];
    let content =
        html! { div id="services" data-live { (table(&headings, show::NO_SERVICES, rows)) } };
    Ok(Reply::page("Services", content))
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let name: ServiceName = request.required("name")?;
    let (service, events) = show::read(&console.client, &name).await?;
    let candidates = html! {
        @for [node, state, details] in show::candidates(&service) {
            tr { (cells([node])) td { (badge(&state)) } (cells([details])) }
        }
    };
    let events = html! { @for event in &events { tr { (cells(show::event_columns(event))) } } };
    let action = |action: &str| link(&name).with("action", action);
    let content = html! {
        div id="service" data-live {
            p { (badge(service.condition())) " " (escape(&show::summary(&service))) }
            (table(&["Node", "State", "Details"], "No candidates.", candidates))
            h2 { "Events" }
            (table(&["When (UTC)", "By", "Event"], "None yet.", events))
        }
        @if console.may(Capability::Write, &name.state_key()).await? {
            form.row method="post" action=(action("move")) {
                (field("Note for the history", "note", "", ""))
                label {
                    "Target"
                    select name="to" {
                        option value="" { "The next one" }
                        @for node in service.nodes.keys() { option { (node) } }
                    }
                }
                button { "Move" }
                button formaction=(action("pause")) { "Pause" }
                button formaction=(action("resume")) { "Resume" }
            }
        }
    };
    Ok(Reply::page(format!("Service {name}"), content))
}

pub(super) async fn control(console: &Console, request: &Request) -> Outcome {
    let (name, note) = (request.required("name")?, request.text("note"));
    let event = match request.text("action").as_str() {
        "move" => Event::Move {
            to: request.optional("to")?,
            reason: note,
        },
        "pause" => Event::Pause(note),
        "resume" => Event::Resume,
        _ => return Err(CommandError::usage("select move, pause or resume")),
    };
    let service = console.client.services().change(&name, &event).await?;
    Ok(Reply::Done(
        link(&name),
        Tone::Good.message(show::summary(&service)),
    ))
}

fn link(name: &ServiceName) -> Link {
    Link::to("services-show").with("name", name.as_str())
}

fn badge(state: &str) -> Markup {
    let tone = match state {
        "running" | "active" | "ready" => Tone::Good,
        "down" | "failing" => Tone::Bad,
        _ => Tone::Warning,
    };
    tone.badge(state)
}

pub(super) fn cells<const N: usize>(texts: [String; N]) -> Markup {
    html! { @for text in texts { td.wrap { (escape(&text)) } } }
}
