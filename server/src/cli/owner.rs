//! Root works in a folder of another user with the rights of that user.
//!
//! The owner of a node's folder decides where its links lead, where backups go and which commands the node runs. The
//! user changes for the whole process, so only the commands of `kvd` do this. Where root keeps its rights, it refuses settings that
//! another user can change.

use std::{
    ffi::CString,
    fs::{self, File, Metadata},
    io,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use holdfast_kernel::dir::{CONFIGURATION, DATA, DirError, TLS, files::failed, refuse_nested};
use holdfast_os::guarded_fs;
use nix::unistd::{self, Gid, Uid, User};

use super::service_dir;

/// While this exists, a process of root has the rights of a folder's owner. It has no effect for other users.
pub(crate) struct AsOwner {
    path: PathBuf,
    /// `path` may refer to this descriptor.
    _folder: Option<File>,
    /// The rights to return to.
    root: Option<Rights>,
}

impl AsOwner {
    /// Like [`Self::of`], for a folder that may not exist yet.
    pub(crate) fn of_new_node(dir: &Path) -> Result<Self, DirError> {
        refuse_nested(dir)?;
        Self::of_new(dir)?.with_trusted_settings(dir)
    }

    /// For a folder without settings, which may not exist yet.
    pub(crate) fn of_new(dir: &Path) -> Result<Self, DirError> {
        if guarded_fs::is_shared(dir) {
            guarded_fs::create_dir_all(dir, 0o700).map_err(failed("could not create", dir))?;
        }
        Self::of_any(dir)
    }

    /// For the folder of a node.
    pub(crate) fn of(dir: &Path) -> Result<Self, DirError> {
        Self::of_any(dir)?.with_trusted_settings(dir)
    }

    /// Only fails if the process still has the rights of root.
    fn with_trusted_settings(self, dir: &Path) -> Result<Self, DirError> {
        check_settings(&self.path).map_err(failed("could not use", dir))?;
        Ok(self)
    }

    fn of_any(dir: &Path) -> Result<Self, DirError> {
        let mut this = Self {
            path: dir.to_owned(),
            _folder: None,
            root: None,
        };
        if !guarded_fs::is_shared(dir) {
            return Ok(this);
        }
        match this.enter(dir) {
            Ok(()) => Ok(this),
            Err(error) if error.kind() == io::ErrorKind::NotFound => Err(DirError::Missing {
                path: dir.to_owned(),
            }),
            Err(error) => Err(failed("could not use", dir)(error)),
        }
    }

    /// The path to use for the folder.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Runs something that uses no file in the folder.
    pub(crate) fn as_caller<T>(&self, run: impl FnOnce() -> T) -> io::Result<T> {
        let Some(root) = &self.root else {
            return Ok(run());
        };
        let owner = Rights::current()?;
        root.assume()?;
        let result = run();
        owner.assume().map(|()| result)
    }

    /// Gives up the rights of root permanently, also for child processes.
    pub(crate) fn make_permanent(&mut self) -> io::Result<()> {
        if self.root.take().is_some() {
            let Rights { user, group, .. } = Rights::current()?;
            unistd::setresgid(group, group, group)?;
            unistd::setresuid(user, user, user)?;
        }
        Ok(())
    }

    fn enter(&mut self, dir: &Path) -> io::Result<()> {
        let inside = guarded_fs::entry(dir.join(CONFIGURATION))?;
        let folder = File::open(inside.as_ref().with_file_name("."))?;
        let pinned = PathBuf::from(format!("/proc/self/fd/{}", folder.as_raw_fd()));
        let meta = folder.metadata()?;
        let is_service = service_dir::is(dir);
        let is_roots = |name| {
            let found = pinned.join(name).symlink_metadata();
            found.is_ok_and(|found| found.is_dir() && found.uid() == 0)
        };
        // The owner of the folder could not open a node that root has created in it.
        let stays_root = meta.uid() == 0 || (!is_service && is_roots(TLS) && is_roots(DATA));
        let needs_descriptor = if !stays_root {
            if is_service {
                service_dir::restore_owner()?;
            }
            self.root = Some(Rights::current()?);
            Rights::of_owner(&meta)?.assume()?;
            // The owner may have no access to the folders above.
            !std::path::absolute(dir)?.is_dir()
        } else {
            // That helps only if another user could exchange the folder, but not its content.
            !guarded_fs::is_shared(&pinned.join(CONFIGURATION))
        };
        if needs_descriptor {
            tracing::info!("{} stands for {}", pinned.display(), dir.display());
            (self.path, self._folder) = (pinned, Some(folder));
        }
        Ok(())
    }
}

impl Drop for AsOwner {
    fn drop(&mut self) {
        if let Some(root) = &self.root {
            // After a failure, the process has fewer rights.
            drop(root.assume());
        }
    }
}

/// Refuses the settings and command files in a folder, and the folder itself.
fn check_settings(folder: &Path) -> io::Result<()> {
    guarded_fs::check_trusted(&folder.join(CONFIGURATION))?;
    for entry in fs::read_dir(folder).into_iter().flatten() {
        let path = entry?.path();
        if path.extension().is_some_and(|it| it == "toml") {
            guarded_fs::check_trusted(&path)?;
        }
    }
    Ok(())
}

struct Rights {
    user: Uid,
    group: Gid,
    groups: Vec<Gid>,
}

impl Rights {
    fn current() -> io::Result<Self> {
        Ok(Self {
            user: Uid::effective(),
            group: Gid::effective(),
            groups: unistd::getgroups()?,
        })
    }

    fn of_owner(folder: &Metadata) -> io::Result<Self> {
        let user = Uid::from_raw(folder.uid());
        let (group, groups) = match User::from_uid(user) {
            Ok(Some(User { name, gid, .. })) => {
                (gid, unistd::getgrouplist(&CString::new(name)?, gid)?)
            }
            // A user without an account, as in containers, does not get the group of root.
            _ if folder.gid() == 0 => (Gid::from_raw(NO_GROUP), Vec::new()),
            _ => (Gid::from_raw(folder.gid()), Vec::new()),
        };
        Ok(Self {
            user,
            group,
            groups,
        })
    }

    fn assume(&self) -> io::Result<()> {
        let changed = unistd::seteuid(Uid::from_raw(0))
            .and_then(|()| unistd::setgroups(&self.groups))
            .and_then(|()| unistd::setegid(self.group))
            .and_then(|()| unistd::seteuid(self.user));
        // A change of the user resets this.
        holdfast_client::forbid_core_dumps();
        changed.map_err(|error| {
            let user = self.user;
            io::Error::other(format!(
                "could not change to user {user} ({error}); run the command as that user"
            ))
        })
    }
}

const NO_GROUP: u32 = 65_534;
