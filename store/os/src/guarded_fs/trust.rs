//! Root takes settings, templates and programs only from where no other user can change them.
//!
//! That concerns the file, every folder above it, and every link on the way with its target. A path that has passed cannot
//! be redirected afterwards, so nothing has to stay open.

use std::{
    fs, io,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::{Path, PathBuf},
};

use rustix::{fs::OFlags, io::Errno};

use super::{
    rights::Inode,
    volumes::Volumes,
    walk::{MAX_LINKS, names},
};

/// Why root does not use a file.
#[derive(Debug, thiserror::Error)]
pub(super) enum Refusal {
    #[error(
        "root does not use {}, because {writer} can change it; make root its only writer, with `chown root` and `chmod go-w`",
        file.display()
    )]
    File { file: PathBuf, writer: String },
    #[error(
        "root does not use {}, because {writer} can change {}; let only root change that, or use another place",
        file.display(),
        above.display()
    )]
    Way {
        file: PathBuf,
        above: PathBuf,
        writer: String,
    },
}

/// Fails with a [`Refusal`], or if the path leads nowhere.
pub(super) fn check(path: &Path) -> io::Result<()> {
    let mut volumes = Volumes::of_this_process();
    let mut folder = Inode::top()?;
    let mut rest = names(&std::path::absolute(path)?);
    let mut links = 0;
    while let Some(name) = rest.pop() {
        let mut next = folder.child(&name, OFlags::NOFOLLOW)?;
        if next.meta.is_symlink() && next.is_in_proc()? {
            next = folder.child(&name, OFlags::empty())?;
            next.path = fs::read_link(descriptor(&next))?;
        }
        if !volumes.visit(&next)
            && let Some(writer) = writer(&next)
        {
            let mut file = next.path.clone();
            file.extend(rest.iter().rev());
            let refusal = if rest.is_empty() && !next.meta.is_symlink() {
                Refusal::File { file, writer }
            } else {
                let above = next.path;
                Refusal::Way {
                    file,
                    above,
                    writer,
                }
            };
            return Err(io::Error::new(io::ErrorKind::PermissionDenied, refusal));
        }
        if !next.meta.is_symlink() {
            folder = next;
        } else if links == MAX_LINKS {
            return Err(Errno::LOOP.into());
        } else {
            links += 1;
            rest.extend(names(&next.link_target()?));
        }
    }
    Ok(())
}

fn writer(inode: &Inode) -> Option<String> {
    if let Some(control) = inode.control() {
        return Some(control.writer());
    }
    // With such a list, the bits of the group are the most that any entry allows.
    let has_list = || rustix::fs::getxattr(descriptor(inode), ACL, &mut [0_u8; 0]).is_ok();
    let list_may_allow = inode.meta.mode() & GROUP_WRITE != 0 && inode.mode_counts();
    (list_may_allow && has_list()).then(|| "the users of its access control list".to_owned())
}

fn descriptor(inode: &Inode) -> String {
    format!("/proc/self/fd/{}", inode.file.as_raw_fd())
}

const ACL: &str = "system.posix_acl_access";
const GROUP_WRITE: u32 = 0o020;
