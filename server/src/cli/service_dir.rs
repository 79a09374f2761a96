//! The folder of `holdfast.service`, which the package creates for the user `holdfast`.

use std::{io, os::fd::OwnedFd, path::Path};

use holdfast_os::systemctl;
use rustix::fs::{self, AtFlags, Dir, FileType, Gid, Mode, OFlags, Uid};

use super::start::unit::UNIT;

/// The variable that stands for `--dir`. As for `kvctl`, an empty one counts as unset.
pub(crate) fn variable() -> Option<&'static str> {
    let is_empty = std::env::var_os(VARIABLE).is_some_and(|dir| dir.is_empty());
    (!is_empty).then_some(VARIABLE)
}

/// The default of `--dir`: the folder, if this machine has it.
pub(crate) fn existing() -> Option<&'static str> {
    Path::new(PATH).is_dir().then_some(PATH)
}

/// Whether `holdfast.service` is installed and runs the node in `dir`.
pub(crate) fn is(dir: &Path) -> bool {
    match (dir.canonicalize(), Path::new(PATH).canonicalize()) {
        (Ok(dir), Ok(own)) => dir == own && systemctl::is_installed(UNIT),
        _ => false,
    }
}

/// Whether advice may name `holdfast.service`. That is not so in a container.
pub(crate) fn has_unit() -> bool {
    systemctl::manages(UNIT)
}

/// Gives the files that root has left in the folder, for instance with an editor, to the folder's owner. Private ones
/// stay with root: that user may have moved them there.
pub(crate) fn restore_owner() -> io::Result<()> {
    let folder = fs::open(PATH, OFlags::DIRECTORY | OFlags::CLOEXEC, Mode::empty())?;
    let stat = fs::fstat(&folder)?;
    change_owner(
        &folder,
        Uid::from_raw(stat.st_uid),
        Gid::from_raw(stat.st_gid),
    )
}

/// The service's user controls the folder. So this works on open descriptors and skips symbolic and hard links, which
/// could lead to other files of root.
fn change_owner(folder: &OwnedFd, user: Uid, group: Gid) -> io::Result<()> {
    for entry in Dir::read_from(folder)? {
        let entry = entry?;
        let name = entry.file_name();
        if name == c"." || name == c".." {
            continue;
        }
        let flags = OFlags::PATH | OFlags::NOFOLLOW | OFlags::CLOEXEC;
        let file = match fs::openat(folder, name, flags, Mode::empty()) {
            // A running node deletes files.
            Err(rustix::io::Errno::NOENT) => continue,
            file => file?,
        };
        let stat = fs::fstat(&file)?;
        let allows = |mode| stat.st_uid != 0 || Mode::from_raw_mode(stat.st_mode).contains(mode);
        match FileType::from_raw_mode(stat.st_mode) {
            FileType::Directory if allows(Mode::ROTH | Mode::XOTH) => {
                let readable = fs::openat(&file, c".", OFlags::CLOEXEC, Mode::empty())?;
                change_owner(&readable, user, group)?;
            }
            FileType::RegularFile if stat.st_nlink == 1 && allows(Mode::ROTH) => {}
            _ => continue,
        }
        if stat.st_uid == 0 {
            fs::chownat(&file, c"", Some(user), Some(group), AtFlags::EMPTY_PATH)?;
        }
    }
    Ok(())
}

pub(crate) const PATH: &str = "/var/lib/holdfast";
const VARIABLE: &str = "HOLDFAST_NODE_DIR";
