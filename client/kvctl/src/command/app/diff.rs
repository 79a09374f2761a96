//! `app diff`: how the files on this machine, or those of two revisions, differ.

use std::process::ExitCode;

use holdfast_app::{App, Contents, Entry, Files, Kind, Manifest, scan, windows_path};
use holdfast_client::Revision;
use serde::Serialize;
use serde_json::json;
use similar::TextDiff;
use zeroize::Zeroizing;

use super::{Named, machine::Machine};
use crate::{
    convert::{arguments::parse_revision, text::escape},
    error::CommandError,
    session::Session,
};

/// Show how the files on this machine differ from the stored ones. Exits with 1 if they do
///
/// The output contains the passwords in these files, and the audit log records that you have read them.
#[derive(Debug, clap::Args)]
pub(super) struct Diff {
    #[command(flatten)]
    app: Named,

    /// Instead, show what has changed in the store since this revision
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    from: Option<Revision>,

    /// Up to this revision [default: the newest]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision, requires = "from")]
    to: Option<Revision>,

    /// Only name the files
    #[arg(long)]
    names: bool,

    #[command(flatten)]
    machine: Machine,
}

/// How one path differs.
#[derive(Serialize)]
pub(crate) struct Difference {
    pub(crate) path: String,
    pub(crate) summary: String,
    /// Unified; empty unless both sides are text.
    pub(crate) diff: String,
}

impl Diff {
    pub(super) async fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let app = self.app.connect(session).await?;
        let differences = match self.from {
            Some(from) => between(&app, from, self.to, !self.names).await?,
            None => {
                let (_, scope) = self.machine.attached_scope(app.name())?;
                let mut stored = app.files().await?;
                stored.manifest = stored.manifest.within(&scope);
                let local = scan(&scope, &stored.manifest)?;
                compare(&app, &stored, &local.manifest, local.contents, !self.names).await?
            }
        };
        if session.is_json() {
            session
                .output
                .json(&json!({ "differences": differences }))?;
        } else {
            for Difference { summary, diff, .. } in &differences {
                session.output.line(summary)?;
                for line in diff.split_terminator('\n') {
                    session.output.line(line)?;
                }
            }
        }
        Ok(if differences.is_empty() {
            ExitCode::SUCCESS
        } else {
            ExitCode::FAILURE
        })
    }
}

/// The differences between two revisions. `None` is the newest.
pub(crate) async fn between(
    app: &App,
    from: Revision,
    to: Option<Revision>,
    reveals: bool,
) -> Result<Vec<Difference>, CommandError> {
    let before = app.files_at(from).await?;
    let after = match to {
        Some(to) => app.files_at(to).await?,
        None => app.files().await?,
    };
    let contents = app
        .contents(&after, |path, digest| {
            reveals && !has(&before.manifest, path, digest)
        })
        .await?;
    compare(app, &before, &after.manifest, contents, reveals).await
}

async fn compare(
    app: &App,
    before: &Files,
    after: &Manifest,
    mut contents: Contents,
    reveals: bool,
) -> Result<Vec<Difference>, CommandError> {
    contents.extend(
        app.contents(before, |path, digest| reveals && !has(after, path, digest))
            .await?,
    );
    let text = |entry: Option<&Entry>| match entry.map(|it| &it.kind) {
        Some(Kind::File(digest, _)) => text_of(contents.get(digest).filter(|_| reveals)?),
        _ => Some(Zeroizing::default()),
    };
    let describe = |(path, new): (String, Option<Entry>)| {
        let (old, new) = (before.manifest.entries.get(&path), new.as_ref());
        let both = text(old).zip(text(new));
        Difference {
            summary: headline(&path, old, new),
            diff: both
                .map(|(old, new)| {
                    TextDiff::from_lines(old.as_str(), new.as_str())
                        .unified_diff()
                        .to_string()
                })
                .unwrap_or_default(),
            path,
        }
    };
    Ok(before
        .manifest
        .changes_to(after)
        .into_iter()
        .map(describe)
        .collect())
}

/// `None` for a binary file. A byte that is not UTF-8 appears as `\xe9`, so that a change of it is one of the text too.
pub(crate) fn text_of(content: &[u8]) -> Option<Zeroizing<String>> {
    if content.contains(&0) {
        return None;
    }
    let mut text = Zeroizing::new(String::with_capacity(content.len()));
    for chunk in content.utf8_chunks() {
        text.push_str(chunk.valid());
        text.extend(chunk.invalid().escape_ascii().map(char::from));
    }
    Some(text)
}

fn has(manifest: &Manifest, path: &str, digest: &str) -> bool {
    matches!(manifest.entries.get(path).map(|it| &it.kind), Some(Kind::File(own, _)) if own == digest)
}

/// One line without content.
pub(crate) fn headline(path: &str, old: Option<&Entry>, new: Option<&Entry>) -> String {
    let access = |entry: &Entry| format!("{:04o} {}:{}", entry.mode, entry.user, entry.group);
    let shown = windows_path::shown(path);
    let (verb, detail) = match (old, new) {
        (None, _) => ("added", String::new()),
        (_, None) => ("deleted", String::new()),
        (Some(old), Some(new)) if shown != path && old.mode != new.mode => {
            let now = if new.mode & 0o007 == 0 {
                "private"
            } else {
                "no longer private"
            };
            ("changed", format!(" ({now})"))
        }
        (Some(old), Some(new)) if access(old) != access(new) => {
            ("changed", format!(" ({} to {})", access(old), access(new)))
        }
        _ => ("changed", String::new()),
    };
    let kind = match new.or(old).map(|it| &it.kind) {
        Some(Kind::Folder) if shown != path => r"\".to_owned(),
        Some(Kind::Folder) => "/".to_owned(),
        Some(Kind::Link(target)) => format!(" -> {target}"),
        _ => String::new(),
    };
    escape(&format!("{verb:7} {shown}{kind}{detail}"))
}
