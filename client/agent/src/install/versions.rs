//! Sets in a folder with versions. A new version is complete before the link `current` is switched to it.

use std::{
    ffi::OsStr,
    path::{Path, PathBuf},
};

use holdfast_os::{Access, Directory, Entry, Owner, is_trusted_user};

use super::{CURRENT, DesiredSet, InstallError, own_folders, watched, write_file};
use crate::settings::SetSettings;

/// A version that is written but not in use.
pub(crate) struct Staged {
    root: Directory,
    /// Temporary name of the folder.
    staging: String,
    version: String,
    is_watched: bool,
    /// Of the folders, by the settings.
    access: Access,
}

pub(super) fn stage(
    folder: &Path,
    settings: &SetSettings,
    access: Access,
    serial: u64,
    desired: &DesiredSet,
) -> Result<Staged, InstallError> {
    let root = Directory::create(folder, access)?;
    if own_folders::needs_reset(&root, access)? {
        own_folders::reset_set(&root, access)?;
    }
    let root = usable(root, folder, access)?;
    delete_leftovers(&root)?;
    let staging = format!("{STAGING}{serial:06}");
    let version = format!("{serial:06}-r{}", desired.revision);
    // Nobody else can enter before the version is complete.
    let private = Access {
        owner: access.owner,
        mode: 0o700,
    };
    let new = root.make(&staging, private)?;
    crate::fault::crash_at("folder made");
    let mut folders = vec![];
    for file in &desired.files {
        let (parents, name) = split(&file.path);
        let mut folder = None::<Directory>;
        for part in parents {
            let parent = folder.as_ref().unwrap_or(&new);
            let child = match parent.stat(part)? {
                Some(_) => parent.enter(part)?,
                None => parent.make(part, access)?,
            };
            folders.extend(folder.replace(child));
        }
        let parent = folder.as_ref().unwrap_or(&new);
        write_file(parent, name, None, file.access, &file.content)?;
        folders.extend(folder);
        crate::fault::crash_at("a file written");
    }
    folders.iter().try_for_each(Directory::sync)?;
    new.set_access(access)?;
    new.sync()?;
    crate::fault::crash_at("files written");
    Ok(Staged {
        root,
        staging,
        version,
        is_watched: settings.watched,
        access,
    })
}

impl Staged {
    pub(super) fn path(&self) -> PathBuf {
        self.root.path().join(&self.staging)
    }

    pub(super) fn version(&self) -> &str {
        &self.version
    }

    pub(super) fn install(self, keep: usize) -> Result<(), InstallError> {
        let root = &self.root;
        let previous = version_in_use(root)?;
        for copy in watched::copies(self.is_watched).filter(|_| !HAS_LINKS) {
            if let Ok(copy) = root.enter(copy) {
                watched::until_replaceable(Some(&root.enter(&self.staging)?), &copy)?;
            }
        }
        // Fails if a version with this name exists, which may be in use.
        root.rename(&self.staging, &self.version)?;
        root.sync()?;
        crate::fault::crash_at("folder renamed");
        move_link(root, &self.version)?;
        if self.is_watched {
            watched::update(root, &self.version, watched::WATCHED)?;
        }
        let previous = previous.and_then(|previous| previous.file_name().map(OsStr::to_owned));
        self.delete_exposed_versions()?;
        delete_old_versions(root, &self.version, previous.as_deref(), keep)
    }

    /// Others may have changed them, and can read their secrets.
    fn delete_exposed_versions(&self) -> Result<(), InstallError> {
        let is_exposed =
            |found: Entry| found.is_dir() && own_folders::is_exposed(found.access, self.access);
        for name in self.root.names()? {
            if serial_of(&name).is_some() && self.root.stat(&name)?.is_some_and(is_exposed) {
                delete(&self.root, &name)?;
            }
        }
        Ok(())
    }

    pub(super) fn discard(self) -> Result<(), InstallError> {
        self.root.remove_all(&self.staging)
    }
}

