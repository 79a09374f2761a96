//! `app list`, `app status` and `app history`. They show no content, so they need no right to reveal.

use std::{process::ExitCode, time::Duration};

use holdfast_app::{
    App, AppName, Definition, LOADED_ITEM, Loaded, NOTE_ITEM, SAVING_ITEM, UNPROVEN_ITEM,
    other_definition_note, windows_path::shown,
};
use holdfast_client::{
    Entry, FleetEntry, HistoryOptions, ReadError, ReportState, Standing, services::ServiceError,
};
use holdfast_model::{
    rollout::{NOT_RUN, SILENT_MS, STANDBY, UNCHECKED},
    service::Service,
};
use serde::Serialize;
use serde_json::json;

use super::attach;
use crate::{
    convert::{text::escape, time},
    error::CommandError,
    session::Session,
};

/// Show the definition of an app and the state of each node. Exits with 1 if a node needs attention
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

/// An app on one node.
#[derive(Serialize)]
pub(crate) struct Node {
    pub(crate) node: String,
    /// As in `kvctl fleet`.
    pub(crate) state: &'static str,
    pub(crate) runs_service: bool,
    pub(crate) problems: Vec<String>,
    /// The revision that it has rejected.
    #[serde(skip)]
    pub(super) rejected: Option<u64>,
    /// Its name in the fleet.
    #[serde(skip)]
    pub(super) instance: String,
    /// Whether it is about to install newer files.
    #[serde(skip)]
    pub(super) is_behind: bool,
    /// Whether it has installed or rejected the stored files.
    #[serde(skip)]
    is_current: bool,
    /// Whether its service has yet to load the files, to pass a check with them, or to have a save published.
    #[serde(skip)]
    pub(super) is_loading: bool,
    /// `None` for an agent of an earlier release.
    #[serde(skip)]
    pub(super) loaded: Option<Loaded>,
    /// Whether no files are proven there, and only a restart can change that.
    lacks_proof: bool,
    #[serde(skip)]
    is_spare: bool,
    /// Whether its hook or its health check fails.
    #[serde(skip)]
    is_failing: bool,
}

impl Node {
    pub(super) fn is_silent(&self) -> bool {
        self.state == Standing::Stale.as_str()
    }

    /// Whether it is known to have attached the definition that the store has now.
    pub(super) fn has_stored_definition(&self, name: &AppName) -> bool {
        let has_other = self.problems.contains(&other_definition_note(name));
        self.is_current && !self.is_silent() && !has_other
    }

    /// Whether the service is meant to run there now.
    pub(super) fn is_active(&self) -> bool {
        !self.is_silent() && !self.is_spare
    }

    /// Whether it has the stored files, and its service has no problem with them.
    pub(super) fn works(&self) -> bool {
        self.state == Standing::Applied.as_str() && self.serves()
    }

    /// Whether its service has no problem with the stored files, or with those that it uses in their place.
    pub(super) fn serves(&self) -> bool {
        self.is_current && !self.is_loading && !self.is_failing
    }
}

pub(super) async fn list(session: &Session) -> Result<(), CommandError> {
    let (client, mut all) = (session.connect().await?, Vec::new());
    for name in App::names(&client).await? {
        let app = App::new(&client, &name, "");
        let paths = app
            .definition()
            .await
            .map(|it| it.paths)
            .unwrap_or_default();
        all.push((name, paths, nodes(&app).await?));
    }
    if session.is_json() {
        let apps = all
            .iter()
            .map(|(app, paths, nodes)| json!({ "app": app, "paths": paths, "nodes": nodes }));
        return session
            .output
            .json(&json!({ "apps": Vec::from_iter(apps) }));
    }
    let rows = all.iter().map(|(name, paths, nodes)| {
        let names = |is_shown: fn(&&Node) -> bool| {
            Vec::from_iter(nodes.iter().filter(is_shown).map(|it| escape(&it.node))).join(", ")
        };
        [
            name.to_string(),
            Vec::from_iter(paths.iter().map(|it| shown(it))).join(", "),
            names(|_| true),
            names(|it| !it.problems.is_empty()),
        ]
    });
    session
        .output
        .rows(["APP", "PATHS", "NODES", "NEED ATTENTION"], rows.collect())
}

