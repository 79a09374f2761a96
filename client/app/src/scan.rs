//! Reads the files of an app from the disk.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_client::limits;
use holdfast_os::{Access, Directory, Owner, windows_names::folded};
use zeroize::Zeroizing;

use crate::{
    AppError, Changes, Entry, Kind, Manifest, Owners, Scope,
    manifest::check_limits,
    scope::is_plain,
    windows_path::{self, is_windows, shown},
};

/// What is on the disk.
#[derive(Default)]
pub struct Scan {
    /// Without names of contents.
    pub manifest: Manifest,
    /// Of the files that differ from the known ones.
    pub contents: Contents,
    /// The paths that an app cannot contain, with what they are. If such a path is known, the manifest has its known entry.
    pub refused: BTreeMap<String, &'static str>,
    /// The files that also have other names, which may be outside the app.
    pub hard_links: BTreeSet<String>,
}

/// Contents by their digests.
pub type Contents = BTreeMap<String, Zeroizing<Vec<u8>>>;

pub(crate) struct Scanner<'a> {
    pub(crate) scope: &'a Scope,
    known: &'a Manifest,
    /// The known paths of Windows, by their folded forms.
    spellings: BTreeMap<String, &'a String>,
    scan: Scan,
    bytes: u64,
    owners: Owners,
    names: BTreeMap<Owner, (String, String)>,
}

/// Follows no link. A path of the scope that does not exist is left out.
pub fn scan(scope: &Scope, known: &Manifest) -> Result<Scan, AppError> {
    let of_windows = known.entries.keys().filter(|path| is_windows(path));
    let mut scanner = Scanner {
        scope,
        known,
        spellings: of_windows.map(|path| (folded(path), path)).collect(),
        scan: Scan::default(),
        bytes: 0,
        owners: Owners::by_name(),
        names: BTreeMap::new(),
    };
    for path in scope.paths() {
        #[cfg(windows)]
        if scope.is_in_registry(path) {
            scanner.add_key(path)?;
            continue;
        }
        scope.check_owners(path)?;
        match scope.open(path) {
            Ok((folder, name)) => scanner.add(&folder, name, path)?,
            Err(error) if error.is_not_found() => {}
            Err(error) => return Err(error.into()),
        }
    }
    Ok(scanner.scan)
}

/// Whether a package manager has put this beside a file that someone has changed. Earlier releases have stored such files.
fn is_leftover(path: &str) -> bool {
    path.rsplit_once('.')
        .is_some_and(|(_, extension)| LEFTOVERS.contains(&extension))
}

impl Scan {
    /// The known files that are now too large to store. The manifest has their known entries, so that nobody publishes them.
    pub fn overgrown(&self) -> impl Iterator<Item = &String> {
        let large = self.refused.iter().filter(|(_, what)| **what == TOO_LARGE);
        large
            .map(|(path, _)| path)
            .filter(|path| self.manifest.entries.contains_key(*path))
    }

    /// What makes the disk equal to `wanted`. That replaces the overgrown files, too.
    pub fn changes_to(&self, wanted: &Manifest) -> Changes {
        let mut changes = self.manifest.changes_to(wanted);
        for path in self.overgrown() {
            changes.insert(path.clone(), wanted.entries.get(path).cloned());
        }
        changes
    }

    /// Names the refused paths.
    pub fn refusal(&self) -> Option<String> {
        let named = self.refused.iter().take(MAX_NAMED);
        let mut named: Vec<_> = named
            .map(|(path, what)| {
                if is_windows(path) {
                    format!("{} is {what}", shown(path))
                } else {
                    format!("{} is {what}", path.escape_debug())
                }
            })
            .collect();
        if self.refused.len() > MAX_NAMED {
            named.push(format!("and {} more", self.refused.len() - MAX_NAMED));
        }
        (!named.is_empty()).then(|| named.join(", "))
    }
}