/// Deletes the link and all versions. The folder stays, because others may have created it.
pub(super) fn remove(folder: &Path, is_watched: bool) -> Result<(), InstallError> {
    let root = Directory::open(folder)?;
    if version_in_use(&root)?.is_some() {
        root.remove_file(LINK)?;
    }
    delete_leftovers(&root)?;
    watched::copies(is_watched).try_for_each(|copy| root.remove_all(copy))?;
    for name in root.names()? {
        if serial_of(&name).is_some() {
            root.remove_all(&name)?;
        }
    }
    root.sync()
}

/// Switches the link `current` in one step.
fn move_link(root: &Directory, version: &str) -> Result<(), InstallError> {
    root.remove_file(NEW_LINK)?;
    if HAS_LINKS {
        root.create_link(NEW_LINK, version)?;
    } else {
        watched::update(root, version, CURRENT)?;
        let (owner, mode) = (Owner::current(), 0o644);
        write_file(
            root,
            NEW_LINK.as_ref(),
            None,
            Access { owner, mode },
            version.as_bytes(),
        )?;
    }
    crate::fault::crash_at("link made");
    root.rename(NEW_LINK, LINK)?;
    crate::fault::crash_at("link moved");
    root.sync()
}

/// The highest serial number of a version, or 0.
pub(super) fn newest(folder: &Path) -> Result<u64, InstallError> {
    let root = match Directory::open(folder) {
        Ok(root) => root,
        Err(error) if error.is_not_found() => return Ok(0),
        Err(error) => return Err(error),
    };
    let names = root.names()?;
    let serials = names.iter().filter_map(|name| serial_of(name));
    Ok(serials.max().unwrap_or(0))
}

/// The target of the link `current`.
pub(super) fn current(folder: &Path) -> Result<Option<PathBuf>, InstallError> {
    version_in_use(&Directory::open(folder)?)
}

fn version_in_use(root: &Directory) -> Result<Option<PathBuf>, InstallError> {
    if HAS_LINKS {
        root.link(LINK)
    } else {
        Ok(root
            .read(LINK)?
            .map(|(_, name)| String::from_utf8_lossy(&name).into_owned().into()))
    }
}

/// Reads a file of the version in use.
pub(super) fn read(folder: &Path, path: &Path) -> Result<Option<(Entry, Vec<u8>)>, InstallError> {
    let root = match Directory::open(folder) {
        Ok(root) => root,
        Err(error) if error.is_not_found() => return Ok(None),
        Err(error) => return Err(error),
    };
    let target = version_in_use(&root)?;
    let version = target.as_deref().and_then(Path::file_name);
    match version.map(|version| root.enter(version)) {
        None => Ok(None),
        Some(Err(error)) if error.is_not_found() => Ok(None),
        Some(version) => read_nested(&version?, path),
    }
}

/// Reads a file in a subfolder. `None` if it or a folder in its path is missing or has another type.
pub(super) fn read_nested(
    root: &Directory,
    path: &Path,
) -> Result<Option<(Entry, Vec<u8>)>, InstallError> {
    let (parents, name) = split(path);
    let mut folder = None::<Directory>;
    for part in parents {
        let child = folder.as_ref().unwrap_or(root).enter(part);
        folder = match child {
            Ok(child) => Some(child),
            Err(InstallError::Unusable { .. }) => return Ok(None),
            Err(error) if error.is_not_found() => return Ok(None),
            Err(error) => return Err(error),
        };
    }
    folder.as_ref().unwrap_or(root).read(name)
}

/// Fails as [`stage`] would because of a folder that exists. Writes nothing.
pub(super) fn check(folder: &Path, access: Access) -> Result<(), InstallError> {
    match Directory::open(folder) {
        Err(error) if error.is_not_found() => Ok(()),
        Ok(root) if own_folders::needs_reset(&root, access)? => Ok(()),
        root => usable(root?, folder, access).map(drop),
    }
}

