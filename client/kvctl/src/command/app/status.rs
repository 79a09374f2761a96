//! `app list`, `app status` and `app history`. They show no content, so they need no right to reveal.

use std::process::ExitCode;

use holdfast_app::{App, AppName, Definition, Event, Node, windows_path::shown};
use holdfast_client::Entry;
use holdfast_model::{condition::Condition, service::Activity};
use serde_json::json;

use crate::{
    command::condition::{self, Assessments},
    convert::{text::escape, time},
    error::CommandError,
    output::Output,
    session::Session,
};

/// Show whether an app is safe, its definition, its nodes and its latest events. Exits with 1 if it is down or a node needs attention
#[derive(Debug, clap::Args)]
pub(super) struct Status {
    /// Name of the app
    name: AppName,
}

/// Show when and by whom the files of an app were changed
#[derive(Debug, clap::Args)]
pub(super) struct History {
    /// Name of the app
    name: AppName,

    /// Show at most this many revisions
    #[arg(long, value_name = "N", default_value_t = 20)]
    limit: u64,
}

pub(super) async fn list(session: &Session) -> Result<(), CommandError> {
    let (client, mut all) = (session.connect().await?, Vec::new());
    let names = App::names(&client).await?;
    let assessments = Assessments::ask(&client).await;
    for name in names {
        let app = App::new(&client, &name, "");
        let paths = app
            .definition()
            .await
            .map(|it| it.paths)
            .unwrap_or_default();
        let assessment = assessments.of(name.as_str(), true);
        let nodes = app.assessed_nodes(&assessment).await?;
        all.push((name, paths, nodes, assessment));
    }
    if session.is_json() {
        let apps = all.iter().map(|(app, paths, nodes, assessment)| {
            json!({ "app": app, "paths": paths, "nodes": nodes, "condition": condition::json(assessment) })
        });
        return session
            .output
            .json(&json!({ "apps": Vec::from_iter(apps) }));
    }
    let rows = all.iter().map(|(name, paths, nodes, assessment)| {
        let names = |is_shown: fn(&&Node) -> bool| {
            Vec::from_iter(nodes.iter().filter(is_shown).map(|it| escape(&it.node))).join(", ")
        };
        [
            name.to_string(),
            Vec::from_iter(paths.iter().map(|it| shown(it))).join(", "),
            names(|_| true),
            names(|it| !it.problems.is_empty()),
            assessment.condition.to_string(),
            condition::cell(&assessment.active),
        ]
    });
    let headings = [
        "APP",
        "PATHS",
        "NODES",
        "NEED ATTENTION",
        "CONDITION",
        "RUNS ON",
    ];
    session.output.rows(headings, rows.collect())
}

