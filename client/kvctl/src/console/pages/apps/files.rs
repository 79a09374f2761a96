//! The files of an app. Contents and differences are revealed like secrets.

use std::sync::Arc;

use holdfast_app::{App, AppError, Kind};
use holdfast_client::{Capability, ReadError, Revision};
use maud::{Html, html};
use zeroize::Zeroizing;

use super::{history::History, link};
use crate::{
    command::app::diff,
    console::{
        pages::{Outcome, Reply, secrets},
        request::{Link, Request},
        state::{Console, ListedFiles},
        view::{Tone, cells, table},
    },
    convert::text::{escape_file, size},
    error::CommandError,
};

/// Even the names of the files are in a secret.
pub(super) async fn show(
    console: &Console,
    request: &Request,
    app: &App,
    history: &History,
) -> Result<Html, CommandError> {
    if !console
        .may(Capability::Reveal, &app.name().manifest_key())
        .await?
    {
        return Ok(
            Tone::Neutral.message("Your roles do not allow revealing the files of this app.")
        );
    }
    let Some(listed) = list(console, request, app, history.current).await? else {
        let confirmation = confirmation(&request.link("apps-show", &["name", "before"]));
        return Ok(
            html! { p { a.button href=(confirmation) { "Confirm your sign-in to list the files" } } },
        );
    };
    let manifest = &listed.manifest;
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
    let choice = html! {
        label {
            "Show"
            select name="what" {
                @for [new, old] in history.revisions.array_windows() {
                    option value={ (old.modified) ".." (new.modified) } {
                        "Changes from revision " (old.modified) " to " (new.modified)
                    }
                }
                @for (path, ..) in manifest.iter().flat_map(|it| it.files()) { option value=(path) { (path) } }
            }
        }
    };
    let problem = manifest.as_ref().err().map_or("", String::as_str);
    Ok(html! {
        (secrets::reveal_form(&link("apps-reveal", app.name()), choice))
        (table(&["Path", "Content", "Mode", "Owner"], problem, rows))
    })
}

/// Reveals the difference between two revisions.
pub(super) fn difference_form(app: &App, from: u64, to: Revision) -> Html {
    let choice = html! { input type="hidden" name="what" value={ (from) ".." (to) }; };
    html! {
        h2 { "Lines that change" }
        (secrets::reveal_form(&link("apps-reveal", app.name()), choice))
    }
}

/// Leads to the provider of a served console, and back to a page.
pub(super) fn confirmation(page: &Link) -> Link {
    Link::to("/sign-in-confirm").with("page", page.to_string())
}

/// A refresh lists the files again only if they have changed. `None` if that needs a confirmation first.
async fn list(
    console: &Console,
    request: &Request,
    app: &App,
    written: u64,
) -> Result<Option<Arc<ListedFiles>>, CommandError> {
    let known = console.listed_files.lock().get(app.name()).cloned();
    if let Some(known) = known.filter(|it| request.is_refresh() && it.written == written) {
        return Ok(Some(known));
    }
    if !console.may_list_files() {
        return Ok(None);
    }
    let manifest = match app.files().await {
        Ok(files) => Ok(files.manifest),
        Err(error @ AppError::Read(ReadError::Unreachable { .. })) => return Err(error.into()),
        Err(error) => Err(error.to_string()),
    };
    let listed = Arc::new(ListedFiles { written, manifest });
    let mut known = console.listed_files.lock();
    known.insert(app.name().clone(), Arc::clone(&listed));
    Ok(Some(listed))
}

pub(in crate::console) async fn reveal(console: &Console, request: &Request) -> Outcome {
    let app = App::new(
        &console.client,
        &request.required("name")?,
        &secrets::reason(request)?,
    )
    .without_command_line();
    let what = request.text("what");
    let revision = |text: &str| Revision::new(text.trim().parse().ok()?);
    let range = what.split_once("..");
    if let Some((Some(from), to)) = range.map(|(from, to)| (revision(from), revision(to))) {
        let differences = diff::between(&app, from, to, true).await?;
        let text: String = differences
            .iter()
            .map(|it| format!("{}\n{}", it.summary, it.diff))
            .collect();
        return Ok(readable(&Zeroizing::new(text)));
    }
    let content = app
        .contents(&app.files().await?, |path, _| path == what)
        .await?
        .pop_first();
    let (_, content) =
        content.ok_or_else(|| CommandError::usage("the app has no such file; reload the page"))?;
    Ok(match diff::text_of(&content) {
        Some(text) => readable(&text),
        None => secrets::plaintext(&content),
    })
}

fn readable(text: &str) -> Reply {
    secrets::plaintext(Zeroizing::new(escape_file(text)).as_bytes())
}

/// The reason for listing the files. A rule may demand one, and a person gives hers only for a file that she has chosen.
pub(super) const LISTING: &str = "the names of the files, for the app's page in the console";