impl Status {
    pub(super) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let app = App::new(&session.connect().await?, &self.name, "");
        let (definition, nodes) = (app.definition().await?, nodes(&app).await?);
        let service = service(&app).await?.map(|it| it.condition());
        let is_well = nodes.iter().all(|it| it.problems.is_empty())
            && service.is_none_or(|it| it == "running");
        if session.is_json() {
            session.output.json(&json!({ "app": self.name, "definition": definition, "service": service, "nodes": nodes }))?;
        } else {
            for (what, value) in properties(&definition)
                .into_iter()
                .chain(service.map(|it| ("service", it.to_owned())))
            {
                session
                    .output
                    .line(format_args!("{what:8} {}", escape(&value)))?;
            }
            let runs = |node: &Node| if node.runs_service { "here" } else { "-" }.to_owned();
            let rows = nodes
                .iter()
                .map(|it| [escape(&it.node), it.state.to_owned(), runs(it)]);
            session
                .output
                .rows(["NODE", "FILES", "FAILOVER"], rows.collect())?;
            for (node, problem) in nodes
                .iter()
                .flat_map(|it| it.problems.iter().map(|problem| (&it.node, problem)))
            {
                session.output.line(format_args!(
                    "problem on {}: {}",
                    escape(node),
                    escape(problem)
                ))?;
            }
            let unproven = Vec::from_iter(
                nodes
                    .iter()
                    .filter(|it| it.lacks_proof)
                    .map(|it| escape(&it.node)),
            );
            if !unproven.is_empty() {
                let advice = match definition.unit.is_some() || definition.exec.is_some() {
                    true => format!(
                        "`kvctl app push {} --restart` starts it with them, which proves them after ten minutes",
                        self.name
                    ),
                    false => "with --check or --unit, the agent could find that out".to_owned(),
                };
                session.output.line(format_args!("notice: no files are proven on {}, because the service has only been signalled; {advice}", unproven.join(", ")))?;
            }
        }
        Ok(if is_well {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

impl History {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = App::new(&session.connect().await?, &self.name, "");
        let versions = revisions(&app, self.limit).await?;
        if versions.is_empty() {
            app.definition().await?;
        }
        if session.is_json() {
            let version = |it: &Entry| json!({ "revision": it.modified.get(), "at": time::rfc3339(it.at), "author": it.author, "note": it.note });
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

/// The writes of the manifest, newest first.
pub(crate) async fn revisions(app: &App, limit: u64) -> Result<Vec<Entry>, CommandError> {
    let options = HistoryOptions {
        limit,
        ..HistoryOptions::default()
    };
    let history = app
        .client()
        .history(app.name().manifest_key(), options)
        .await?;
    Ok(history
        .versions
        .into_iter()
        .filter(|it| !it.deleted)
        .map(|it| it.entry)
        .collect())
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
        "are published by `kvctl app push`"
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
            match definition.listening.is_empty() {
                true => text(&definition.health),
                false => format!("a port of {}", definition.listening.join(" and of ")),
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

pub(crate) async fn nodes(app: &App) -> Result<Vec<Node>, CommandError> {
    let service = service(app).await?;
    let holder = service.as_ref().and_then(|service| service.holder.as_ref());
    let certificates = certificate_reports(app).await.unwrap_or_default();
    let describe = |entry: FleetEntry| {
        let of_node = certificates.iter().find(|it| it.identity == entry.identity);
        let certificate = of_node.filter(|it| it.report.state == ReportState::Rejected);
        let node = entry
            .report
            .node
            .clone()
            .unwrap_or_else(|| entry.instance.clone());
        // With failover, the lease of its agent shows the loss of a node within seconds.
        let has_no_lease = service
            .as_ref()
            .is_some_and(|it| it.nodes.get(&node).is_some_and(Option::is_none));
        let is_silent = has_no_lease || entry.heard > Duration::from_millis(SILENT_MS);
        let standing = if is_silent {
            Standing::Stale
        } else {
            entry.standing()
        };
        let report = entry.report;
        let has = |name: &str| report.items.iter().any(|item| item.name == name);
        let says = |result: &str| report.items.iter().any(|item| item.result == result);
        let is_loading = !is_silent && (says(NOT_RUN) || says(UNCHECKED) || has(SAVING_ITEM));
        let is_spare = says(STANDBY) || holder.is_some_and(|holder| holder.node != node);
        let lacks_proof = !is_silent && has(UNPROVEN_ITEM);
        let loaded = report.items.iter().find(|item| item.name == LOADED_ITEM);
        let loaded = loaded.and_then(|item| Loaded::of(&item.result));
        let is_failing = report.items.iter().any(|item| item.failed);
        let items = report
            .items
            .into_iter()
            .filter(|item| item.failed || item.name == NOTE_ITEM);
        let silence = (standing == Standing::Stale)
            .then(|| "its agent does not report; start the machine or the agent".to_owned());
        let problems = silence
            .into_iter()
            .chain([report.detail])
            .chain(items.map(|item| item.result))
            .chain(certificate.map(|it| format!("its certificate: {}", it.report.detail)));
        Node {
            runs_service: holder.is_some_and(|holder| holder.node == node),
            state: standing.as_str(),
            rejected: (standing == Standing::Rejected).then_some(report.offered),
            is_behind: matches!(standing, Standing::Behind | Standing::Pending),
            is_current: report.revision.max(report.offered) >= entry.newest,
            instance: entry.instance,
            is_loading,
            loaded,
            lacks_proof,
            is_spare,
            is_failing,
            problems: problems.filter(|problem| !problem.is_empty()).collect(),
            node,
        }
    };
    let mut nodes: Vec<_> = reports(app).await?.into_iter().map(describe).collect();
    nodes.sort_by(|one, other| one.node.cmp(&other.node));
    Ok(nodes)
}

/// Those of the app's agents about its files.
pub(super) async fn reports(app: &App) -> Result<Vec<FleetEntry>, CommandError> {
    let mut entries = app
        .client()
        .fleet()
        .list(app.name().prefix())
        .await?
        .entries;
    entries.retain(|entry| entry.report.subject.set_name() == Some(app.name().as_str()));
    Ok(entries)
}

/// Those of its agents about its certificate. `None` if it has none, or the caller cannot see them.
pub(super) async fn certificate_reports(app: &App) -> Option<Vec<FleetEntry>> {
    let name = app.definition().await.ok()?.certificate_name(app.name())?;
    let mut entries = app.client().fleet().list(name.prefix()).await.ok()?.entries;
    let set = format!("certificate:{name}");
    // Several apps can share a certificate.
    let agents = attach::grantee(app.name(), "");
    entries.retain(|it| {
        it.report.subject.set_name() == Some(&set) && it.identity.starts_with(&agents)
    });
    Some(entries)
}

/// `None` if the app has no failover, no agent has joined yet, or the caller may not see it.
pub(super) async fn service(app: &App) -> Result<Option<Service>, CommandError> {
    let name = app
        .name()
        .as_str()
        .parse()
        .expect("the name of an app is that of a service");
    if app
        .definition()
        .await
        .is_ok_and(|definition| !definition.failover)
    {
        return Ok(None);
    }
    match app.client().services().get(&name).await {
        Ok((service, _)) => {
            Ok(Some(service).filter(|it| !it.nodes.is_empty() || it.state.serial > 0))
        }
        Err(ServiceError::Read(ReadError::Denied { .. })) => Ok(None),
        Err(error) => Err(error.into()),
    }
}
