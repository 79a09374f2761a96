//! Changes in folders, from inotify.

use std::{
    collections::{BTreeMap, BTreeSet},
    ffi::OsStr,
    io,
    mem::MaybeUninit,
    os::unix::ffi::OsStrExt as _,
    path::{Path, PathBuf},
};

use rustix::fs::inotify::{self, CreateFlags, ReadFlags, WatchFlags};
use tokio::net::unix::pipe;

/// Watches folders, without their subfolders.
pub struct FolderWatcher {
    /// Read like a pipe.
    fd: pipe::Receiver,
    folders: BTreeMap<i32, PathBuf>,
    /// The files that were modified, and not closed since.
    open: BTreeSet<PathBuf>,
}

impl FolderWatcher {
    /// Needs a runtime.
    pub fn new() -> io::Result<Self> {
        let fd = inotify::init(CreateFlags::CLOEXEC | CreateFlags::NONBLOCK)?;
        Ok(Self {
            fd: pipe::Receiver::from_owned_fd_unchecked(fd)?,
            folders: BTreeMap::new(),
            open: BTreeSet::new(),
        })
    }

    /// Adds a folder. It may have been added before.
    pub fn watch(&mut self, folder: &Path) -> io::Result<()> {
        let writes = WatchFlags::MODIFY | WatchFlags::CLOSE_WRITE | WatchFlags::ATTRIB;
        let names = WatchFlags::CREATE | WatchFlags::DELETE | WatchFlags::MOVE;
        let flags = writes | names | WatchFlags::DONT_FOLLOW | WatchFlags::ONLYDIR;
        let id = inotify::add_watch(&self.fd, folder, flags)?;
        self.folders.insert(id, folder.to_owned());
        Ok(())
    }

    /// Waits for changes, and returns their paths. Can be cancelled.
    pub async fn changed(&mut self) -> io::Result<BTreeSet<PathBuf>> {
        loop {
            self.fd.readable().await?;
            // All events are read below, so only a later one makes it readable again.
            let _ = self
                .fd
                .try_io(|| Err::<(), _>(io::ErrorKind::WouldBlock.into()));
            let changes = self.take_changes();
            if !changes.is_empty() {
                return Ok(changes);
            }
        }
    }

    /// The paths that have changed since the last call. If events were lost, these are all folders.
    pub fn take_changes(&mut self) -> BTreeSet<PathBuf> {
        let (mut changes, mut buffer) = (BTreeSet::new(), [MaybeUninit::uninit(); BUFFER_BYTES]);
        let mut events = inotify::Reader::new(&self.fd, &mut buffer);
        while let Ok(event) = events.next() {
            let flags = event.events();
            if flags.contains(ReadFlags::QUEUE_OVERFLOW) {
                self.open.clear();
                changes.extend(self.folders.values().cloned());
            }
            let Some(mut path) = self.folders.get(&event.wd()).cloned() else {
                continue;
            };
            path.extend(
                event
                    .file_name()
                    .map(|name| OsStr::from_bytes(name.to_bytes())),
            );
            if flags.contains(ReadFlags::IGNORED) {
                self.folders.remove(&event.wd());
            } else if flags.contains(ReadFlags::MODIFY) {
                self.open.insert(path.clone());
            } else if !flags.contains(ReadFlags::ATTRIB) {
                self.open.remove(&path);
            }
            changes.insert(path);
        }
        changes
    }

    /// Whether a program has modified a file and not closed it, as far as the changes were taken.
    pub fn is_being_written(&self, file: &Path) -> bool {
        self.open.contains(file)
    }
}

const BUFFER_BYTES: usize = 8 * 1024;
