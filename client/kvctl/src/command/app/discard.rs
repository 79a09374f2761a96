//! `app discard`: undoes the edits on this machine that were not pushed.

use holdfast_app::{Owners, install, scan};
use serde_json::json;

use super::{Named, attach::report, diff::headline, machine::Machine};
use crate::{error::CommandError, prompt, session::Session};

/// Undo the changes to the files on this machine that were not published. No copy is kept
#[derive(Debug, clap::Args)]
pub(super) struct Discard {
    #[command(flatten)]
    app: Named,

    #[command(flatten)]
    machine: Machine,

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
        let present = scan(&scope, &installed)?.manifest;
        let changes = present.changes_to(&installed.within(&scope));
        for (path, original) in &changes {
            let edited = present.entries.get(path);
            session
                .output
                .info(headline(path, original.as_ref(), edited));
        }
        let result = json!({ "app": name, "dry_run": self.dry_run, "changed": Vec::from_iter(changes.keys()) });
        if changes.is_empty() || self.dry_run {
            session.output.info("nothing was changed");
            return report(session, result);
        }
        prompt::confirm_unless(self.yes, "Discard these changes?")?;
        let app = self.app.connect(session).await?;
        let is_changed = |path: &str, _: &str| changes.contains_key(path);
        let contents = app.earlier_contents(&installed, is_changed).await?;
        let content = |digest: &str| Some(&contents.get(digest)?[..]);
        install(
            &scope,
            &changes,
            Owners::by_name(),
            content,
            |_, _, _, _| Ok(()),
        )?;
        session
            .output
            .info("discarded; if the service has loaded these changes, reload it");
        report(session, result)
    }
}
