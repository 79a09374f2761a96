//! Apps: their nodes, files and history. Contents and differences are revealed like secrets.

use holdfast_app::{App, AppName, Kind};
use holdfast_client::{Capability, Revision};
use maud::{Markup, html};

use super::{Outcome, Reply, secrets, services::cells};
use crate::{
    command::app::{diff, status},
    console::{
        request::{Link, Request},
        state::Console,
        view::{Tone, select, table},
    },
    convert::{
        text::{escape, size},
        time,
    },
    error::CommandError,
};

pub(super) async fn list(console: &Console) -> Outcome {
    let mut apps = Vec::new();
    for name in App::names(&console.client).await? {
        let nodes = status::nodes(&App::new(&console.client, &name, "")).await?;
        apps.push((name, nodes));
    }
    let rows = html! {
        @for (name, nodes) in &apps {
            tr {
                td { a href=(link("apps-show", name)) { (name) } }
                td { @for node in nodes { (tone(node).badge(&escape(&node.node))) " " } }
            }
        }
    };
    let content = table(
        &["App", "Nodes"],
        "No apps. `kvctl app add` creates one.",
        rows,
    );
    Ok(Reply::page("Apps", content))
}

pub(super) async fn show(console: &Console, request: &Request) -> Outcome {
    let name: AppName = request.required("name")?;
    let app = App::new(&console.client, &name, "");
    let definition = app.definition().await?;
    let properties = html! { @for (what, value) in status::properties(&definition) { tr { (cells([what.to_owned(), value])) } } };
    let nodes = html! {
        @for node in status::nodes(&app).await? {
            tr {
                (cells([node.node.clone()]))
                td { (tone(&node).badge(node.state)) @if node.runs_service { " " (Tone::Good.badge("runs the service")) } }
                (cells([node.problems.join("; ")]))
            }
        }
    };
    let revisions = status::revisions(&app, PAGE_VERSIONS).await?;
    let history = html! {
        @for entry in &revisions {
            tr { (cells([entry.modified.to_string(), time::short(entry.at), entry.author.clone(), entry.note.clone()])) }
        }
    };
    let changes = revisions
        .windows(2)
        .map(|pair| format!("{CHANGES} {} to {}", pair[1].modified, pair[0].modified));
    let content = html! {
        (table(&["Node", "State", "Problems"], "No node has attached it.", nodes))
        h2 { "Definition" }
        (table(&["Setting", "Value"], "", properties))
        p.actions {
            @if let Some(certificate) = definition.certificate_name(&name) { a href=(link("certificates-show", &certificate)) { "Certificate" } }
            @if definition.failover { a href=(link("services-show", &name)) { "Failover" } }
        }
        h2 { "Files" }
        (files(console, &app, changes.collect()).await?)
        h2 { "History" }
        (table(&["Revision", "When (UTC)", "Author", "Note"], "No revisions are kept.", history))
    };
    Ok(Reply::page(format!("App {name}"), content))
}

/// Even the names of the files are in a secret.
async fn files(
    console: &Console,
    app: &App,
    mut choices: Vec<String>,
) -> Result<Markup, CommandError> {
    if !console
        .may(Capability::Reveal, &app.name().manifest_key())
        .await?
    {
        return Ok(
            Tone::Neutral.message("Your roles do not allow revealing the files of this app.")
        );
    }
    // A rule may need a reason, which only the form has.
    let manifest = app.files().await.map(|it| it.manifest);
    let rows = html! {
        @for (path, entry) in manifest.iter().flat_map(|it| &it.entries) {
            @let content = match &entry.kind {
                Kind::Folder => "folder".to_owned(),
                Kind::File(_, bytes) => size(*bytes, "B"),
                Kind::Link(target) => format!("link to {target}"),
            };
            tr { (cells([path.clone(), content, format!("{:04o}", entry.mode), format!("{}:{}", entry.user, entry.group)])) }
        }
    };
    choices.extend(
        manifest
            .iter()
            .flat_map(|it| it.files())
            .map(|(path, ..)| path.to_owned()),
    );
    let choice = select(
        "Show",
        "what",
        None,
        &Vec::from_iter(choices.iter().map(String::as_str)),
        "",
    );
    let problem = manifest
        .err()
        .map(|error| error.to_string())
        .unwrap_or_default();
    Ok(html! {
        (secrets::reveal_form(&link("apps-reveal", app.name()), choice))
        (table(&["Path", "Content", "Mode", "Owner"], &problem, rows))
    })
}

pub(super) async fn reveal(console: &Console, request: &Request) -> Outcome {
    let app = App::new(
        &console.client,
        &request.required("name")?,
        &secrets::reason(request)?,
    );
    let what = request.text("what");
    let revision = |text: &str| Revision::new(text.trim().parse().ok()?);
    let range = what
        .strip_prefix(CHANGES)
        .and_then(|range| range.split_once(" to "));
    if let Some((Some(from), to)) = range.map(|(from, to)| (revision(from), revision(to))) {
        let differences = diff::between(&app, from, to, true).await?;
        let text: String = differences
            .iter()
            .map(|it| format!("{}\n{}", it.summary, it.diff))
            .collect();
        return Ok(secrets::plaintext(text.as_bytes()));
    }
    let content = app
        .contents(&app.files().await?, |path, _| path == what)
        .await?
        .pop_first();
    let (_, content) =
        content.ok_or_else(|| CommandError::usage("the app has no such file; reload the page"))?;
    Ok(secrets::plaintext(&content))
}

fn tone(node: &status::Node) -> Tone {
    if node.problems.is_empty() {
        Tone::Good
    } else {
        Tone::Warning
    }
}

fn link(page: &'static str, name: &impl ToString) -> Link {
    Link::to(page).with("name", name.to_string())
}

const CHANGES: &str = "Changes from revision";
const PAGE_VERSIONS: u64 = 20;
