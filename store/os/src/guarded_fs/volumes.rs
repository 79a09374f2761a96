//! The volumes of a container. Their owners and modes are those of the host or the runtime, and say nothing about the
//! container's users.

use std::{
    fs,
    os::{fd::AsRawFd as _, unix::fs::MetadataExt as _},
    path::Path,
};

use super::rights::Inode;

/// Tells which steps of a path are in a volume.
pub(super) struct Volumes {
    /// The ids of the mounts that are no volumes. `None` outside a container, where no mount is one.
    others: Option<Vec<u64>>,
}

impl Volumes {
    pub(super) fn of_this_process() -> Self {
        let image = || mount_id(&Inode::top().ok()?);
        let image = is_in_container().then(image).flatten();
        Self {
            others: image.map(|id| vec![id]),
        }
    }

    /// Takes the steps in their order. A mount with a folder like `/tmp` is shared by the container's users.
    pub(super) fn visit(&mut self, inode: &Inode) -> bool {
        let Some(others) = &mut self.others else {
            return false;
        };
        let Some(mount) = mount_id(inode) else {
            return false;
        };
        if inode.meta.is_dir() && inode.is_sticky() {
            others.push(mount);
        }
        !others.contains(&mount)
    }
}

/// A container with systemd is a machine with users of its own. Files like `/.dockerenv` prove nothing: not every runtime
/// writes one, and they stay in machines that were made from an image.
fn is_in_container() -> bool {
    let namespace = fs::metadata("/proc/self/ns/pid");
    namespace.is_ok_and(|it| it.ino() != FIRST_PID_NAMESPACE)
        && !Path::new("/run/systemd/system").exists()
}

/// `statx` has it only from Linux 5.8 on.
fn mount_id(inode: &Inode) -> Option<u64> {
    let info = fs::read_to_string(format!("/proc/self/fdinfo/{}", inode.file.as_raw_fd())).ok()?;
    let id = info.lines().find_map(|line| line.strip_prefix("mnt_id:"))?;
    id.trim().parse().ok()
}

/// `PROC_PID_INIT_INO` of the kernel.
const FIRST_PID_NAMESPACE: u64 = 0xEFFF_FFFC;