impl Scanner<'_> {
    fn add(&mut self, folder: &Directory, name: &str, path: &str) -> Result<(), AppError> {
        let found = self.scope.contains(path).then(|| folder.stat(name));
        let Some(found) = found.transpose()?.flatten() else {
            return Ok(());
        };
        // Below ProgramData, every user may create files.
        #[cfg(windows)]
        if found.is_foreign(self.scope.owner()?.map(|it| it.uid)) {
            self.refuse(path, "owned by another user (see `icacls /setowner`)");
            return Ok(());
        }
        let kind = match self.read(folder, name, found, path)? {
            Some(Ok(kind)) => kind,
            Some(Err(what)) => {
                self.refuse(path, what);
                return Ok(());
            }
            None => return Ok(()),
        };
        if found.is_file() && found.has_hard_links {
            self.scan.hard_links.insert(path.to_owned());
        }
        self.add_entry(path, kind, found.access)?;
        if found.is_dir() {
            self.add_folder(&folder.enter(name)?, path)
        } else {
            Ok(())
        }
    }

    pub(crate) fn refuse(&mut self, path: &str, what: &'static str) {
        self.scan.refused.insert(path.to_owned(), what);
        let unchanged = self
            .known
            .entries
            .get(path)
            .map(|entry| (path.to_owned(), entry.clone()));
        self.scan.manifest.entries.extend(unchanged);
    }

    pub(crate) fn add_entry(
        &mut self,
        path: &str,
        kind: Kind,
        access: Access,
    ) -> Result<(), AppError> {
        let known = self.known.entries.get(path);
        let (mode, (user, group)) = if is_windows(path) {
            (
                mode_on_windows(&kind, access, known),
                (ADMINISTRATORS.to_owned(), ADMINISTRATORS.to_owned()),
            )
        } else {
            (
                kind.allowed(access.mode),
                self.names_of(access.owner, known),
            )
        };
        let entry = Entry {
            mode,
            kind,
            user,
            group,
            captured_by: None,
            echoes: None,
        };
        self.scan.manifest.entries.insert(path.to_owned(), entry);
        check_limits(self.scan.manifest.entries.len(), self.bytes)
    }

    pub(crate) fn add_content(&mut self, path: &str, content: Zeroizing<Vec<u8>>) -> Kind {
        self.bytes += content.len() as u64;
        let kind = Kind::of(&content);
        if let Kind::File(digest, _) = &kind
            && self
                .known
                .entries
                .get(path)
                .is_none_or(|known| known.kind != kind)
        {
            self.scan.contents.insert(digest.clone(), content);
        }
        kind
    }

    /// On Windows, a name that differs from a known one only in its case is that one.
    pub(crate) fn spelled(&self, path: String) -> String {
        let known = is_windows(&path)
            .then(|| self.spellings.get(&folded(&path)))
            .flatten();
        known.map_or(path, |known| (*known).clone())
    }

    fn add_folder(&mut self, folder: &Directory, path: &str) -> Result<(), AppError> {
        for name in folder.names()? {
            let below = self.spelled(format!("{path}/{}", name.to_string_lossy()));
            if is_leftover(&below) && !self.known.entries.contains_key(&below) {
                continue;
            }
            match name.to_str().filter(|_| is_plain(&below)) {
                Some(_)
                    if is_windows(path)
                        && !windows_path::is_valid(&below)
                        && self.scope.contains(&below) =>
                {
                    self.refuse(&below, "named like a device or a short name of Windows");
                }
                Some(name) => self.add(folder, name, &below)?,
                None if self.scope.contains(&below) => {
                    self.scan.refused.insert(below, "not named in plain UTF-8");
                }
                None => {}
            }
        }
        Ok(())
    }

    /// `None` if it has just been removed. An inner error says what it is instead of a setting.
    fn read(
        &mut self,
        folder: &Directory,
        name: &str,
        found: holdfast_os::Entry,
        path: &str,
    ) -> Result<Option<Result<Kind, &'static str>>, AppError> {
        if found.is_dir() {
            return Ok(Some(Ok(Kind::Folder)));
        }
        if found.is_link() && is_windows(path) {
            return Ok(Some(Err("a link or a junction")));
        }
        if found.is_link() {
            let target = folder
                .link(name)?
                .map(|it| it.into_os_string().into_string());
            return Ok(target.map(|it| {
                it.map(Kind::Link)
                    .or(Err("a link whose target is not UTF-8"))
            }));
        }
        if let Some(what) = refusal(name, found) {
            return Ok(Some(Err(what)));
        }
        let Some((opened, content)) = folder.read(name)? else {
            return Ok(None);
        };
        let content = Zeroizing::new(content);
        if let Some(what) =
            refusal(name, opened).or(content.starts_with(SQLITE).then_some(DATABASE))
        {
            return Ok(Some(Err(what)));
        }
        Ok(Some(Ok(self.add_content(path, content))))
    }

    /// Another node may spell the same owner differently.
    fn names_of(&mut self, owner: Owner, known: Option<&Entry>) -> (String, String) {
        match known.filter(|known| self.owners.of("", known).is_ok_and(|it| it == owner)) {
            Some(known) => (known.user.clone(), known.group.clone()),
            None => self
                .names
                .entry(owner)
                .or_insert_with(|| owner.names())
                .clone(),
        }
    }
}

