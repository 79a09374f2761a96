//! The user at the other end of a connection. Contains all code that depends on Unix users and groups.

use std::{ffi::CString, fmt};

#[cfg(unix)]
use nix::unistd::{Gid, Group, Uid, User, getgrouplist};

/// The user of a connected process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::socket) struct Peer {
    uid: u32,
    /// `None` if the system does not know the user.
    name: Option<String>,
    /// The group of the process, and all groups of the user.
    groups: Vec<u32>,
}

impl Peer {
    /// Resolves the ids that the kernel reports (`SO_PEERCRED`). Blocks: the system may ask a remote directory.
    #[cfg(unix)]
    pub(in crate::socket) fn resolve(uid: u32, gid: u32) -> Self {
        let user = User::from_uid(Uid::from_raw(uid)).ok().flatten();
        let mut groups = vec![gid];
        if let Some(user) = &user
            && let Ok(name) = CString::new(user.name.as_str())
            && let Ok(listed) = getgrouplist(&name, user.gid)
        {
            groups.extend(listed.into_iter().map(Gid::as_raw));
        }
        Self {
            uid,
            name: user.map(|user| user.name),
            groups,
        }
    }

    #[cfg(test)]
    pub(super) fn named(uid: u32, name: &str, groups: &[u32]) -> Self {
        Self {
            uid,
            name: Some(name.to_owned()),
            groups: groups.to_vec(),
        }
    }

    /// Compares with a name or number. May block.
    #[cfg(unix)]
    pub(super) fn is_user(&self, user: &str) -> bool {
        match user.parse::<u32>() {
            Ok(uid) => self.uid == uid,
            Err(_) if self.name.as_deref() == Some(user) => true,
            Err(_) => {
                let found = User::from_name(user).ok().flatten();
                found.is_some_and(|found| found.uid.as_raw() == self.uid)
            }
        }
    }

    /// Checks membership in a group, given by name or number. May block.
    #[cfg(unix)]
    pub(super) fn is_in_group(&self, group: &str) -> bool {
        let gid = match group.parse::<u32>() {
            Ok(gid) => Some(gid),
            Err(_) => {
                let found = Group::from_name(group).ok().flatten();
                found.map(|found| found.gid.as_raw())
            }
        };
        gid.is_some_and(|gid| self.groups.contains(&gid))
    }

    /// The user as written in the settings.
    pub(super) fn as_setting(&self) -> String {
        match &self.name {
            Some(name) => format!("user = \"{name}\""),
            None => format!("user = {}", self.uid),
        }
    }
}

/// `uid 1001 (billing)`
impl fmt::Display for Peer {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.name {
            Some(name) => write!(f, "uid {} ({name})", self.uid),
            None => write!(f, "uid {}", self.uid),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn peer_is_resolved_with_its_name_and_groups() {
        let root = Peer::resolve(0, 0);
        assert_eq!(root.to_string(), "uid 0 (root)");
        assert!(root.is_user("root") && root.is_user("0") && !root.is_user("1"));
        assert!(root.is_in_group("root") && root.is_in_group("0"));
        assert!(!root.is_in_group("no-such-group"));
        // An unknown user has the group of its process only.
        let unknown = Peer::resolve(4_000_000_001, 7);
        assert_eq!(unknown.to_string(), "uid 4000000001");
        assert!(unknown.is_in_group("7") && !unknown.is_in_group("0"));
        assert!(!unknown.is_user("root"));
    }
}