impl Status {
    pub(super) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let (name, output) = (&self.name, &session.output);
        let app = App::new(&session.connect().await?, name, "");
        let definition = app.definition().await?;
        let assessment = Assessments::ask(app.client()).await.of(name.as_str(), true);
        let mut nodes = app.assessed_nodes(&assessment).await?;
        let activity = app.service().await?.map(|it| it.activity());
        let events = app.events(&nodes).await?;
        // The owner of an app need not have the right to read the record of its service.
        for node in nodes
            .iter_mut()
            .filter(|_| definition.failover && activity.is_none())
        {
            node.runs_service = assessment.active.contains(&node.node);
        }
        if session.is_json() {
            output.json(&json!({
                "app": name,
                "definition": definition,
                "service": activity.map(Activity::as_str),
                "nodes": nodes,
                "condition": condition::json(&assessment),
                "events": Vec::from_iter(events.iter().map(event_json)),
            }))?;
        } else {
            condition::show(output, &assessment, &format!("kvctl app status {name}"))?;
            output.line("")?;
            let service = activity.map(|it| ("service", it.to_string()));
            for (what, value) in properties(&definition).into_iter().chain(service) {
                output.line(format_args!("{what:8} {}", escape(&value)))?;
            }
            output.line("")?;
            show_nodes(output, name, &definition, &nodes)?;
            output.line("")?;
            output.rows(
                ["WHEN (UTC)", "BY", "EVENT"],
                events.iter().map(event_columns).collect(),
            )?;
        }
        let is_well = nodes.iter().all(|it| it.problems.is_empty())
            && activity.is_none_or(|it| it == Activity::Running)
            && !matches!(assessment.condition, Condition::Down | Condition::Stopped);
        Ok(if is_well {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

fn show_nodes(
    output: &Output,
    name: &AppName,
    definition: &Definition,
    nodes: &[Node],
) -> Result<(), CommandError> {
    let runs = |node: &Node| if node.runs_service { "here" } else { "-" }.to_owned();
    let rows = nodes
        .iter()
        .map(|it| [escape(&it.node), it.state.to_owned(), runs(it)]);
    output.rows(["NODE", "FILES", "FAILOVER"], rows.collect())?;
    for node in nodes {
        for problem in &node.problems {
            output.line(format_args!(
                "problem on {}: {}",
                escape(&node.node),
                escape(problem)
            ))?;
        }
    }
    let unproven = nodes.iter().filter(|it| it.lacks_proof);
    let unproven = Vec::from_iter(unproven.map(|it| escape(&it.node))).join(", ");
    if unproven.is_empty() {
        return Ok(());
    }
    let advice = if definition.can_restart() {
        format!(
            "`kvctl app push {name} --restart` starts it with them, which proves them after ten minutes"
        )
    } else {
        format!("`kvctl app set {name} --unit UNIT` lets it see the starts")
    };
    output.line(format_args!(
        "notice: no files are proven on {unproven}, because the agent has not seen the service start with them; {advice}"
    ))
}

/// Time, author and description.
pub(crate) fn event_columns(event: &Event) -> [String; 3] {
    [
        time::short(event.at),
        event.author.clone(),
        event.description.clone(),
    ]
}

fn event_json(event: &Event) -> serde_json::Value {
    json!({ "at": event.at, "kind": event.kind.as_str(), "author": event.author, "event": event.description })
}

impl History {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = App::new(&session.connect().await?, &self.name, "");
        let versions = app.revisions(self.limit).await?;
        if versions.is_empty() {
            app.definition().await?;
        }
        if session.is_json() {
            let version = |it: &Entry| json!({ "revision": it.modified.get(), "at": it.at, "author": it.author, "note": it.note });
            return session
                .output
                .json(&json!({ "versions": Vec::from_iter(versions.iter().map(version)) }));
        }
        let row = |it: &Entry| {
            [
                it.modified.to_string(),
                time::short(it.at),
                escape(&it.author),
                escape(&it.note),
            ]
        };
        session.output.rows(
            ["REVISION", "WHEN (UTC)", "AUTHOR", "NOTE"],
            versions.iter().map(row).collect(),
        )
    }
}

/// The parts of a definition that it has, for people.
pub(crate) fn properties(definition: &Definition) -> Vec<(&'static str, String)> {
    let text = |value: &Option<String>| value.clone().unwrap_or_default();
    let runs = if definition.failover {
        "on one node at a time"
    } else if definition.is_for_windows() {
        "where Windows starts it"
    } else {
        "on all its nodes"
    };
    let changes = if definition.capture {
        "are published by the agent"
    } else {
        "are published by a push"
    };
    let all = [
        (
            "paths",
            Vec::from_iter(definition.paths.iter().map(|it| shown(it))).join(", "),
        ),
        ("exclude", definition.exclude.join(", ")),
        ("unit", Vec::from_iter(definition.units()).join(", ")),
        ("exec", text(&definition.exec)),
        ("check", text(&definition.check)),
        (
            "reload",
            if definition.restart {
                "by a restart".to_owned()
            } else {
                text(&definition.reload)
            },
        ),
        (
            "health",
            if definition.listening.is_empty() {
                text(&definition.health)
            } else {
                format!("a port of {}", definition.listening.join(" and of "))
            },
        ),
        (
            "start",
            definition
                .start_timeout
                .iter()
                .map(|it| format!("within {it}"))
                .collect(),
        ),
        ("dns", definition.dns.join(", ")),
        ("certificate", text(&definition.certificate)),
        ("key for", text(&definition.user)),
        ("address", definition.addresses.join(", ")),
        ("runs", runs.to_owned()),
        ("prefer", definition.prefer.join(", ")),
        ("lease", text(&definition.lease)),
        ("grace", text(&definition.grace)),
        ("changes", changes.to_owned()),
    ];
    all.into_iter()
        .filter(|(_, value)| !value.is_empty())
        .collect()
}
