//! An open directory. It and the directories above it cannot be renamed or deleted while it is open, so its path keeps
//! leading to it. Links and junctions are not followed.

use std::{
    ffi::{OsStr, OsString},
    fs::{self, File},
    io::{self, Read as _},
    os::windows::fs::OpenOptionsExt as _,
    path::{Component, Path, PathBuf},
    sync::Arc,
    time::SystemTime,
};

use windows_sys::Win32::{
    Foundation::GENERIC_READ,
    Storage::FileSystem::{
        DELETE, FILE_READ_ATTRIBUTES, FILE_SHARE_READ, FILE_SHARE_WRITE, FILE_TRAVERSE,
        FILE_WRITE_ATTRIBUTES, FILE_WRITE_DATA, READ_CONTROL, WRITE_DAC,
    },
};

use super::{
    AccountId, ForeignOwner,
    descriptor::{Descriptor, Object},
    ffi,
    owner::is_foreign,
};
use crate::{
    Access, DirectoryError, Owner,
    directory_error::failed,
    files::{self, open_entry, while_open},
    windows_names,
};

/// An open directory.
pub struct Directory {
    /// From its drive down to itself.
    pins: Vec<Arc<File>>,
    path: PathBuf,
}

/// The metadata of a name in a directory.
#[derive(Clone, Copy, Debug)]
pub struct Entry {
    /// What its DACL amounts to.
    pub access: Access,
    /// Its size in bytes.
    pub size: u64,
    /// Whether the same file has other names, too.
    pub has_hard_links: bool,
    kind: fs::FileType,
    owner: Option<AccountId>,
}

impl Directory {
    /// Opens the directory at an absolute path.
    pub fn open(path: &Path) -> Result<Self, DirectoryError> {
        Self::walk(path, None)
    }

    /// Like [`Self::open`], but creates missing directories, and refuses those of other users than the one in `access`.
    pub fn create(path: &Path, access: Access) -> Result<Self, DirectoryError> {
        let directory = Self::walk(path, Some(access))?;
        match ForeignOwner::of(path, Some(access.owner.uid)) {
            Some(owner) => Err(failed(path, "use")(owner)),
            None => Ok(directory),
        }
    }

    fn walk(path: &Path, create: Option<Access>) -> Result<Self, DirectoryError> {
        if !path.is_absolute() || path.components().any(|it| it == Component::ParentDir) {
            return Err(DirectoryError::Unusable {
                path: path.to_owned(),
                why: "does not begin with a drive, or contains `..`; use an absolute path",
            });
        }
        let (Some(parent), Some(name)) = (path.parent(), path.file_name()) else {
            return Self::pin(Vec::new(), path.to_owned());
        };
        let of_parents = Access {
            owner: Owner::current(),
            mode: 0o755,
        };
        let parent = Self::walk(parent, create.and(Some(of_parents)))?;
        match (parent.enter(name), create) {
            (Err(error), Some(access)) if error.is_not_found() => parent.make(name, access),
            (entered, _) => entered,
        }
    }

    fn pin(mut pins: Vec<Arc<File>>, path: PathBuf) -> Result<Self, DirectoryError> {
        let mut options = files::entry_options(INSPECT | FILE_TRAVERSE);
        options.share_mode(FILE_SHARE_READ | FILE_SHARE_WRITE);
        let opened = while_open(|| options.open(&path)).map_err(failed(&path, "open"))?;
        let kind = opened
            .metadata()
            .map_err(failed(&path, "inspect"))?
            .file_type();
        if !kind.is_dir() {
            let why = if kind.is_symlink() {
                "is a link or a junction, which is not followed; use the path of the directory"
            } else {
                "is not a directory; move it away"
            };
            return Err(DirectoryError::Unusable { path, why });
        }
        pins.push(Arc::new(opened));
        Ok(Self { pins, path })
    }

