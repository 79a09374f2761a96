//! `service`: shows, moves, pauses and stops services that fail over between nodes.

pub(crate) mod show;

use std::time::Duration;

use clap::Subcommand;
use holdfast_client::Client;
use holdfast_model::service::{Activity, Event, Service, ServiceName, Stage};
use serde_json::json;

use crate::{
    convert::{arguments::ArgExt as _, duration},
    error::CommandError,
    session::Session,
};

/// Show, move, pause and stop services that agents run on one node at a time
#[derive(Debug, Subcommand)]
pub(crate) enum ServiceCommand {
    /// List the services, where they run, and which nodes could take over
    #[command(visible_alias = "ls")]
    List,
    /// Show whether a service is safe, its nodes and its latest events
    #[command(visible_alias = "show")]
    Status {
        /// Name of the service
        name: ServiceName,
    },
    /// Stop a service and start it on another node. It returns if it does not become healthy there
    Move {
        /// Name of the service
        name: ServiceName,
        /// The target [default: the node that would take over]
        #[arg(long, value_name = "NODE")]
        to: Option<String>,
        #[command(flatten)]
        note: Note,
        /// Time to wait for the result; 0s does not wait. The move continues in any case
        #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "5m")]
        wait: Duration,
        /// Also start with the unpublished edits of the target, and end a pause or maintenance. This declares a node in maintenance
        /// switched off; if it is not, the service may run twice
        #[arg(long)]
        force: bool,
    },
    /// Leave a service as it is: no failure restarts or moves it, and no node takes over
    Pause {
        /// Name of the service
        name: ServiceName,
        /// Keep it running, with its addresses, even while all nodes and agents are stopped
        #[arg(long)]
        maintenance: bool,
        #[command(flatten)]
        note: Note,
        #[command(flatten)]
        wait: Wait,
    },
    /// End a pause, maintenance or stop, and let the nodes on which the service has failed try again
    Resume {
        /// Name of the service
        name: ServiceName,
        /// Declare the node in maintenance switched off; if it is not, the service may run twice
        #[arg(long)]
        force: bool,
        #[command(flatten)]
        wait: Wait,
    },
    /// Stop a service. No node runs it until you start it
    Stop {
        /// Name of the service
        name: ServiceName,
        #[command(flatten)]
        note: Note,
        #[command(flatten)]
        wait: Wait,
    },
    /// Start a service that runs on no node
    Start {
        /// Name of the service
        name: ServiceName,
        #[command(flatten)]
        wait: Wait,
    },
}

#[derive(Debug, clap::Args)]
pub(crate) struct Note {
    /// Reason for the history and the audit log
    #[arg(long = "note", optional_text())]
    text: String,
}

#[derive(Debug, clap::Args)]
pub(crate) struct Wait {
    /// Time to wait for the agent; 0s does not wait. The request stays in any case
    #[arg(long = "wait", value_name = "TIME", value_parser = duration::parse, default_value = "90s")]
    time: Duration,
}

impl ServiceCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let (name, event, wait, force) = match self {
            Self::List => return show::list(session, &client).await,
            Self::Status { name } => return show::status(session, &client, &name).await,
            Self::Move {
                name,
                to,
                note,
                wait,
                force,
            } => (
                name,
                Event::Move {
                    to,
                    reason: note.text,
                },
                wait,
                force,
            ),
            Self::Pause {
                name,
                maintenance: true,
                note,
                wait,
            } => (name, Event::Maintain(note.text), wait.time, false),
            Self::Pause { name, note, .. } => {
                (name, Event::Pause(note.text), Duration::ZERO, false)
            }
            Self::Resume { name, force, wait } => (name, Event::Resume, wait.time, force),
            Self::Stop { name, note, wait } => (name, Event::Stop(note.text), wait.time, false),
            Self::Start { name, wait } => (name, Event::Start, wait.time, false),
        };
        let request = if force {
            Event::Forced(Box::new(event.clone()))
        } else {
            event.clone()
        };
        let declared_off = if force {
            client.services().get(&name).await?.0.state.maintenance
        } else {
            None
        };
        let mut service = client.services().change(&name, &request).await?;
        if !wait.is_zero() {
            let what = if matches!(event, Event::Move { .. }) {
                "move"
            } else {
                "request"
            };
            let ended =
                tokio::time::timeout(wait, completion(session, &client, service, &event)).await;
            service = ended.map_err(|_| {
                CommandError::unknown(format!(
                    "the {what} has not ended within {}, and continues; see `kvctl service status {name}`",
                    duration::show(wait)
                ))
            })??;
        }
        let holder = service.holder.as_ref();
        match declared_off.filter(|off| holder.is_some_and(|holder| holder.token == off.token)) {
            _ if session.is_json() => session
                .output
                .json(&json!(show::ServiceView::new(&service))),
            Some(off) => session.output.line(format_args!(
                "{} is declared switched off; another node starts {name} when its lease has ended",
                off.node
            )),
            None => session.output.line(show::summary(&service)),
        }
    }
}

