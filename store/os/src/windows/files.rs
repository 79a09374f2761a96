//! Creating and renaming files on Windows.

use std::{
    fs::{self, File, OpenOptions},
    io,
    os::windows::fs::OpenOptionsExt as _,
    path::Path,
    time::{Duration, Instant},
};

use windows_sys::Win32::{
    Foundation::{
        ERROR_ACCESS_DENIED, ERROR_LOCK_VIOLATION, ERROR_SHARING_VIOLATION, GENERIC_WRITE,
    },
    Storage::FileSystem::{FILE_FLAG_BACKUP_SEMANTICS, FILE_FLAG_OPEN_REPARSE_POINT, READ_CONTROL},
};

use crate::{
    Access, Owner,
    platform::{
        descriptor::{Descriptor, Object},
        ffi,
    },
};

/// Options that write. A new file inherits the permissions of its folder, so they suit only files without content, such as locks.
pub fn write_options(_mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    options
}

/// Creates a file with the DACL for this mode. Fails if it exists.
pub fn create_file(path: impl AsRef<Path>, mode: u32) -> io::Result<File> {
    ffi::create_file(path.as_ref(), descriptor(mode, Object::File).as_deref())
}

pub(crate) fn create_folder(path: &Path, mode: u32) -> io::Result<()> {
    ffi::create_folder(path, descriptor(mode, Object::Folder).as_deref())
}

/// Gives a new file the DACL of the one that it replaces, if that exists.
pub(crate) fn copy_permissions(old: &Path, new: &File) -> io::Result<()> {
    match open_entry(old, READ_CONTROL) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        old => ffi::set_file_security(new, &Descriptor::read(&old?)?.to_bytes()),
    }
}

/// Only a handle that may write can be flushed.
pub(crate) fn open_to_sync(folder: &Path) -> io::Result<File> {
    open_entry(folder, GENERIC_WRITE)
}

pub(crate) fn rename(from: &Path, to: &Path) -> io::Result<()> {
    while_open(|| fs::rename(from, to))
}

/// Opens a file, a folder or a link itself.
pub(crate) fn open_entry(path: &Path, rights: u32) -> io::Result<File> {
    entry_options(rights).open(path)
}

pub(crate) fn entry_options(rights: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    let flags = FILE_FLAG_BACKUP_SEMANTICS | FILE_FLAG_OPEN_REPARSE_POINT;
    options.access_mode(rights).custom_flags(flags);
    options
}

/// Repeats an operation for a while if another program may have the file open, as virus scanners do with every new one.
pub(crate) fn while_open<T>(mut operation: impl FnMut() -> io::Result<T>) -> io::Result<T> {
    let deadline = Instant::now() + OPEN_TIMEOUT;
    loop {
        let error = match operation() {
            Err(error) => error,
            done => return done,
        };
        // A rename over an open file is denied.
        let is_open = is_sharing_violation(&error);
        if !is_open && code(&error) != ERROR_ACCESS_DENIED {
            return Err(error);
        }
        if Instant::now() >= deadline {
            let why = "another program has it open; close it there, or stop that program";
            return Err(if is_open {
                io::Error::new(io::ErrorKind::ResourceBusy, why)
            } else {
                error
            });
        }
        std::thread::sleep(RETRY_DELAY);
    }
}

pub(crate) fn is_sharing_violation(error: &io::Error) -> bool {
    [ERROR_SHARING_VIOLATION, ERROR_LOCK_VIOLATION].contains(&code(error))
}

fn code(error: &io::Error) -> u32 {
    error.raw_os_error().unwrap_or(0).cast_unsigned()
}

fn descriptor(mode: u32, object: Object) -> Option<Vec<u8>> {
    let owner = Owner::current();
    Descriptor::of(Access { owner, mode }, object).map(|it| it.to_bytes())
}

const OPEN_TIMEOUT: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(20);