    /// Opens a subdirectory.
    pub fn enter(&self, name: impl AsRef<OsStr>) -> Result<Self, DirectoryError> {
        Self::pin(self.pins.clone(), self.path.join(name.as_ref()))
    }

    /// Creates a subdirectory.
    pub fn make(&self, name: impl AsRef<OsStr>, access: Access) -> Result<Self, DirectoryError> {
        let path = self.new_path(name.as_ref())?;
        let descriptor = Descriptor::of(access, Object::Folder).map(|it| it.to_bytes());
        let create = || {
            ffi::create_folder(&path, descriptor.as_deref())?;
            match descriptor {
                Some(_) => Ok(()),
                None => grant(
                    &open_entry(&path, READ_CONTROL | WRITE_DAC)?,
                    access,
                    Object::Folder,
                ),
            }
        };
        create().map_err(failed(&path, "create"))?;
        self.enter(name)
    }

    /// Sets its DACL. Those of its entries stay.
    pub fn set_access(&self, access: Access) -> Result<(), DirectoryError> {
        let set = |descriptor: Descriptor| {
            ffi::set_file_security(&open_entry(&self.path, WRITE_DAC)?, &descriptor.to_bytes())
        };
        let set = Descriptor::of(access, Object::Folder).map_or(Ok(()), set);
        set.map_err(failed(&self.path, "set the permissions of"))
    }

    /// Creates a file to write, which has its DACL from the start.
    pub fn create_file(
        &self,
        name: impl AsRef<OsStr>,
        access: Access,
    ) -> Result<File, DirectoryError> {
        let file = self.create_with(name.as_ref(), Descriptor::of(access, Object::File))?;
        if access.is_world_writable() {
            grant(&file, access, Object::File)
                .map_err(failed(&self.path.join(name.as_ref()), "create"))?;
        }
        Ok(file)
    }

    /// Like [`Self::create_file`], with the DACL of the file `old` that it will replace, or else that of this directory. A
    /// private file takes these only if they are private, too.
    pub fn create_successor(
        &self,
        name: impl AsRef<OsStr>,
        old: impl AsRef<OsStr>,
        access: Access,
    ) -> Result<File, DirectoryError> {
        let old = open_entry(&self.path.join(old.as_ref()), INSPECT);
        let Ok(mut old) = old.and_then(|it| Descriptor::read(&it)) else {
            return self.create_file(name, self.inherited_if_possible(access)?);
        };
        let (account, was_private) = (access.owner.uid, old.access(Object::File).is_private());
        if is_foreign(old.owner, Some(account)) || (access.is_private() && !was_private) {
            let mode = if was_private {
                access.mode & !0o007
            } else {
                access.mode
            };
            return self.create_file(name, self.inherited_if_possible(Access { mode, ..access })?);
        }
        // The new file has another owner, and an owner can always give itself access.
        if old.owner == Some(account) || (was_private && !old.names(account)) {
            old.grant(access, Object::File);
        }
        self.create_with(name.as_ref(), Some(old))
    }

    /// The access with which a new entry inherits the DACL of this directory, unless a private one would so become public.
    pub fn inherited_if_possible(&self, access: Access) -> Result<Access, DirectoryError> {
        let inherits = !access.is_private() || self.access()?.is_private();
        let mode = if inherits {
            access.mode | 0o002
        } else {
            access.mode
        };
        Ok(Access { mode, ..access })
    }

    fn create_with(
        &self,
        name: &OsStr,
        descriptor: Option<Descriptor>,
    ) -> Result<File, DirectoryError> {
        let (path, descriptor) = (self.new_path(name)?, descriptor.map(|it| it.to_bytes()));
        ffi::create_file(&path, descriptor.as_deref()).map_err(failed(&path, "create"))
    }

