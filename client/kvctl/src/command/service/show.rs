//! Services as text and JSON.

use holdfast_app::App;
use holdfast_client::{Client, Entry};
use holdfast_model::{
    condition::Condition,
    service::{Activity, Service, ServiceName, Stage},
};
use serde::Serialize;
use serde_json::{Value as Json, json};

use crate::{
    command::condition::{self, Assessments},
    convert::{time, view::join},
    error::CommandError,
    session::Session,
};

pub(super) async fn list(session: &Session, client: &Client) -> Result<(), CommandError> {
    let services = client.services().list().await?;
    let assessments = Assessments::ask(client).await;
    let assessment = |service: &Service| assessments.of(service.name.as_str(), false);
    if session.is_json() {
        let to_json = |service| {
            let more = json!({ "condition": condition::json(&assessment(service)) });
            join(ServiceView::new(service), more)
        };
        let services = Vec::from_iter(services.iter().map(to_json));
        return session.output.json(&json!({ "services": services }));
    }
    if services.is_empty() {
        session.output.info(NO_SERVICES);
        return Ok(());
    }
    let headings = [
        "SERVICE",
        "STATE",
        "NODE",
        "SINCE (UTC)",
        "COULD TAKE OVER",
        "CONDITION",
    ];
    let rows = services
        .iter()
        .map(|it| columns(it, assessment(it).condition));
    session.output.rows(headings, rows.collect())
}

pub(super) async fn status(
    session: &Session,
    client: &Client,
    name: &ServiceName,
) -> Result<(), CommandError> {
    let (service, events) = read(client, name).await?;
    let assessment = Assessments::ask(client).await.of(name.as_str(), false);
    let output = &session.output;
    if session.is_json() {
        let event =
            |event: &Entry| json!({ "at": event.at, "author": event.author, "event": event.note });
        let events = Vec::from_iter(events.iter().map(event));
        let more = json!({ "events": events, "condition": condition::json(&assessment) });
        return output.json(&join(ServiceView::new(&service), more));
    }
    output.line(summary(&service))?;
    condition::show(output, &assessment, &format!("kvctl service status {name}"))?;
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
    let mut events = client.services().events(name, MAX_EVENTS).await?;
    if let Ok(name) = name.as_str().parse() {
        let app = App::new(client, &name, "");
        app.name_revisions(&mut events).await?;
    }
    Ok((service, events))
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
    match (service.activity(), &service.holder, &state.moving) {
        (Activity::Moving, _, Some(moving)) => format!("{name} is moving to {}", moving.to),
        (activity, None, _) => format!("{name} is {activity}, on no node"),
        (activity, Some(holder), _) => {
            format!(
                "{name} is {activity} on {} (fencing token {}){problem}",
                holder.node, holder.token
            )
        }
    }
}

fn columns(service: &Service, condition: Condition) -> [String; 6] {
    let or_none = |text: String| {
        if text.is_empty() {
            "-".to_owned()
        } else {
            text
        }
    };
    [
        service.name.to_string(),
        service.activity().to_string(),
        service.active().unwrap_or("-").to_owned(),
        or_none(
            service
                .holder
                .iter()
                .map(|holder| time::short(holder.since))
                .collect(),
        ),
        or_none(service.spares().join(", ")),
        condition.to_string(),
    ]
}

/// What a node can do for a service.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Candidacy {
    Active,
    Ready,
    Failed,
    NotReady,
    Down,
}

impl Candidacy {
    /// Returns the node's candidacy and the reason for it.
    pub(crate) fn of(service: &Service, node: &str) -> (Self, String) {
        let (readiness, failure) = (service.readiness(node), service.state.failed.get(node));
        match (service.obstacle(node), failure) {
            (obstacle, _) if service.active() == Some(node) => {
                let hook = readiness.and_then(|readiness| readiness.hook_failure.as_ref());
                let hook = hook.map(|why| format!("its hook fails: {why}"));
                let problem = hook.or(obstacle.map(str::to_owned));
                (
                    Self::Active,
                    problem.unwrap_or_else(|| service.state.reason.clone()),
                )
            }
            (Some(obstacle), _) if readiness.is_none() => (Self::Down, obstacle.to_owned()),
            (Some(obstacle), _) => (Self::NotReady, obstacle.to_owned()),
            (None, Some(why)) => (
                Self::Failed,
                format!("takes over only if no other node can: {why}"),
            ),
            (None, None) => (Self::Ready, "could take over now".to_owned()),
        }
    }

    pub(crate) fn as_str(self) -> &'static str {
        match self {
            Self::Active => "active",
            Self::Ready => "ready",
            Self::Failed => "failed",
            Self::NotReady => "not ready",
            Self::Down => "down",
        }
    }
}

/// For each candidate: its name, its [`Candidacy`], and why.
fn candidates(service: &Service) -> Vec<[String; 3]> {
    let row = |node: &String| {
        let (candidacy, details) = Candidacy::of(service, node);
        [node.clone(), candidacy.as_str().to_owned(), details]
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
            state: service.activity().as_str(),
            node: service.active(),
            since: holder.map(|holder| holder.since.to_string()),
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

const NO_SERVICES: &str = "No agent has a [[service]] in its settings, or you may read none.";
const MAX_EVENTS: u64 = 10;
