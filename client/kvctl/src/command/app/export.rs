//! `app export`: writes the stored files of an app into a folder.

use std::path::{Path, PathBuf};

use holdfast_app::{AppError, Manifest, Owners, Scope, install};
use holdfast_client::Revision;
use holdfast_os::guarded_fs;
use serde_json::json;

use super::{Named, attach::report};
use crate::{
    command::kv::edit::file_error,
    convert::{arguments::parse_revision, text::count},
    error::CommandError,
    session::Session,
};

/// Write the stored files of an app into an empty folder, unencrypted
#[derive(Debug, clap::Args)]
pub(super) struct Export {
    #[command(flatten)]
    app: Named,

    /// Folder that stands for /; /etc/shop becomes DIR/etc/shop
    #[arg(long, value_name = "DIR")]
    root: PathBuf,

    /// Write the files of this revision [default: the newest]
    #[arg(long, value_name = "REVISION", value_parser = parse_revision)]
    revision: Option<Revision>,
}

impl Export {
    pub(super) async fn run(self, session: &Session) -> Result<(), CommandError> {
        // With other content, the store would decide which of this machine's folders get files.
        if self
            .root
            .read_dir()
            .is_ok_and(|mut entries| entries.next().is_some())
        {
            let root = self.root.display();
            return Err(CommandError::usage(format!(
                "{root} is not empty; nothing was written, name a new folder"
            )));
        }
        let app = self.app.connect(session).await?;
        let files = match self.revision {
            Some(revision) => app.files_at(revision).await?,
            None => {
                app.definition().await?;
                app.files().await?
            }
        };
        if files.written == 0 {
            return Err(CommandError::failed(format!(
                "the store has no files of {}; nothing was written, see `kvctl check`",
                app.name()
            )));
        }
        let contents = app.contents(&files, |_, _| true).await?;
        let created = guarded_fs::create_dir_all(&self.root, 0o700)
            .and_then(|()| holdfast_os::real_path(&self.root));
        let root = created.map_err(|error| file_error(&self.root, &error))?;
        // The definition may have had other paths then.
        let entries = &files.manifest.entries;
        let is_top = |path: &&String| {
            !Path::new(path)
                .ancestors()
                .skip(1)
                .any(|it| entries.contains_key(&*it.to_string_lossy()))
        };
        for top in entries.keys().filter(is_top) {
            let scope = Scope::of_path(&root, top);
            let changes = Manifest::default().changes_to(&files.manifest.within(&scope));
            let content = |digest: &str| Some(&contents.get(digest)?[..]);
            install(
                &scope,
                &changes,
                Owners::where_possible(),
                content,
                |path, _, _, _| {
                    Err(AppError::Invalid(format!(
                        "{path} exists in {}; name a new folder",
                        root.display()
                    )))
                },
            )?;
        }
        let written = files.manifest.files().count() as u64;
        session.output.info(format_args!(
            "{} written to {}",
            count(written, "file"),
            root.display()
        ));
        report(
            session,
            json!({ "app": app.name(), "files": written, "revision": files.written }),
        )
    }
}
