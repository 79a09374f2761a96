//! `app edit`: changes one stored file in an editor.

use std::{
    fs,
    path::{Path, PathBuf},
};

use holdfast_app::{AppError, Contents, Kind, Progress, registry_value, windows_path};
use holdfast_client::{Revision, limits};

use super::{
    Named,
    publication::{self, Publication},
    revert::Origin,
};
use crate::{
    command::kv::edit::{file_error, private_folder, run_editor},
    convert::arguments::parse_revision,
    error::CommandError,
    session::Session,
};

/// Change a stored file in your editor ($VISUAL or $EDITOR). Works on any machine
#[derive(Debug, clap::Args)]
pub(super) struct Edit {
    #[command(flatten)]
    app: Named,

    /// Path of the file, or its end. A registry value is a file named @NAME
    path: PathBuf,

    /// Begin with the rejected edit of this revision
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    revision: Option<Revision>,

    #[command(flatten)]
    publication: Publication,
}

impl Edit {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let app = self.app.connect(session).await?;
        app.definition().await?;
        let stored = app.files().await?;
        let opened = match self.revision {
            Some(revision) => app.with_change_of(revision, &stored.manifest).await?,
            None => stored.manifest.clone(),
        };
        let typed = self.path.to_string_lossy();
        let is_meant = |path: &str| {
            let shown = format!(r"\{}", windows_path::shown(path));
            Path::new(path).ends_with(&self.path) || shown.ends_with(&format!(r"\{typed}"))
        };
        let matching = opened.files().filter(|(path, ..)| is_meant(path));
        let [(path, ..)] = matching.collect::<Vec<_>>()[..] else {
            return Err(CommandError::usage(format!(
                "not exactly one stored file ends with {}; give its whole path. To add a file, use `kvctl app push`",
                self.path.display()
            )));
        };
        let before = app
            .earlier_contents(&opened, |other, _| other == path)
            .await?
            .pop_first()
            .unwrap_or_default()
            .1;
        let folder = private_folder()?;
        let file = folder
            .path()
            .join(Path::new(path).file_name().unwrap_or_default());
        fs::write(&file, &before).map_err(|error| file_error(&file, &error))?;
        run_editor(&file)?;
        let edited = fs::read(&file).map_err(|error| file_error(&file, &error))?;
        let publish = async {
            let edited = if windows_path::is_registry_value(path) {
                registry_value::normalized(&edited)?
            } else {
                edited
            };
            if edited.len() > limits::VALUE_BYTES {
                return Err(CommandError::failed(
                    "a file has at most 1 MiB; nothing was published",
                ));
            }
            // Other files may have changed during the edit.
            let (now, mut changed) = (app.files().await?, stored.manifest.clone());
            let entry = changed.entries.entry(path.to_owned());
            entry.or_insert_with(|| opened.entries[path].clone()).kind = Kind::of(&edited);
            let mut merged = now.manifest.merge(
                &stored.manifest,
                &stored.manifest.changes_to(&changed),
                None,
            );
            if !merged.conflicts.is_empty() {
                return Err(CommandError::failed(format!(
                    "someone else has changed {path} meanwhile; nothing was published"
                )));
            }
            let contents = Contents::from([(holdfast_app::digest(&edited), edited.into())]);
            merged.manifest.restore_folders(&[&opened]);
            let tell = |progress: Progress<'_>| publication::print(&session.output, progress);
            let (options, note) = (self.publication.options(), "edited".to_owned());
            Ok(options
                .publish(&app, &now, merged.manifest, &contents, note, &tell)
                .await)
        };
        let result = publish.await;
        // The history has a rejected edit, and keeps it encrypted.
        let is_stored = matches!(result, Ok(Err(AppError::Reverted(_))));
        let finished = async { publication::finish(session, &app, result?, Origin::Editor).await };
        finished.await.map_err(|error| {
            if is_stored {
                return error;
            }
            // The file keeps its name in the kept folder.
            drop(folder.keep());
            error.context(format_args!("the edited text is in {}", file.display()))
        })
    }
}
