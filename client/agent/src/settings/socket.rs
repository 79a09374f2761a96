//! The socket for services of this node, and their permissions.

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
};

use serde::{Deserialize, Deserializer};

use super::{FileMode, InvalidField};

/// The Unix socket that serves the SDK.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SocketSettings {
    /// Path of the socket; its folder is created with mode 0755. Default: `/run/kvagent/kvagent.sock`.
    #[serde(default = "default_path")]
    pub(crate) path: PathBuf,
    /// Permissions of the socket: who can connect. `allow` defines what they may do. Default: 0666.
    #[serde(default = "default_mode")]
    pub(crate) mode: FileMode,
    /// Permissions of users and groups. Access is denied by default. If several entries apply, each grants access to
    /// its own prefixes.
    #[serde(default)]
    pub(crate) allow: Vec<AllowEntry>,
}

/// The permissions of a user or group.
#[derive(Debug, Default, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct AllowEntry {
    /// User, by name or number.
    #[serde(default, deserialize_with = "name_or_number")]
    pub(crate) user: Option<String>,
    /// Group instead of a user, by name or number; includes users for which it is a supplementary group.
    #[serde(default, deserialize_with = "name_or_number")]
    pub(crate) group: Option<String>,
    /// Prefixes of the keys that may be read and watched. `""` includes all keys.
    #[serde(default)]
    pub(crate) prefixes: Vec<String>,
    /// Whether secrets with these prefixes may be opened. Default: false.
    #[serde(default)]
    pub(crate) reveal: bool,
    /// Whether keys with these prefixes may be written and deleted. Default: false.
    #[serde(default)]
    pub(crate) write: bool,
    /// Whether every call is allowed, within the agent's own permissions; for operators. Default: false.
    #[serde(default)]
    pub(crate) all: bool,
}

impl SocketSettings {
    pub(super) fn rebase(&mut self, folder: &Path) {
        self.path = folder.join(&self.path);
    }

    pub(super) fn check(&self) -> Result<(), InvalidField> {
        if self.path.file_name().is_none() {
            return Err(InvalidField::new(
                "path",
                "the path is a folder; add a file name",
            ));
        }
        if self.allow.is_empty() {
            let why = "there are no permissions, so the socket is useless; add [[socket.allow]], or remove [socket]";
            return Err(InvalidField::new("allow", why));
        }
        for (index, allow) in self.allow.iter().enumerate() {
            allow
                .check()
                .map_err(|invalid| invalid.within(&format!("allow[{index}]")))?;
        }
        Ok(())
    }
}

impl AllowEntry {
    /// The mirrors that the agent opens at its start: prefixes, and whether they include plaintext secrets.
    pub(crate) fn mirrors(entries: &[Self]) -> BTreeSet<(String, bool)> {
        let mirrors_of = |allow: &'_ Self| {
            let reveal = allow.reveal;
            let prefixes = allow.prefixes.clone().into_iter();
            prefixes.map(move |prefix| (prefix, reveal))
        };
        let mut mirrors: BTreeSet<_> = entries.iter().flat_map(mirrors_of).collect();
        // A mirror with secrets includes all other values.
        let revealing: Vec<_> = mirrors
            .iter()
            .filter(|(_, reveal)| *reveal)
            .cloned()
            .collect();
        for (prefix, _) in revealing {
            mirrors.remove(&(prefix, false));
        }
        mirrors
    }

    fn check(&self) -> Result<(), InvalidField> {
        if self.user.is_some() == self.group.is_some() {
            return Err(InvalidField::new(
                "user",
                "specify either a user or a group",
            ));
        }
        let has_others = !self.prefixes.is_empty() || self.reveal || self.write;
        match (self.all, has_others) {
            (true, true) => Err(InvalidField::new(
                "all",
                "operators need no other permissions; remove prefixes, reveal and write",
            )),
            (false, _) if self.prefixes.is_empty() => {
                Err(InvalidField::new("prefixes", "specify at least one prefix"))
            }
            _ => Ok(()),
        }
    }
}

fn name_or_number<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<String>, D::Error> {
    #[derive(Deserialize)]
    #[serde(untagged, expecting = "a name or a number")]
    enum Either {
        Name(String),
        Number(u32),
    }
    Ok(Some(match Either::deserialize(deserializer)? {
        Either::Name(name) => name,
        Either::Number(number) => number.to_string(),
    }))
}

fn default_path() -> PathBuf {
    "/run/kvagent/kvagent.sock".into()
}

fn default_mode() -> FileMode {
    FileMode::of(0o666)
}
