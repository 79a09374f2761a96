//! The port for clients of Vault, and their tokens.

use std::{collections::BTreeMap, net::SocketAddr, path::PathBuf};

use holdfast_client::transit::TransitName;
use serde::Deserialize;

use super::{AllowEntry, InvalidField};

/// A part of Vault's HTTP API, without TLS.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct VaultSettings {
    /// A loopback address with its port. Default: `127.0.0.1:8200`.
    #[serde(default = "default_listen")]
    pub(crate) listen: SocketAddr,
    /// The mounts of the key-value engine, each with the prefix of its keys. Default: `{ secret = "" }`.
    #[serde(default = "default_kv_mounts")]
    pub(crate) kv_mounts: BTreeMap<String, String>,
    /// The mounts of the transit engine. All have the same keys. Default: `["transit"]`.
    #[serde(default = "default_transit_mounts")]
    pub(crate) transit_mounts: Vec<String>,
    /// One entry for each token.
    #[serde(default)]
    pub(crate) allow: Vec<TokenSettings>,
}

/// A token and its permissions.
#[derive(Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct TokenSettings {
    /// The agent creates it with the mode 0600. The token is valid as long as the file is there when the agent starts.
    pub(crate) token_file: PathBuf,
    /// Owner of the file, by name or number. Default: the agent's user.
    pub(crate) owner: Option<String>,
    /// For an AppRole login, whose `secret_id` is the token. Default: any, since the token identifies the entry.
    pub(crate) role_id: Option<String>,
    /// Prefixes of the keys that may be read. `""` includes all keys.
    #[serde(default)]
    prefixes: Vec<String>,
    /// Whether secrets with these prefixes may be read. Default: false.
    #[serde(default)]
    reveal: bool,
    /// Whether keys with these prefixes may be written and deleted. Default: false.
    #[serde(default)]
    write: bool,
    /// Whether secrets with these prefixes may be destroyed for good. Needs `write`. Default: false.
    #[serde(default)]
    pub(crate) destroy: bool,
    /// The named keys with which it may encrypt and decrypt.
    #[serde(default)]
    pub(crate) transit: Vec<TransitName>,
}

impl VaultSettings {
    pub(super) fn check(&self) -> Result<(), InvalidField> {
        if !self.listen.ip().is_loopback() {
            let why = "tokens and secrets would cross the network in plaintext; use a loopback address such as 127.0.0.1:8200";
            return Err(InvalidField::new("listen", why));
        }
        if self.allow.is_empty() {
            return Err(InvalidField::new(
                "allow",
                "there is no token; add [[vault.allow]], or remove [vault]",
            ));
        }
        for (index, allow) in self.allow.iter().enumerate() {
            let invalid =
                |field, why| Err(InvalidField::new(format!("allow[{index}].{field}"), why));
            if allow.prefixes.is_empty()
                && (allow.transit.is_empty() || allow.reveal || allow.write)
            {
                return invalid("prefixes", "specify at least one prefix, or only transit");
            }
            if allow.destroy && !allow.write {
                return invalid("destroy", "it also deletes; add write = true");
            }
            if self.allow[..index]
                .iter()
                .any(|other| other.token_file == allow.token_file)
            {
                return invalid("token_file", "another entry has the same; change one");
            }
        }
        self.check_mounts()
    }

    fn check_mounts(&self) -> Result<(), InvalidField> {
        let is_folder = |prefix: &String| prefix.is_empty() || prefix.ends_with('/');
        if !self.kv_mounts.values().all(is_folder) {
            return Err(InvalidField::new("kv_mounts", "end each prefix with a /"));
        }
        let kv = self.kv_mounts.keys().map(|name| ("kv_mounts", name));
        let transit = self
            .transit_mounts
            .iter()
            .map(|name| ("transit_mounts", name));
        let mut taken = vec!["sys/".to_owned(), "auth/".to_owned()];
        for (field, name) in kv.chain(transit) {
            if name.split('/').any(str::is_empty) {
                let why = format!("{name:?} has an empty part; write it like \"team/kv\"");
                return Err(InvalidField::new(field, why));
            }
            let path = format!("{name}/");
            if let Some(other) = taken
                .iter()
                .find(|other| other.starts_with(&path) || path.starts_with(*other))
            {
                let why = format!("{path} overlaps {other}; choose another name");
                return Err(InvalidField::new(field, why));
            }
            taken.push(path);
        }
        Ok(())
    }
}

impl TokenSettings {
    /// Its access to keys, as an entry of the socket would say it.
    pub(crate) fn access(&self) -> AllowEntry {
        AllowEntry {
            prefixes: self.prefixes.clone(),
            reveal: self.reveal,
            write: self.write,
            ..AllowEntry::default()
        }
    }
}

fn default_listen() -> SocketAddr {
    ([127, 0, 0, 1], 8200).into()
}

fn default_kv_mounts() -> BTreeMap<String, String> {
    [("secret".to_owned(), String::new())].into()
}

fn default_transit_mounts() -> Vec<String> {
    vec!["transit".to_owned()]
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn ambiguous_mounts_and_destroy_without_write_are_refused() {
        let is_valid = |vault: &str, allow: &str| {
            let text = format!("{vault}\n[[allow]]\ntoken_file = 't'\nprefixes = ['']\n{allow}");
            toml::from_str::<VaultSettings>(&text)
                .unwrap()
                .check()
                .is_ok()
        };
        assert!(is_valid("kv_mounts = { kv = '', 'kv2/a' = 'a/' }", ""));
        assert!(!is_valid("", "destroy = true"));
        for mounts in ["kv = 'a'", "'kv/' = ''", "sys = ''", "'transit/a' = ''"] {
            assert!(!is_valid(&format!("kv_mounts = {{ {mounts} }}"), ""));
        }
    }
}
