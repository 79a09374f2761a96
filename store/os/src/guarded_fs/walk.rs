//! Resolves a path for root, one open folder after the other, and notes who could have redirected it.

use std::{
    ffi::{OsStr, OsString},
    fs::{File, Metadata},
    io,
    os::{
        fd::AsRawFd as _,
        unix::fs::{MetadataExt as _, fchown},
    },
    path::Path,
};

use rustix::{fs::OFlags, io::Errno};

use super::{
    Access, Location, Writers,
    rights::{Control, Inode},
};

/// Checks a path that `named_by` chose.
pub(super) fn locate(named_by: Writers, path: &Path, access: Access) -> io::Result<Location> {
    let mut walk = Walk {
        folder: Inode::top()?,
        parents: Vec::new(),
        is_shared: !named_by.is_empty(),
        redirects: Vec::new(),
    };
    walk.redirect(named_by.all, None);
    let mut rest = names(&std::path::absolute(path)?);
    let mut links = 0;
    loop {
        let name = rest.pop().unwrap_or_else(|| ".".into());
        if name == "/" {
            walk.parents.truncate(1);
        }
        if name == "/" || name == ".." {
            walk.folder = walk.parents.pop().unwrap_or(walk.folder);
            walk.end_links(&rest);
            continue;
        }
        let is_last = rest.is_empty();
        let next = match walk.folder.child(&name, OFlags::NOFOLLOW) {
            Err(error) if is_last && error.kind() == io::ErrorKind::NotFound => {
                // In a folder like /tmp, another user could create it first.
                walk.is_shared |= walk.folder.is_sticky();
                return walk.end(path, &name, None, access);
            }
            next => next?,
        };
        walk.is_shared |= next.control().is_some();
        let follows = next.meta.is_symlink() && !(is_last && access == Access::Entry);
        if !follows && is_last {
            return walk.end(path, &name, Some(next), access);
        } else if !follows {
            walk.enter(next, &rest);
        } else if !walk.is_shared && next.is_in_proc()? {
            if is_last {
                return walk.end(path, &name, Some(next), access);
            }
            walk.enter(walk.folder.child(&name, OFlags::empty())?, &rest);
        } else if links == MAX_LINKS {
            return Err(Errno::LOOP.into());
        } else {
            links += 1;
            let controls = [next.control(), walk.folder.control()];
            walk.redirect(
                controls.into_iter().flatten(),
                (!is_last).then_some(rest.len()),
            );
            rest.extend(names(&next.link_target()?));
            // A link to `.` adds no name.
            walk.end_links(&rest);
        }
    }
}

struct Walk {
    folder: Inode,
    /// The folders above `folder`, from `/` on.
    parents: Vec<Inode>,
    redirects: Vec<Redirect>,
    /// Whether another user can change anything on the way.
    is_shared: bool,
}

struct Redirect {
    control: Control,
    /// While a link to a folder is resolved: the number of names that follow it.
    names_after: Option<usize>,
}

impl Walk {
    fn redirect(&mut self, by: impl IntoIterator<Item = Control>, names_after: Option<usize>) {
        self.redirects
            .extend(by.into_iter().map(|control| Redirect {
                control,
                names_after,
            }));
    }

    /// Continues in `folder`, with the names that are left.
    fn enter(&mut self, folder: Inode, rest: &[OsString]) {
        self.is_shared |= folder.control().is_some();
        let parent = std::mem::replace(&mut self.folder, folder);
        self.parents.push(parent);
        self.end_links(rest);
    }

    /// A link that leads to a folder in the hands of its user gains that user nothing: others chose the rest.
    fn end_links(&mut self, rest: &[OsString]) {
        let stays_inside = !rest.iter().any(|name| name == "..");
        let folders = [Some(&self.folder), self.parents.last()];
        self.redirects.retain_mut(
            |Redirect {
                 control,
                 names_after,
             }| {
                let has_ended = names_after.take_if(|count| *count == rest.len()).is_some();
                let is_own = |folder| control.may_change(folder);
                !(has_ended && stays_inside && folders.into_iter().flatten().any(is_own))
            },
        );
    }

    /// Whether the user of `control` has this access without root.
    fn allows(&self, control: &Control, found: Option<&Inode>, access: Access) -> bool {
        let Some(file) = found else {
            return control.may_change(&self.folder);
        };
        // A hard link may lead to a file from any other folder.
        let is_hard_link = access != Access::Entry && file.meta.is_file() && file.meta.nlink() > 1;
        let mut folders = self.parents.iter().chain([&self.folder]);
        (control.may_change(&self.folder) && !is_hard_link)
            || control.may_change(file)
            || (access == Access::Read
                && control.may_read(file)
                && folders.all(|folder| control.may_enter(folder)))
    }

    fn end(
        mut self,
        path: &Path,
        name: &OsStr,
        found: Option<Inode>,
        access: Access,
    ) -> io::Result<Location> {
        let redirects = std::mem::take(&mut self.redirects).into_iter();
        let controls = redirects.map(|redirect| redirect.control);
        let all: Vec<_> = controls.chain(self.folder.control()).collect();
        if let Some(control) = all
            .iter()
            .find(|control| !self.allows(control, found.as_ref(), access))
        {
            let target = self.folder.path.join(name);
            return Err(match access {
                Access::Read if found.is_none() => Errno::NOENT.into(),
                Access::Read => control.refusal("read", &target),
                Access::Write | Access::Entry => control.refusal("write", &target),
            });
        }
        let found = found.map(|file| file.meta);
        let pinned = Path::new("/proc/self/fd").join(self.folder.file.as_raw_fd().to_string());
        let path = match (self.is_shared, access) {
            (true, _) if !pinned.exists() => {
                return Err(io::Error::other(
                    "root needs /proc to use a path that other users can change; mount it",
                ));
            }
            (true, _) => pinned.join(name),
            // A link keeps pointing to a file that is replaced.
            (false, Access::Write) if found.as_ref().is_some_and(Metadata::is_file) => {
                path.canonicalize()?
            }
            (false, _) => path.to_owned(),
        };
        Ok(Location {
            path,
            shown: self.folder.path.join(name),
            folder: self.is_shared.then_some(self.folder.file),
            found,
            writers: Writers { all },
        })
    }
}

pub(super) fn is_root() -> bool {
    rustix::process::geteuid().is_root()
}

/// Otherwise root would later trust content that another user chose.
pub(super) fn keep_owner(new: &File, old: &Metadata) -> io::Result<()> {
    if is_root() {
        fchown(new, Some(old.uid()), Some(old.gid()))
    } else {
        Ok(())
    }
}

/// The parts of a path, the first one last.
pub(super) fn names(path: &Path) -> Vec<OsString> {
    let names = path.iter().rev().filter(|name| *name != ".");
    names.map(OsStr::to_owned).collect()
}

/// As in the kernel.
pub(super) const MAX_LINKS: u32 = 40;
