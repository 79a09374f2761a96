//! `app rollback`: publishes the files of an earlier revision again.

use holdfast_app::Manifest;
use holdfast_client::Revision;

use super::{Named, publication::Publication, status};
use crate::{convert::arguments::parse_revision, error::CommandError, session::Session};

/// Return to the files of an earlier revision, as a new revision
#[derive(Debug, clap::Args)]
pub(super) struct Rollback {
    #[command(flatten)]
    app: Named,

    /// Revision from `kvctl app history` [default: the one before the newest]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    to: Option<Revision>,

    #[command(flatten)]
    publication: Publication,
}

impl Rollback {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = self.app.connect(session).await?;
        app.definition().await?;
        let revisions = status::revisions(&app, 2).await?;
        let is_deleted = app.client().get(app.name().manifest_key()).await?.is_none();
        let previous = revisions.get(usize::from(!is_deleted));
        let to = self.to.or(previous.map(|entry| entry.modified));
        let to = to.ok_or_else(|| {
            CommandError::failed("the history has no earlier files; nothing was changed")
        })?;
        let stored = app.files_to_replace().await?;
        if stored.is_rolling_out && self.to.is_none() {
            return Err(CommandError::failed(format!(
                "a change of {} is being tried, so it is unclear what to undo; nothing was changed. Wait for it, or name a revision with --to",
                app.name()
            )));
        }
        let earlier = app.files_at(to).await?;
        let contents = app.contents(&earlier, |_, _| true).await;
        let contents = contents.map_err(|error| {
            CommandError::from(error)
                .context(format_args!("cannot read the files of revision {to}"))
        })?;
        let manifest = Manifest {
            entries: earlier.manifest.entries,
            ..stored.manifest.clone()
        };
        let note = format!("rolled back to revision {to}");
        self.publication
            .publish(session, &app, &stored, manifest, &contents, note)
            .await
    }
}