/// Waits until the agents have done what an event asks for. `service` is the state after the event.
async fn completion(
    session: &Session,
    client: &Client,
    mut service: Service,
    event: &Event,
) -> Result<Service, CommandError> {
    let name = service.name.clone();
    if let (Event::Move { .. }, Some(moving)) = (event, &service.state.moving) {
        session
            .output
            .info(format_args!("moving {name} to {}", moving.to));
        return arrival(client, &name, &moving.to).await;
    }
    if let (Some(maintenance), None) = (&service.state.maintenance, outcome(&service, event)) {
        session.output.info(format_args!(
            "waiting for the agent of {}; if that node is switched off, run `kvctl service resume {name} --force`",
            maintenance.node
        ));
    }
    loop {
        match outcome(&service, event) {
            Some(true) => return Ok(service),
            Some(false) => {
                let summary = show::summary(&service);
                return Err(CommandError::failed(format!(
                    "{summary}; `kvctl service status {name}` says why"
                )));
            }
            None => tokio::time::sleep(POLL_INTERVAL).await,
        }
        // A failover of the cluster only delays the answer.
        if let Ok((newer, _)) = client.services().get(&name).await {
            service = newer;
        }
    }
}

/// Whether an event has had its effect; `None` while an agent has yet to act.
fn outcome(service: &Service, event: &Event) -> Option<bool> {
    let (stage, activity) = (service.stage(), service.activity());
    match event {
        Event::Maintain(_) => {
            (stage != Some(Stage::Beginning)).then_some(stage == Some(Stage::Disarmed))
        }
        Event::Resume => (stage != Some(Stage::Ending)).then_some(stage.is_none()),
        Event::Stop(_) => (activity != Activity::Stopping).then_some(activity == Activity::Stopped),
        Event::Start => match activity {
            _ if stage == Some(Stage::Ending) => None,
            Activity::Starting | Activity::Moving => None,
            Activity::Down if !service.successors().is_empty() => None,
            Activity::Failing if !service.state.failed.contains_key(service.active()?) => None,
            _ => Some(service.is_running()),
        },
        _ => Some(true),
    }
}

/// Waits for the end of a move, also of one that returns.
async fn arrival(client: &Client, name: &ServiceName, to: &str) -> Result<Service, CommandError> {
    let mut has_arrived = false;
    loop {
        tokio::time::sleep(POLL_INTERVAL).await;
        // The move does not depend on this process, so a failover of the cluster only delays the answer.
        let Ok((service, _)) = client.services().get(name).await else {
            continue;
        };
        let is_there = service.active() == Some(to);
        // Another operator may already have asked for the next move.
        let moves_on = service
            .state
            .moving
            .as_ref()
            .is_some_and(|next| next.is_planned && next.to != to);
        has_arrived |= is_there && service.is_running();
        if has_arrived && (service.state.moving.is_none() || moves_on) {
            return Ok(service);
        }
        if service.activity() != Activity::Moving {
            let why = service
                .state
                .failed
                .get(to)
                .map(String::as_str)
                .or(service.obstacle(to));
            let why = why
                .or(service.state.problem.as_deref())
                .unwrap_or(&service.state.reason);
            return Err(CommandError::failed(format!(
                "the move to {to} has failed: {why}; {}",
                show::summary(&service)
            )));
        }
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(50);
