//! The return of an app to earlier files: the review of what changes, and the rollback of exactly that.

use holdfast_app::{App, AppError, Progress as Step, Publication};
use holdfast_client::Revision;
use maud::{Html, html};
use parking_lot::Mutex;

use super::{
    files,
    history::{self, PAGE_REVISIONS},
    link,
};
use crate::{
    command::app::{diff::headline, revert},
    console::{
        pages::{Outcome, Reply},
        progress::Progress,
        request::Request,
        shown,
        state::Console,
        view::{Tone, keys, table},
    },
    error::CommandError,
};

pub(in crate::console) async fn review(console: &Console, request: &Request) -> Outcome {
    let to = target(request)?;
    if !console.may_list_files() {
        let page = request.link("apps-rollback", &["name", "to"]);
        return Ok(Reply::redirect(&files::confirmation(&page)));
    }
    let reason = format!("the names of the files, for the review of a rollback to revision {to}");
    let app = connect(console, request, &reason)?;
    let (name, stored) = (app.name(), app.files_without_manifest().await?);
    let (changes, warnings) = dry_run(&app, to, stored.written).await?;
    let changed = html! { @for change in &changes { tr { td.wrap { code { (change) } } } } };
    let content = html! {
        p { "The service is reloaded or restarted with the files of revision " (to) ", on one node first." }
        @for warning in warnings { (Tone::Warning.message(warning)) }
        (table(&["Files"], "The app has these files already.", changed))
        @if !changes.is_empty() && stored.written != 0 { (files::difference_form(&app, stored.written, to)) }
        (undone(&app, to).await?)
        @if stored.is_rolling_out {
            (Tone::Warning.message("Another change is being tried. Reload this page when its trial has ended."))
        }
        form.actions method="post" action=(link("apps-rollback", name).with("to", to.to_string())) data-keep {
            (shown::field(stored.written))
            @if !changes.is_empty() && !stored.is_rolling_out { button.danger { "Roll back" } }
            a.button href=(link("apps-show", name)) { "Cancel" }
        }
    };
    Ok(Reply::page(format!("Roll back {name}"), content))
}

/// Leads to the app's page at once, which follows the trial. What the service has written stays on its node.
pub(in crate::console) async fn start(console: &Console, request: &Request) -> Outcome {
    let to = target(request)?;
    let reason = format!("rollback to revision {to} in the console");
    let app = connect(console, request, &reason)?;
    let written = app.files_without_manifest().await?.written;
    let change = format!("someone has changed the files of {}", app.name());
    shown::check(request, written, change)?;
    let progress = Progress::default();
    let reply = Reply::Running(link("apps-show", app.name()), progress.clone());
    tokio::spawn(async move { progress.end(roll_back(&app, to, written, &progress).await) });
    Ok(reply)
}

async fn roll_back(
    app: &App,
    to: Revision,
    replaces: u64,
    progress: &Progress,
) -> Result<(), CommandError> {
    let tell = |step: Step<'_>| match step {
        Step::Change(path, before, after) => progress.step(headline(path, before, after)),
        Step::Info(text) => progress.step(text),
        Step::Warning(text) => progress.warn(text),
    };
    let publication = Publication {
        replaces: Some(replaces),
        ..Publication::default()
    };
    match publication.roll_back(app, Some(to), &tell).await {
        Ok(_) => Ok(()),
        Err(AppError::Reverted(revert)) => {
            let (definition, origin) = (app.definition().await?, revert::Origin::History);
            let message = revert::explain(app, &definition, &revert, &[], origin);
            Err(CommandError::failed(message))
        }
        Err(error) => Err(error.into()),
    }
}

/// The changes and the warnings of a rollback.
async fn dry_run(
    app: &App,
    to: Revision,
    replaces: u64,
) -> Result<(Vec<String>, Vec<String>), CommandError> {
    let (changes, warnings) = (Mutex::new(Vec::new()), Mutex::new(Vec::new()));
    let tell = |step: Step<'_>| match step {
        Step::Change(path, before, after) => changes.lock().push(headline(path, before, after)),
        Step::Info(_) => {}
        Step::Warning(text) => warnings.lock().push(text),
    };
    Publication::review_rollback(app, replaces, to, &tell).await?;
    Ok((changes.into_inner(), warnings.into_inner()))
}

/// The revisions after `to`.
async fn undone(app: &App, to: Revision) -> Result<Html, CommandError> {
    let mut revisions = history::revisions(app, None).await?;
    revisions.retain(|entry| entry.modified > to);
    let rows = html! {
        @for entry in revisions.iter().take(PAGE_REVISIONS) { tr { td { (entry.modified) } (keys::authorship(entry)) } }
    };
    Ok(html! {
        section id="undone" {
            h2 { "Revisions that this undoes" }
            (table(&["Revision", "When (UTC)", "Author", "Note"], "None.", rows))
            @if revisions.len() > PAGE_REVISIONS { p.faint { "It also undoes the older ones, back to revision " (to) "." } }
        }
    })
}

fn connect(console: &Console, request: &Request, reason: &str) -> Result<App, CommandError> {
    let app = App::new(&console.client, &request.required("name")?, reason);
    Ok(app.without_command_line())
}

fn target(request: &Request) -> Result<Revision, CommandError> {
    let to = request.revision("to")?;
    to.ok_or_else(|| CommandError::usage("select a revision"))
}
