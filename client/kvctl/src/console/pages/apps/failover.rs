//! The buttons of `kvctl service`. Those that interrupt the service ask first.

use holdfast_client::{Capability, internal::services::ServiceError};
use holdfast_model::service::{Event, Service, ServiceName};
use maud::{Html, html};

use super::link;
use crate::{
    console::{
        pages::{Outcome, Reply},
        request::Request,
        shown,
        state::Console,
        view::{Tone, field},
    },
    error::CommandError,
};

/// Enter in a field presses the first button, so that one has a question too.
pub(super) async fn form(console: &Console, service: &Service) -> Result<Html, CommandError> {
    let (name, state) = (&service.name, &service.state);
    if !console.may(Capability::Write, &name.state_key()).await? {
        return Ok(Html::default());
    }
    let action = |action: &str| link("services-show", name).with("action", action);
    let moving = format!("Move {name} to another node? It does not answer during the move.");
    let stopping = format!("Stop {name}? No node runs it until you start it.");
    Ok(html! {
        form.row method="post" action=(action("move")) data-keep {
            (shown::field(situation(service)))
            (field("Note for the history", "note", "", ""))
            label {
                "Target"
                select name="to" {
                    option value="" { "The next one" }
                    @for node in service.nodes.keys() { option { (node) } }
                }
            }
            span.actions id="buttons" {
                @if state.is_stopped {
                    button formaction=(action("start")) data-confirm={ "Start " (name) "?" } { "Start" }
                } @else {
                    button data-confirm=(moving) { "Move" }
                    @if !state.is_paused { button formaction=(action("pause")) { "Pause" } }
                    @if state.is_paused || !state.failed.is_empty() { button formaction=(action("resume")) { "Resume" } }
                    button.danger formaction=(action("stop")) data-confirm=(stopping) { "Stop" }
                }
            }
        }
    })
}

pub(in crate::console) async fn control(console: &Console, request: &Request) -> Outcome {
    let name: ServiceName = request.required("name")?;
    let note = request.text("note");
    let event = match request.text("action").as_str() {
        "move" => Event::Move {
            to: request.optional("to")?,
            reason: note,
        },
        "pause" => Event::Pause(note),
        "resume" => Event::Resume,
        "stop" => Event::Stop(note),
        "start" => Event::Start,
        _ => {
            return Err(CommandError::usage(
                "select move, pause, resume, stop or start",
            ));
        }
    };
    change(console, request, &name, &event).await?;
    console.refresh_health().await;
    // The agents have yet to act, so this is no success.
    let result = Tone::Neutral.message(format!(
        "You have asked to {} {name}.",
        request.text("action")
    ));
    Ok(Reply::Done(link("apps-show", &name), result))
}

/// Agents write the state too, so a conflict alone is no reason to refuse.
async fn change(
    console: &Console,
    request: &Request,
    name: &ServiceName,
    event: &Event,
) -> Result<(), CommandError> {
    let client = &console.client;
    loop {
        let (service, _) = client.services().get(name).await?;
        let change = format!("{name} has been moved, paused, resumed, stopped or started");
        shown::check(request, situation(&service), change)?;
        let Some(change) = service.change(event).map_err(ServiceError::from)? else {
            return Ok(());
        };
        let done = client.transact(change.transaction, change.note).await?;
        if done.succeeded {
            return Ok(());
        }
    }
}

/// What the buttons act on: where the service runs or is about to run, and what people have asked for.
fn situation(service: &Service) -> String {
    let state = &service.state;
    let node = state
        .moving
        .as_ref()
        .map(|it| &it.to)
        .or(state.node.as_ref());
    format!("{node:?} {} {}", state.is_paused, state.is_stopped)
}
