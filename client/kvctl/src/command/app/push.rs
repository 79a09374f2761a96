//! `app push`: publishes the files of this machine.

use holdfast_app::{Manifest, Node, Progress, Scan, scan, windows_path::shown};

use super::{
    Named,
    machine::Machine,
    publication::{self, Publication},
    revert::Origin,
};
use crate::{error::CommandError, session::Session};

/// Publish the changes that were made to the files on this machine
///
/// Refuses if someone else has changed the same files meanwhile.
#[derive(Debug, clap::Args)]
pub(super) struct Push {
    #[command(flatten)]
    app: Named,

    /// Make the stored files the same as those on this machine, whoever has changed them
    #[arg(long)]
    force: bool,

    #[command(flatten)]
    publication: Publication,

    #[command(flatten)]
    machine: Machine,
}

impl Push {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let (attachment, scope) = self.machine.attached_scope(&self.app.name)?;
        let (app, name) = (self.app.connect(session).await?, &self.app.name);
        app.definition().await?;
        let stored = if self.force {
            app.files_to_replace().await?
        } else {
            app.files().await?
        };
        let base = match attachment.installed() {
            _ if self.force => stored.manifest.within(&scope),
            Some(installed) => installed.within(&scope),
            None => {
                return Err(CommandError::failed(format!(
                    "the agent has not installed {name} here, so it is unknown what you have changed; start it, or add --force"
                )));
            }
        };
        let is_searching = |it: &Node| it.node == attachment.node && it.is_searching;
        // Whoever may publish need not be allowed to see the nodes.
        let nodes = app.nodes().await.unwrap_or_default();
        let is_searching = nodes.iter().any(is_searching);
        if self.force && is_searching {
            return Err(CommandError::failed(format!(
                "this node tries earlier files, so --force could undo good changes; nothing was published. Leave it out, or correct \
                 the stored files with `kvctl app edit {name} FILE`"
            )));
        }
        let has_rejected = |it: &Node| it.node == attachment.node && it.has_rejected();
        if base.entries != stored.manifest.within(&scope).entries
            && app.nodes().await?.iter().any(has_rejected)
        {
            return Err(CommandError::failed(format!(
                "this node has rejected the stored files; nothing was published. Add --force to replace them with the files here, or \
                 use `kvctl app rollback {name}` first. `kvctl app rollback {name} --to {} --restart` tries the stored files again",
                stored.written
            )));
        }
        let mut local = scan(&scope, &base)?;
        if let Some(why) = local.refusal() {
            session
                .output
                .warn(format_args!("{why}, so that is left out"));
        }
        if let Some(path) = scope
            .paths()
            .iter()
            .find(|it| base.count_within(it) > 0 && local.manifest.count_within(it) == 0)
        {
            return Err(CommandError::failed(format!(
                "{} is missing or empty; nothing was published, mount or restore it",
                shown(path)
            )));
        }
        let changes = base.changes_to(&local.manifest);
        let mut merged = stored.manifest.merge(&base, &changes, None);
        if !merged.conflicts.is_empty() && is_searching {
            return Err(CommandError::failed(format!(
                "this node tries earlier files, and you have changed those; nothing was published. Correct the stored files with \
                 `kvctl app edit {name} FILE`"
            )));
        }
        if !merged.conflicts.is_empty() {
            return Err(CommandError::failed(format!(
                "someone else has changed {} meanwhile; nothing was published. `kvctl app diff {name}` shows the differences, and \
                 --force replaces their changes",
                Vec::from_iter(merged.conflicts.iter().map(|path| shown(path))).join(", ")
            )));
        }
        merged.manifest.restore_folders(&[&local.manifest]);
        // The store may have lost contents that did not change.
        local
            .contents
            .extend(scan(&scope, &Manifest::default())?.contents);
        let note = format!("pushed from {}", attachment.node);
        let tell = |progress: Progress<'_>| publication::print(&session.output, progress);
        let options = self.publication.options();
        let result = options
            .publish(&app, &stored, merged.manifest, &local.contents, note, &tell)
            .await;
        let is_as_pushed = |now: Scan| now.manifest.changes_to(&local.manifest).is_empty();
        let origin = if result.is_ok() || scan(&scope, &base).is_ok_and(is_as_pushed) {
            Origin::KeptFiles
        } else {
            Origin::ReplacedFiles
        };
        publication::finish(session, &app, result, origin).await
    }
}