/// Each node has its own DACLs, so an entry only says whether it is private. It becomes so with a new content, and stays so.
fn mode_on_windows(kind: &Kind, found: Access, known: Option<&Entry>) -> u32 {
    let is_private = match known {
        Some(known) if known.mode & 0o007 == 0 => true,
        Some(known) if known.kind == *kind => false,
        _ => found.is_private(),
    };
    let public = if *kind == Kind::Folder { 0o755 } else { 0o644 };
    if is_private { public & 0o700 } else { public }
}

fn refusal(name: &str, found: holdfast_os::Entry) -> Option<&'static str> {
    let extension = name.rsplit_once('.').map_or("", |(_, extension)| extension);
    match extension.to_ascii_lowercase().as_str() {
        _ if !found.is_file() => Some("a socket, pipe or device"),
        "log" => Some("a log"),
        "pid" => Some("the id of a process"),
        "sqlite" | "sqlite3" | "db-wal" | "db-shm" | "sqlite-wal" | "sqlite-shm" | "rdb"
        | "aof" | "tdb" | "ldb" | "mdb" | "mdf" | "ldf" | "ibd" => Some(DATABASE),
        "gz" | "1" if name.contains(".log.") => Some("a log"),
        _ if found.size > limits::VALUE_BYTES as u64 => Some(TOO_LARGE),
        _ => None,
    }
}

/// The owner of all entries on Windows.
const ADMINISTRATORS: &str = "S-1-5-32-544";
const DATABASE: &str = "a database";
const TOO_LARGE: &str = "larger than 1 MiB";
const SQLITE: &[u8] = b"SQLite format 3\0";
const LEFTOVERS: [&str; 14] = [
    "dpkg-dist",
    "dpkg-old",
    "dpkg-bak",
    "dpkg-backup",
    "dpkg-remove",
    "ucf-dist",
    "ucf-old",
    "ucf-new",
    "merge-error",
    "rpmnew",
    "rpmsave",
    "rpmorig",
    "pacnew",
    "pacsave",
];
const MAX_NAMED: usize = 10;

#[cfg(all(test, unix))]
mod tests {
    use super::*;

    #[test]
    fn a_leftover_of_a_package_counts_only_if_it_is_stored() {
        let root = tempfile::tempdir().unwrap();
        std::fs::create_dir(root.path().join("shop")).unwrap();
        for name in ["a", "a.dpkg-dist", "a.dpkg-remove", "a.rpmnew"] {
            std::fs::write(root.path().join("shop").join(name), "1").unwrap();
        }
        let scope = Scope::of_path(root.path(), "/shop");
        let mut stored = scan(&scope, &Manifest::default()).unwrap().manifest;
        assert_eq!(Vec::from_iter(stored.entries.keys()), ["/shop", "/shop/a"]);
        let entry = stored.entries["/shop/a"].clone();
        stored.entries.insert("/shop/a.rpmnew".to_owned(), entry);
        assert_eq!(
            scan(&scope, &stored).unwrap().manifest.entries,
            stored.entries
        );
    }
}