    /// Reads a file and its metadata; `None` if it does not exist. The content is empty if it is not a regular file.
    pub fn read(
        &self,
        name: impl AsRef<OsStr>,
    ) -> Result<Option<(Entry, Vec<u8>)>, DirectoryError> {
        let path = self.path.join(name.as_ref());
        let read = while_open(|| {
            let (mut file, mut content) = (open_entry(&path, GENERIC_READ)?, Vec::new());
            let entry = Entry::of(&file)?;
            if entry.is_file() {
                file.read_to_end(&mut content)?;
            }
            Ok((entry, content))
        });
        unless_missing(read).map_err(failed(&path, "read"))
    }

    /// Metadata of an entry; links are not followed.
    pub fn stat(&self, name: impl AsRef<OsStr>) -> Result<Option<Entry>, DirectoryError> {
        let path = self.path.join(name.as_ref());
        let entry = while_open(|| Entry::of(&open_entry(&path, INSPECT)?));
        unless_missing(entry).map_err(failed(&path, "inspect"))
    }

    /// The target of a link or junction; `None` if the entry is neither, or does not exist.
    pub fn link(&self, name: impl AsRef<OsStr>) -> Result<Option<PathBuf>, DirectoryError> {
        let path = self.path.join(name.as_ref());
        let target = path.is_symlink().then(|| fs::read_link(&path));
        target.transpose().map_err(failed(&path, "inspect"))
    }

    /// Always fails.
    pub fn create_link(&self, name: &str, _target: &str) -> Result<(), DirectoryError> {
        let (path, why) = (
            self.path.join(name),
            "is a link, which is not created on Windows",
        );
        Err(DirectoryError::Unusable { path, why })
    }

    /// Does nothing here.
    pub fn set_link_owner(&self, _name: &str, _owner: Owner) -> Result<(), DirectoryError> {
        Ok(())
    }

    /// Waits a moment for other programs to close a file, and fails if it still could not be replaced or deleted.
    pub fn until_replaceable(&self, name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        let path = self.path.join(name.as_ref());
        // A program or library that is loaded can be opened to delete it, but is not deleted.
        let is_code = |it: &OsStr| it.eq_ignore_ascii_case("dll") || it.eq_ignore_ascii_case("exe");
        let write = if path.extension().is_some_and(is_code) {
            FILE_WRITE_DATA
        } else {
            0
        };
        let opened =
            while_open(|| open_entry(&path, DELETE | FILE_READ_ATTRIBUTES | write)?.metadata());
        match unless_missing(opened).map_err(failed(&path, "replace"))? {
            Some(found) if found.is_file() && found.permissions().readonly() => {
                let why = "is read-only; remove that attribute";
                Err(DirectoryError::Unusable { path, why })
            }
            _ => Ok(()),
        }
    }

    /// Renames an entry, replacing an existing file.
    pub fn rename(
        &self,
        from: impl AsRef<OsStr>,
        to: impl AsRef<OsStr>,
    ) -> Result<(), DirectoryError> {
        let to = self.new_path(to.as_ref())?;
        files::rename(&self.path.join(from.as_ref()), &to).map_err(failed(&to, "replace"))
    }

    /// Sets the time of a file's last change to now.
    pub fn touch(&self, name: &OsStr) -> Result<(), DirectoryError> {
        let path = self.path.join(name);
        let file = open_entry(&path, FILE_WRITE_ATTRIBUTES);
        let touched = file.and_then(|it| it.set_modified(SystemTime::now()));
        touched.map_err(failed(&path, "set the time of"))
    }

    /// Deletes a file or link, if it exists.
    pub fn remove_file(&self, name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        let path = self.path.join(name.as_ref());
        let removed = while_open(|| {
            if path.is_symlink() {
                fs::remove_dir(&path).or_else(|_| fs::remove_file(&path))
            } else {
                fs::remove_file(&path)
            }
        });
        unless_missing(removed)
            .map(drop)
            .map_err(failed(&path, "delete"))
    }

