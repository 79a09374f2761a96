//! Finds changes to installed files.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use holdfast_os::{Directory, Entry};

use super::{
    InstallError, Installed, InstalledFile, desired::digest, single_files, versions, watched,
};
use crate::settings::{SetSettings, Target};

/// Describes each difference between the disk and the installed set; empty if there is none.
pub(crate) fn find_drift(
    settings: &SetSettings,
    installed: &Installed,
) -> Result<Vec<String>, InstallError> {
    let mut found = Vec::new();
    match (settings.target(), &installed.version) {
        (Target::Folder(folder), Some(version)) => {
            match versions::current(folder) {
                Ok(Some(target)) if target == Path::new(version) => {}
                Ok(Some(target)) => found.push(format!("current points to {}", target.display())),
                Ok(None) => found.push("current is missing".to_owned()),
                Err(error) if error.is_not_found() => {
                    found.push("the folder is missing".to_owned())
                }
                Err(error) => return Err(error),
            }
            if found.is_empty() {
                compare_version(folder, version, installed, &mut found)?;
                for copy in watched::copies(settings.watched) {
                    compare_copy(folder, copy, installed, &mut found)?;
                }
                #[cfg(windows)]
                found.extend(crate::windows::certificates::drift(
                    settings,
                    &folder.join(version),
                ));
            }
        }
        (Target::SingleFiles, None) => {
            for file in &installed.files {
                let content = match single_files::open(&file.path) {
                    Ok((folder, name)) => folder.read(name)?,
                    Err(error) if error.is_not_found() => None,
                    Err(error) => return Err(error),
                };
                compare(file, content, &mut found);
            }
        }
        (Target::App(app), None) => found = super::app::damage(app, installed),
        _ => found.push("it was installed with other settings".to_owned()),
    }
    Ok(found)
}

fn compare_copy(
    folder: &Path,
    copy: &str,
    installed: &Installed,
    found: &mut Vec<String>,
) -> Result<(), InstallError> {
    if !Directory::open(folder)?
        .stat(copy)?
        .is_some_and(Entry::is_dir)
    {
        found.push(format!("{copy} is missing"));
        return Ok(());
    }
    let mut differences = Vec::new();
    compare_version(folder, copy, installed, &mut differences)?;
    found.extend(
        differences
            .iter()
            .map(|difference| format!("{copy}/{difference}")),
    );
    Ok(())
}

fn compare_version(
    folder: &Path,
    version: &str,
    installed: &Installed,
    found: &mut Vec<String>,
) -> Result<(), InstallError> {
    let root = match Directory::open(folder)?.enter(version) {
        Ok(root) => root,
        Err(error) if error.is_not_found() => {
            found.push(format!("{version} is missing"));
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    let mut expected = BTreeSet::new();
    for file in &installed.files {
        let mut path = file.path.as_path();
        while let Some(parent) = path.parent() {
            expected.insert(path.to_owned());
            path = parent;
        }
        compare(file, versions::read_nested(&root, &file.path)?, found);
    }
    find_unexpected(&root, Path::new(""), &expected, found)
}

fn compare(file: &InstalledFile, found: Option<(Entry, Vec<u8>)>, differences: &mut Vec<String>) {
    let path = file.path.display();
    let Some((entry, content)) = found else {
        differences.push(format!("{path} is missing"));
        return;
    };
    if !entry.is_file() {
        differences.push(format!("{path} is not a regular file"));
        return;
    }
    if digest(&content) != file.digest {
        differences.push(format!("{path} was edited"));
    }
    let deviations = entry.access.deviations(file.access());
    differences.extend(deviations.iter().map(|how| format!("{path} {how}")));
}

/// Finds files that are not part of the set. A program that reads all files of a folder would use them.
fn find_unexpected(
    here: &Directory,
    parent: &Path,
    expected: &BTreeSet<PathBuf>,
    found: &mut Vec<String>,
) -> Result<(), InstallError> {
    for name in here.names()? {
        let path = parent.join(&name);
        let is_folder = here.stat(&name)?.is_some_and(Entry::is_dir);
        if !expected.contains(&path) {
            found.push(format!("{} is not part of the set", path.display()));
        } else if is_folder {
            find_unexpected(&here.enter(&name)?, &path, expected, found)?;
        }
    }
    Ok(())
}
