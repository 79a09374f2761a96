//! Finds the content that the installation of a set would destroy, although the agent has not written it.

use std::{collections::BTreeSet, ffi::OsStr, path::Path};

use holdfast_os::Directory;
use zeroize::Zeroizing;

use super::{
    Copies, CopyError, DesiredSet, InstallError, Installed, Original, desired::digest,
    single_files, watched,
};
use crate::settings::{SetSettings, Target};

/// Why a set must not be installed yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum ForeignError {
    #[error(transparent)]
    Read(#[from] InstallError),
    #[error(transparent)]
    Copy(#[from] CopyError),
}

struct Search<'a> {
    /// The digests of what the agent has written, or will write.
    own: BTreeSet<&'a str>,
    copies: &'a Copies,
}

/// Without a record, the versions in a set's folder are taken for the agent's own.
pub(crate) fn keep_foreign_files(
    settings: &SetSettings,
    installed: Option<&Installed>,
    desired: &DesiredSet,
    copies: &Copies,
) -> Result<(), ForeignError> {
    let written = installed
        .iter()
        .flat_map(|it| &it.files)
        .map(|file| file.digest.as_str());
    let own = written
        .chain(desired.files.iter().map(|file| file.digest.as_str()))
        .collect();
    let search = Search { own, copies };
    match (
        settings.target(),
        installed.and_then(|it| it.version.as_deref()),
    ) {
        (Target::Folder(folder), Some(version)) => {
            let copies = watched::copies(settings.watched).map(|copy| (copy, copy));
            for (name, shown) in [(version, super::CURRENT)].into_iter().chain(copies) {
                // The installation reports a folder that it needs and cannot use.
                if let Ok(found) = Directory::open(&folder.join(name)) {
                    search.in_folder(&found, &folder.join(shown))?;
                }
            }
        }
        (Target::SingleFiles, _) => {
            for file in &desired.files {
                if let Ok((folder, name)) = single_files::open(&file.path) {
                    search.at(&folder, name, &file.path)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

/// The same before a whole folder is deleted.
pub(super) fn keep_foreign_files_in(
    folder: &Directory,
    installed: Option<&Installed>,
    copies: &Copies,
) -> Result<(), ForeignError> {
    let written = installed.iter().flat_map(|it| &it.files);
    let own = written.map(|file| file.digest.as_str()).collect();
    Search { own, copies }.in_folder(folder, folder.path())
}

impl Search<'_> {
    fn in_folder(&self, folder: &Directory, shown: &Path) -> Result<(), ForeignError> {
        for name in folder.names()? {
            match folder.stat(&name)?.is_some_and(holdfast_os::Entry::is_dir) {
                true => self.in_folder(&folder.enter(&name)?, &shown.join(name))?,
                false if name.as_encoded_bytes().ends_with(b".kvagent-new") => {}
                false => self.at(folder, &name, &shown.join(&name))?,
            }
        }
        Ok(())
    }

    fn at(&self, folder: &Directory, name: &OsStr, shown: &Path) -> Result<(), ForeignError> {
        if folder
            .stat(name)?
            .is_some_and(|entry| entry.size > MAX_BYTES)
        {
            let why = "was not written by the agent, and is too large for a copy; move it away";
            return Err(InstallError::Unusable {
                path: shown.to_owned(),
                why,
            }
            .into());
        }
        let Some((entry, content)) = folder.read(name)? else {
            return Ok(());
        };
        let content = Zeroizing::new(content);
        if !content.is_empty() && !self.own.contains(digest(&content).as_str()) {
            self.copies.keep(
                &Original::new(shown.to_owned(), entry.access),
                &content,
                false,
            )?;
        }
        Ok(())
    }
}

const MAX_BYTES: u64 = 256 << 20;