    /// Deletes a directory, unless something is in it or a program uses it.
    pub fn remove_if_empty(&self, name: &str) -> Result<(), DirectoryError> {
        use io::ErrorKind::{DirectoryNotEmpty, NotFound, ResourceBusy};
        let path = self.path.join(name);
        match while_open(|| fs::remove_dir(&path)) {
            Err(error) if matches!(error.kind(), DirectoryNotEmpty | NotFound | ResourceBusy) => {
                Ok(())
            }
            removed => removed.map_err(failed(&path, "delete")),
        }
    }

    /// Deletes an entry with everything in it, if it exists.
    pub fn remove_all(&self, name: impl AsRef<OsStr>) -> Result<(), DirectoryError> {
        let path = self.path.join(name.as_ref());
        if self.stat(&name)?.is_some_and(Entry::is_dir) {
            while_open(|| fs::remove_dir_all(&path)).map_err(failed(&path, "delete"))
        } else {
            self.remove_file(name)
        }
    }

    /// The names of all entries.
    pub fn names(&self) -> Result<Vec<OsString>, DirectoryError> {
        let names =
            fs::read_dir(&self.path).and_then(|all| all.map(|it| Ok(it?.file_name())).collect());
        names.map_err(failed(&self.path, "list"))
    }

    /// Syncs the list of entries.
    pub fn sync(&self) -> Result<(), DirectoryError> {
        crate::sync_folder(&self.path).map_err(failed(&self.path, "sync"))
    }

    /// What its DACL amounts to.
    pub fn access(&self) -> Result<Access, DirectoryError> {
        Ok(self.descriptor()?.access(Object::Folder))
    }

    /// The path by which it was opened.
    pub fn path(&self) -> &Path {
        &self.path
    }

    fn descriptor(&self) -> Result<Descriptor, DirectoryError> {
        let own = self.pins.last().expect("a directory pins itself");
        Descriptor::read(own).map_err(failed(&self.path, "inspect"))
    }

    fn new_path(&self, name: &OsStr) -> Result<PathBuf, DirectoryError> {
        let path = self.path.join(name);
        if windows_names::is_storable(&name.to_string_lossy()) {
            Ok(path)
        } else {
            Err(DirectoryError::Unusable {
                path,
                why: "has a name that Windows cannot store; choose another",
            })
        }
    }
}

impl Entry {
    fn of(file: &File) -> io::Result<Self> {
        let metadata = file.metadata()?;
        let object = if metadata.is_dir() {
            Object::Folder
        } else {
            Object::File
        };
        let descriptor = Descriptor::read(file)?;
        Ok(Self {
            owner: descriptor.owner,
            access: descriptor.access(object),
            size: metadata.len(),
            has_hard_links: winapi_util::file::information(file)?.number_of_links() > 1,
            kind: metadata.file_type(),
        })
    }

    /// Whether it belongs neither to a trusted user nor to this account.
    pub fn is_foreign(self, account: Option<AccountId>) -> bool {
        is_foreign(self.owner, account)
    }

    /// Whether it is a regular file.
    pub fn is_file(self) -> bool {
        self.kind.is_file()
    }

    /// Whether it is a link or a junction.
    pub fn is_link(self) -> bool {
        self.kind.is_symlink()
    }

    /// Whether it is a directory, and not a link to one.
    pub fn is_dir(self) -> bool {
        self.kind.is_dir()
    }
}

/// An inherited DACL may give rights only to the creator of a file, which is not the service here.
fn grant(file: &File, access: Access, object: Object) -> io::Result<()> {
    let inherited = Descriptor::read(file)?;
    let mut descriptor = inherited.clone();
    descriptor.grant(access, object);
    match descriptor.to_bytes() {
        same if same == inherited.to_bytes() => Ok(()),
        changed => ffi::set_file_security(file, &changed),
    }
}

fn unless_missing<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(None),
        result => result.map(Some),
    }
}

/// These rights conflict with no other program's use of a file.
const INSPECT: u32 = FILE_READ_ATTRIBUTES | READ_CONTROL;
