//! Where an app is on this machine.

use std::path::{Path, PathBuf};

use holdfast_app::{AppName, Attachment, Definition, Scope};

use crate::error::CommandError;

/// The options that replace the usual places.
#[derive(Debug, clap::Args)]
pub(super) struct Machine {
    /// Settings file of the app's agent, for containers and tests. Nothing is then started [default: /etc/holdfast/apps/NAME.toml]
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,

    /// Folder that stands for /, for containers and tests. Nothing is then started
    #[arg(long, value_name = "DIR")]
    root: Option<PathBuf>,
}

impl Machine {
    /// Whether units are changed and started.
    pub(super) fn uses_units(&self) -> bool {
        self.config.is_none() && self.root.is_none()
    }

    pub(super) fn root(&self) -> Result<PathBuf, CommandError> {
        let root = match &self.root {
            None => return Ok(Path::new("/").to_owned()),
            Some(_) if cfg!(windows) => {
                return Err(CommandError::usage(
                    "--root is not available on Windows; leave it out",
                ));
            }
            Some(root) => root,
        };
        root.canonicalize().map_err(|error| {
            CommandError::usage(format!(
                "--root {}: {error}; create the folder",
                root.display()
            ))
        })
    }

    /// The settings of the app's agent.
    pub(super) fn file(&self, name: &AppName) -> Result<PathBuf, CommandError> {
        match &self.config {
            Some(file) => Ok(std::path::absolute(file)?),
            None => Ok(Attachment::file(name, &self.root()?)),
        }
    }

    pub(super) fn attachment(&self, name: &AppName) -> Result<Option<Attachment>, CommandError> {
        match Attachment::read(&self.file(name)?)? {
            Some(other) if other.app.name != *name => Err(CommandError::usage(format!(
                "these are the settings of the app {}; give each app its own --config",
                other.app.name
            ))),
            found => Ok(found),
        }
    }

    /// The paths that were attached here. With those of the definition, its author could make this machine publish any file.
    pub(super) fn attached_scope(
        &self,
        name: &AppName,
    ) -> Result<(Attachment, Scope), CommandError> {
        let attachment = self.attachment(name)?.ok_or_else(|| {
            CommandError::failed(format!(
                "{name} is not attached on this machine; run `kvctl app attach {name}` first"
            ))
        })?;
        let scope = attachment.app.scope()?;
        Ok((attachment, scope))
    }

    /// Fails if another app of this machine has one of these paths.
    pub(super) fn check_free(
        &self,
        name: &AppName,
        definition: &Definition,
    ) -> Result<(), CommandError> {
        let (own, scope) = (self.file(name)?, Scope::of(definition, &self.root()?)?);
        let files = own
            .with_file_name("")
            .read_dir()
            .into_iter()
            .flatten()
            .flatten();
        let files = files
            .map(|file| file.path())
            .filter(|file| file.extension() == own.extension());
        for other in files.filter_map(|file| Attachment::read(&file).ok()?) {
            if other.app.name != *name && other.app.scope().is_ok_and(|it| it.overlaps(&scope)) {
                return Err(CommandError::failed(format!(
                    "the app {} has one of these paths on this machine; nothing was changed, detach it or name other paths",
                    other.app.name
                )));
            }
        }
        Ok(())
    }
}
