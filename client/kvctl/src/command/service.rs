//! `service`: shows, moves and pauses services that fail over between nodes.

pub(crate) mod show;

use std::time::Duration;

use clap::Subcommand;
use holdfast_client::Client;
use holdfast_model::service::{Event, Service, ServiceName};

use crate::{convert::duration, error::CommandError, session::Session};

/// Show, move and pause services that agents run on one node at a time
#[derive(Debug, clap::Args)]
#[command(arg_required_else_help = true)]
pub(crate) struct ServiceCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// List the services, where they run, and which nodes could take over
    #[command(visible_alias = "ls")]
    List,
    /// Show the candidates of a service and its latest events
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
        /// Reason for the history and the audit log
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        note: String,
        /// Time to wait for the result; 0s does not wait. The move continues in any case
        #[arg(long, value_name = "TIME", value_parser = duration::parse, default_value = "5m")]
        wait: Duration,
    },
    /// Leave a service as it is, for maintenance: nothing restarts or moves it, and no node takes over
    Pause {
        /// Name of the service
        name: ServiceName,
        /// Reason for the history and the audit log
        #[arg(
            long,
            value_name = "TEXT",
            default_value = "",
            hide_default_value = true
        )]
        note: String,
    },
    /// End a pause, and let the nodes on which the service has failed try again
    Resume {
        /// Name of the service
        name: ServiceName,
    },
}

impl ServiceCommand {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let (name, event, wait) = match self.action {
            Action::List => return show::list(session, &client).await,
            Action::Status { name } => return show::status(session, &client, &name).await,
            Action::Move {
                name,
                to,
                note,
                wait,
            } => (name, Event::Move { to, reason: note }, wait),
            Action::Pause { name, note } => (name, Event::Pause(note), Duration::ZERO),
            Action::Resume { name } => (name, Event::Resume, Duration::ZERO),
        };
        let mut service = client.services().change(&name, &event).await?;
        if let Some(moving) = service.state.moving.clone().filter(|_| !wait.is_zero()) {
            session
                .output
                .info(format_args!("moving {name} to {}", moving.to));
            let arrived = tokio::time::timeout(wait, arrival(&client, &name, &moving.to)).await;
            service = arrived.map_err(|_| {
                CommandError::unknown(format!(
                    "the move has not ended within {}, and continues; see `kvctl service status {name}`",
                    duration::show(wait)
                ))
            })??;
        }
        match session.is_json() {
            true => session.output.json(&show::json(&service)),
            false => session.output.line(show::summary(&service)),
        }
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
        if service.condition() != "moving" {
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
