//! The revisions of an app, a page at a time.

use holdfast_app::App;
use holdfast_client::{Capability, Entry, HistoryOptions, Revision};
use maud::{Html, html};

use super::link;
use crate::{
    console::{
        request::Request,
        state::Console,
        view::{Tone, keys, table},
    },
    error::CommandError,
};

pub(super) struct History {
    /// The revision of the present files; 0: there are none.
    pub(super) current: u64,
    /// Newest first. If it has one more than a page, that one begins the next page.
    pub(super) revisions: Vec<Entry>,
    is_first_page: bool,
}

impl History {
    pub(super) async fn read(app: &App, request: &Request) -> Result<Self, CommandError> {
        let before = request.revision("before")?;
        Ok(Self {
            current: app.files_without_manifest().await?.written,
            revisions: revisions(app, before).await?,
            is_first_page: before.is_none(),
        })
    }

    pub(super) async fn show(&self, console: &Console, app: &App) -> Result<Html, CommandError> {
        let (name, key) = (app.name(), app.name().manifest_key());
        let may_roll_back = console.may(Capability::Write, &key).await?
            && console.may(Capability::Reveal, &key).await?;
        let rows = html! {
            @for entry in self.revisions.iter().take(PAGE_REVISIONS) {
                tr {
                    td { (entry.modified) }
                    td {
                        @if entry.modified == self.current {
                            (Tone::Neutral.badge("current"))
                        } @else if may_roll_back {
                            a.button href=(link("apps-rollback", name).with("to", entry.modified.to_string())) { "Roll back" }
                        }
                    }
                    (keys::authorship(entry))
                }
            }
        };
        let headings = ["Revision", "Action", "When (UTC)", "Author", "Note"];
        let older = self.revisions.get(PAGE_REVISIONS).map(|next| {
            link("apps-show", name).with("before", (next.modified.get() + 1).to_string())
        });
        Ok(html! {
            (table(&headings, "No revisions are kept.", rows))
            p.actions {
                @if !self.is_first_page { a.button href={ (link("apps-show", name)) "#history" } { "Newest revisions" } }
                @if let Some(older) = older { a.button rel="next" href={ (older) "#history" } { "Older revisions" } }
            }
        })
    }
}

/// One more than a page of the writes before a revision, newest first.
pub(super) async fn revisions(
    app: &App,
    mut before: Option<Revision>,
) -> Result<Vec<Entry>, CommandError> {
    let mut revisions = Vec::new();
    loop {
        let options = HistoryOptions {
            limit: (PAGE_REVISIONS + 1 - revisions.len()) as u64,
            before,
            values: false,
        };
        let key = app.name().manifest_key();
        let history = app.client().key_history(key, options).await?;
        before = history.versions.last().map(|it| it.entry.modified);
        let written = history.versions.into_iter().filter(|it| !it.deleted);
        revisions.extend(written.map(|it| it.entry));
        if !history.more || revisions.len() > PAGE_REVISIONS {
            return Ok(revisions);
        }
    }
}

pub(super) const PAGE_REVISIONS: usize = 20;
