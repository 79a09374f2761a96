//! The [condition](holdfast_model::condition) of apps and services, as text and JSON. Only the servers decide it.

use holdfast_client::Client;
use holdfast_model::condition::{Assessment, Condition};
use serde_json::{Value as Json, json};

use crate::{
    convert::text::escape,
    error::CommandError,
    output::{BAD, FAINT, GOOD, Output, WARNING},
};

/// What a server has said about all services.
pub(crate) struct Assessments(pub(crate) Result<Vec<Assessment>, String>);

impl Assessments {
    pub(crate) async fn ask(client: &Client) -> Self {
        let health = client.cluster().health().await;
        Self(
            health
                .map(|it| it.assessments)
                .map_err(|error| error.to_string()),
        )
    }

    /// The condition is unknown if the server has said nothing about it.
    pub(crate) fn of(&self, name: &str, is_app: bool) -> Assessment {
        let found = self.0.iter().flatten().find(|it| it.name == name);
        found.cloned().unwrap_or_else(|| {
            let why = match &self.0 {
                Ok(_) => "the node that answers has not heard of it yet",
                Err(why) => why,
            };
            Assessment::unknown(
                name,
                is_app,
                format!("the condition of {name} is unknown: {why}"),
            )
        })
    }
}

/// The condition, its reason and the next step. `command` is the one that shows this, and so is no next step.
pub(crate) fn show(
    output: &Output,
    assessment: &Assessment,
    command: &str,
) -> Result<(), CommandError> {
    let style = match assessment.condition {
        Condition::Protected => GOOD,
        Condition::Down => BAD,
        _ => WARNING,
    };
    let (condition, reason) = (assessment.condition, escape(&assessment.reason));
    output.line(format_args!("{style}{condition}{style:#}: {reason}"))?;
    match assessment
        .next_step
        .as_ref()
        .filter(|step| *step != command)
    {
        Some(step) => output.line(format_args!("  {FAINT}next:{FAINT:#} {}", escape(step))),
        None => Ok(()),
    }
}

/// The same fields in every command.
pub(crate) fn json(assessment: &Assessment) -> Json {
    json!({
        "name": assessment.condition.as_str(),
        "reason": assessment.reason,
        "next_step": assessment.next_step,
        "active": assessment.active,
        "spares": assessment.spares,
    })
}

/// Nodes, for a cell of a table.
pub(crate) fn cell(nodes: &[String]) -> String {
    match nodes {
        [] => "-".to_owned(),
        nodes => nodes.join(", "),
    }
}
