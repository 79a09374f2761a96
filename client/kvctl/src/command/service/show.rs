//! Services as text and JSON.

use holdfast_client::{Client, Entry};
use holdfast_model::service::{Service, ServiceName, Stage};
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::{
    convert::{time, view::join},
    error::CommandError,
    session::Session,
};

pub(super) async fn list(session: &Session, client: &Client) -> Result<(), CommandError> {
    let services = client.services().list().await?;
    if session.is_json() {
        let services = Vec::from_iter(services.iter().map(ServiceView::new));
        return session.output.json(&json!({ "services": services }));
    }
    if services.is_empty() {
        session.output.info(NO_SERVICES);
        return Ok(());
    }
    let headings = ["SERVICE", "STATE", "NODE", "SINCE (UTC)", "COULD TAKE OVER"];
    session
        .output
        .rows(headings, services.iter().map(columns).collect())
}

pub(super) async fn status(
    session: &Session,
    client: &Client,
    name: &ServiceName,
) -> Result<(), CommandError> {
    let (service, events) = read(client, name).await?;
    let output = &session.output;
    if session.is_json() {
        let event = |event: &Entry| json!({ "at": time::rfc3339(event.at), "author": event.author, "event": event.note });
        let events = json!({ "events": Vec::from_iter(events.iter().map(event)) });
        return output.json(&join(ServiceView::new(&service), events));
    }
    output.line(summary(&service))?;
    output.line("")?;
    output.rows(["NODE", "STATE", "DETAILS"], candidates(&service))?;
    if !events.is_empty() {
        output.line("")?;
        output.rows(
            ["WHEN (UTC)", "BY", "EVENT"],
            events.iter().map(event_columns).collect(),
        )?;
    }
    Ok(())
}

/// A service that exists, with its latest events.
pub(crate) async fn read(
    client: &Client,
    name: &ServiceName,
) -> Result<(Service, Vec<Entry>), CommandError> {
    let (service, _) = client.services().get(name).await?;
    service
        .require_existence()
        .map_err(|why| CommandError::failed(why.0))?;
    Ok((service, client.services().events(name, MAX_EVENTS).await?))
}

/// One sentence.
pub(crate) fn summary(service: &Service) -> String {
    let (name, state) = (&service.name, &service.state);
    let problem = state
        .problem
        .as_ref()
        .map(|why| format!(": {why}"))
        .unwrap_or_default();
    if let Some(maintenance) = &state.maintenance {
        let pending = match maintenance.stage {
            _ if state.is_stopped => ", whose agent has yet to stop it",
            Stage::Beginning => ", whose agent has yet to confirm that",
            Stage::Disarmed => "",
            Stage::Ending => ", whose agent has yet to end that",
        };
        return format!(
            "{name} is in maintenance on {}{pending}{problem}",
            maintenance.node
        );
    }
    match (service.condition(), &service.holder, &state.moving) {
        ("moving", _, Some(moving)) => format!("{name} is moving to {}", moving.to),
        (condition, None, _) => format!("{name} is {condition}, on no node"),
        (condition, Some(holder), _) => {
            format!(
                "{name} is {condition} on {} (fencing token {}){problem}",
                holder.node, holder.token
            )
        }
    }
}

/// Name, condition, node, since when, and successors.
pub(crate) fn columns(service: &Service) -> [String; 5] {
    let or_none = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            text
        }
    };
    [
        service.name.to_string(),
        service.condition().to_owned(),
        service.active().unwrap_or("-").to_owned(),
        or_none(
            service
                .holder
                .iter()
                .map(|holder| time::short(holder.since))
                .collect(),
        ),
        or_none(service.successors().join(", ")),
    ]
}

/// For each candidate: its name, `active`, `ready`, `failed`, `not ready` or `down`, and why.
pub(crate) fn candidates(service: &Service) -> Vec<[String; 3]> {
    let row = |node: &String| {
        let (readiness, failure) = (service.readiness(node), service.state.failed.get(node));
        let (state, details) = match (service.obstacle(node), failure) {
            (obstacle, _) if service.active() == Some(node) => {
                let hook = readiness.and_then(|readiness| readiness.hook_failure.as_ref());
                let hook = hook.map(|why| format!("its hook fails: {why}"));
                (
                    "active",
                    hook.or(obstacle.map(str::to_owned))
                        .unwrap_or_else(|| service.state.reason.clone()),
                )
            }
            (Some(obstacle), _) if readiness.is_none() => ("down", obstacle.to_owned()),
            (Some(obstacle), _) => ("not ready", obstacle.to_owned()),
            (None, Some(why)) => (
                "failed",
                format!("takes over only if no other node can: {why}"),
            ),
            (None, None) => ("ready", "could take over now".to_owned()),
        };
        [node.clone(), state.to_owned(), details]
    };
    service.nodes.keys().map(row).collect()
}

/// Time, author and description.
pub(crate) fn event_columns(event: &Entry) -> [String; 3] {
    [
        time::short(event.at),
        event.author.clone(),
        event.note.clone(),
    ]
}

#[derive(Serialize)]
pub(super) struct ServiceView<'a> {
    name: &'a ServiceName,
    state: &'a str,
    node: Option<&'a str>,
    since: Option<String>,
    token: Option<u64>,
    reason: &'a str,
    problem: Option<&'a str>,
    moving_to: Option<&'a str>,
    maintenance: Option<Stage>,
    candidates: Vec<Json>,
}

impl<'a> ServiceView<'a> {
    pub(super) fn new(service: &'a Service) -> Self {
        let (holder, successors) = (service.holder.as_ref(), service.successors());
        let candidate = |[node, state, details]: [String; 3]| {
            let could_take_over = successors.contains(&node.as_str());
            json!({ "node": node, "state": state, "could_take_over": could_take_over, "details": details })
        };
        Self {
            name: &service.name,
            state: service.condition(),
            node: service.active(),
            since: holder.map(|holder| time::rfc3339(holder.since)),
            token: holder.map(|holder| holder.token),
            reason: &service.state.reason,
            problem: service.state.problem.as_deref(),
            moving_to: service
                .state
                .moving
                .as_ref()
                .map(|moving| moving.to.as_str()),
            maintenance: service.stage(),
            candidates: candidates(service).into_iter().map(candidate).collect(),
        }
    }
}

pub(crate) const NO_SERVICES: &str =
    "No agent has a [[service]] in its settings, or you may read none.";
const MAX_EVENTS: u64 = 10;
