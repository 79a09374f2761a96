//! `app discard`: undoes the edits on this machine that were not pushed.

use holdfast_app::{Owners, install, scan};
use holdfast_client::Revision;
use serde_json::json;

use super::{Named, attach::report, diff::headline, machine::Machine};
use crate::{convert::arguments::parse_revision, error::CommandError, prompt, session::Session};

/// Undo the changes to the files on this machine that were not published. No copy is kept
#[derive(Debug, clap::Args)]
pub(super) struct Discard {
    #[command(flatten)]
    app: Named,

    #[command(flatten)]
    machine: Machine,

    /// Instead, bring back the rejected edit of this revision. Nothing is published
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    to: Option<Revision>,

    /// Name the changes without undoing them
    #[arg(long)]
    dry_run: bool,

    /// Do not ask
    #[arg(long)]
    yes: bool,
}

impl Discard {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let name = &self.app.name;
        let (attachment, scope) = self.machine.attached_scope(name)?;
        // The stored files may be ones that have failed here.
        let installed = attachment.installed().ok_or_else(|| {
            CommandError::failed(format!(
                "the agent has not installed {name} here; nothing was changed, start it"
            ))
        })?;
        let found = scan(&scope, &installed)?;
        let present = &found.manifest;
        let wanted = match self.to {
            Some(revision) => {
                let app = self.app.connect(session).await?;
                app.with_change_of(revision, present).await?
            }
            None => installed,
        };
        let changes = found.changes_to(&wanted.within(&scope));
        for (path, original) in &changes {
            let edited = present.entries.get(path);
            // Without --to, the lines name the edits that are undone.
            session.output.info(match self.to {
                Some(_) => headline(path, edited, original.as_ref()),
                None => headline(path, original.as_ref(), edited),
            });
        }
        let result = json!({ "app": name, "dry_run": self.dry_run, "changed": Vec::from_iter(changes.keys()) });
        if changes.is_empty() || self.dry_run {
            session.output.info("nothing was changed");
            return report(session, result);
        }
        let (question, done) = match self.to {
            Some(_) => (
                "Change the files on this machine like this?",
                "the files are back as unpublished edits; correct them, and push them",
            ),
            None => (
                "Discard these changes?",
                "discarded; if the service has loaded these changes, reload it",
            ),
        };
        prompt::confirm_unless(self.yes, question)?;
        let app = self.app.connect(session).await?;
        let is_changed = |path: &str, _: &str| changes.contains_key(path);
        let contents = app.earlier_contents(&wanted, is_changed).await?;
        let content = |digest: &str| Some(&contents.get(digest)?[..]);
        install(
            &scope,
            &changes,
            Owners::by_name(),
            content,
            |_, _, _, _| Ok(()),
        )?;
        session.output.info(done);
        report(session, result)
    }
}
