//! The page of one app, or of a service with failover that is no app.

use std::collections::BTreeSet;

use holdfast_app::{App, AppName, Definition, Node};
use holdfast_client::{Capability, FleetEntry};
use holdfast_model::{
    condition::Assessment,
    report::ItemKind,
    service::{Service, ServiceName},
};
use maud::{Html, html};

use super::{assessments, failover, files, history::History, link, summary};
use crate::{
    command::{
        app::status,
        service::show::{self, Candidacy},
    },
    console::{
        pages::{Outcome, Reply},
        request::Request,
        state::Console,
        view::{Tone, cells, prose, table},
    },
    convert::text::escape,
    error::CommandError,
};

pub(in crate::console) async fn show(console: &Console, request: &Request) -> Outcome {
    let name: ServiceName = request.required("name")?;
    let assessment = assessments(console).of(name.as_str(), true);
    let has_quorum = {
        let monitor = console.monitor.lock();
        monitor.why_outdated().is_none() && monitor.health.status.has_quorum()
    };
    let (noun, details) = if !has_quorum {
        let why = "Its nodes, files and history appear when the cluster answers with a quorum.";
        ("App", Tone::Neutral.message(why))
    } else if let Some(app) = readable_app(console, &name).await? {
        ("App", of_app(console, request, &app, &assessment).await?)
    } else {
        ("Service", of_service(console, &name).await?)
    };
    let content = html! {
        div id="service" { (summary(&assessment)) }
        (details)
    };
    Ok(Reply::page(format!("{noun} {name}"), content))
}

async fn of_app(
    console: &Console,
    request: &Request,
    app: &App,
    assessment: &Assessment,
) -> Result<Html, CommandError> {
    let definition = app.definition().await?;
    let nodes = app.assessed_nodes(assessment).await?;
    let service = app.service().await?;
    let events = app.events(&nodes).await?;
    let history = History::read(app, request).await?;
    let properties = html! {
        @for (what, value) in status::properties(&definition) { tr { (cells([what.to_owned(), value])) } }
    };
    Ok(html! {
        @if let Some(service) = &service { (failover::form(console, service).await?) }
        div id="state" {
            (node_table(&nodes, service.as_ref()))
            (event_table(events.iter().map(status::event_columns)))
            (certificate(console, app, &definition).await)
        }
        section id="files" { h2 { "Files" } (files::show(console, request, app, &history).await?) }
        section id="history" { h2 { "History" } (history.show(console, app).await?) }
        h2 { "Definition" }
        (table(&["Setting", "Value"], "", properties))
    })
}

async fn of_service(console: &Console, name: &ServiceName) -> Result<Html, CommandError> {
    let (service, events) = show::read(&console.client, name).await?;
    Ok(html! {
        (failover::form(console, &service).await?)
        div id="state" {
            (node_table(&[], Some(&service)))
            (event_table(events.iter().map(show::event_columns)))
        }
    })
}

/// `None` if there is no such app, or the operator may see only its service.
async fn readable_app(console: &Console, name: &ServiceName) -> Result<Option<App>, CommandError> {
    let Ok(name) = name.as_str().parse::<AppName>() else {
        return Ok(None);
    };
    let key = name.definition_key();
    let exists =
        console.may(Capability::Read, &key).await? && console.client.get(key).await?.is_some();
    Ok(exists.then(|| App::new(&console.client, &name, files::LISTING)))
}

fn node_table(nodes: &[Node], service: Option<&Service>) -> Html {
    let candidates = service.iter().flat_map(|it| it.nodes.keys());
    let names = BTreeSet::from_iter(nodes.iter().map(|it| &it.node).chain(candidates));
    let rows = html! {
        @for name in names {
            @let node = nodes.iter().find(|it| it.node == *name);
            @let candidacy = service.map(|service| (service, Candidacy::of(service, name)));
            tr {
                td { (escape(name)) }
                td {
                    @if let Some((service, (candidacy, _))) = &candidacy { (candidacy_badge(service, *candidacy)) " " }
                    @if let Some(node) = node { (files_badge(node)) }
                }
                td.wrap {
                    @if let Some(node) = node.filter(|it| !it.problems.is_empty()) {
                        @for problem in &node.problems { div { (prose(&escape(problem))) } }
                    } @else if let Some((_, (_, details))) = &candidacy {
                        // It may quote the note of a move.
                        (escape(details))
                    }
                }
            }
        }
    };
    html! {
        h2 { "Nodes" }
        (table(&["Node", "State", "Details"], "No node has attached it.", rows))
    }
}

fn candidacy_badge(service: &Service, candidacy: Candidacy) -> Html {
    let tone = match candidacy {
        Candidacy::Active if service.is_running() => Tone::Good,
        Candidacy::Ready => Tone::Neutral,
        Candidacy::Down => Tone::Bad,
        Candidacy::Active | Candidacy::Failed | Candidacy::NotReady => Tone::Warning,
    };
    tone.badge(candidacy.as_str())
}

/// Only the condition says that a service works.
fn files_badge(node: &Node) -> Html {
    let tone = if node.problems.is_empty() {
        Tone::Neutral
    } else {
        Tone::Warning
    };
    tone.badge(&format!("files: {}", node.state))
}

fn event_table(events: impl Iterator<Item = [String; 3]>) -> Html {
    let rows = html! { @for [at, author, event] in events { tr { (cells([at, event, author])) } } };
    html! {
        h2 { "Events" }
        (table(&["When (UTC)", "Event", "By"], "None yet.", rows))
    }
}

/// The certificate that each node has installed.
async fn certificate(console: &Console, app: &App, definition: &Definition) -> Html {
    let Some(name) = definition.certificate_name(app.name()) else {
        return Html::default();
    };
    let installed = |entry: &FleetEntry| {
        let item = ItemKind::Certificate.find(&entry.report.items);
        let node = entry.report.node.clone().unwrap_or_default();
        [
            node,
            item.map_or_else(|| "none".to_owned(), |it| it.result.clone()),
        ]
    };
    let reports = app.certificate_reports().await;
    let is_offered = console.operator.lock().readable.cover(&name.prefix());
    html! {
        h2 { "Certificate " @if is_offered { a href=(link("certificates-show", &name)) { (name) } } @else { (name) } }
        @match reports {
            Some(reports) => {
                @let rows = html! { @for entry in &reports { tr { (cells(installed(entry))) } } };
                (table(&["Node", "Installed"], "No node has installed it.", rows))
            }
            None => (Tone::Neutral.message("Your roles do not allow seeing this certificate.")),
        }
    }
}