/// The folder with all versions, unless others could change it or have filled it.
fn usable(root: Directory, folder: &Path, access: Access) -> Result<Directory, InstallError> {
    let unusable = |path: PathBuf, why| Err(InstallError::Unusable { path, why });
    let found = root.access()?;
    let problem = if cfg!(windows) {
        // Its owner was checked when it was opened.
        found.is_world_writable().then_some("lets all users create files, which the service could load; name a new folder, which the agent creates")
    } else if found.is_world_writable() {
        Some("is writable by all users, who could change installed files; run chmod o-w on it")
    } else if found.mode & 0o020 & !access.mode != 0 {
        Some(
            "is writable by a group, whose members could change installed files; run chmod g-w on it, or set \
             folder_mode",
        )
    } else if !is_trusted_user(found.owner.uid) && found.owner.uid != access.owner.uid {
        Some(
            "belongs to another user, who could change installed files; change its owner, or set owner",
        )
    } else {
        None
    };
    if let Some(why) = problem {
        return unusable(folder.to_owned(), why);
    }
    let exists = root.stat(CURRENT)?.is_some();
    if exists && !HAS_LINKS && newest(folder)? == 0 && version_in_use(&root)?.is_none() {
        return unusable(
            folder.join(CURRENT),
            "was not created by the agent, but the set needs this name; move it away",
        );
    }
    if exists && HAS_LINKS && root.link(CURRENT)?.is_none() {
        let why = "is not a symbolic link, but the set needs this name for one; move it away";
        return unusable(folder.join(CURRENT), why);
    }
    Ok(root)
}

/// Deletes temporary files of an interrupted installation.
fn delete_leftovers(root: &Directory) -> Result<(), InstallError> {
    for name in root.names()? {
        let text = name.to_string_lossy();
        if text.starts_with(STAGING) || text.starts_with(DELETED) || text == NEW_LINK {
            root.remove_all(&name)?;
        }
    }
    Ok(())
}

/// Keeps the version in use, the previous one, and the newest of the others, `keep` older ones in total.
fn delete_old_versions(
    root: &Directory,
    current: &str,
    previous: Option<&OsStr>,
    keep: usize,
) -> Result<(), InstallError> {
    let names = root.names()?;
    let mut older: Vec<&OsStr> = names
        .iter()
        .map(|name| name.as_os_str())
        .filter(|name| serial_of(name).is_some() && *name != OsStr::new(current))
        .collect();
    older.sort_unstable_by_key(|name| std::cmp::Reverse((Some(*name) == previous, *name)));
    older
        .into_iter()
        .skip(keep)
        .try_for_each(|name| delete(root, name))
}

/// Renames a version first, so that a folder with the name of a version is always complete.
pub(super) fn delete(root: &Directory, name: &OsStr) -> Result<(), InstallError> {
    let mut deleted = std::ffi::OsString::from(DELETED);
    deleted.push(name);
    root.rename(name, &deleted)?;
    crate::fault::crash_at("old version renamed");
    root.remove_all(&deleted)
}

/// The serial number in the name of a version; `None` if the name has another form.
pub(super) fn serial_of(name: &OsStr) -> Option<u64> {
    let digits = |text: &str| !text.is_empty() && text.bytes().all(|byte| byte.is_ascii_digit());
    let (serial, revision) = name.to_str()?.split_once("-r")?;
    (digits(serial) && digits(revision)).then_some(())?;
    // Serial numbers stay far below this limit; higher ones were not created by an agent.
    serial.parse::<u32>().ok().map(u64::from)
}

/// Splits a path into its folders and the file's name.
pub(super) fn split(path: &Path) -> (Vec<&OsStr>, &OsStr) {
    let mut parts: Vec<&OsStr> = path.iter().collect();
    let name = parts.pop().unwrap_or_default();
    (parts, name)
}

/// Otherwise, a file names the version in use.
pub(super) const HAS_LINKS: bool = !cfg!(windows);
const LINK: &str = if HAS_LINKS { CURRENT } else { ".version" };
const STAGING: &str = ".new-";
const DELETED: &str = ".gone-";
const NEW_LINK: &str = ".current-new";
