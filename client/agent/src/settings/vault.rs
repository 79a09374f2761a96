//! The port for clients of Vault, and their tokens.

use std::{net::SocketAddr, path::PathBuf};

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
    /// Prefixes of the keys that may be read. `""` includes all keys.
    #[serde(default)]
    prefixes: Vec<String>,
    /// Whether secrets with these prefixes may be read. Default: false.
    #[serde(default)]
    reveal: bool,
    /// Whether keys with these prefixes may be written and deleted. Default: false.
    #[serde(default)]
    write: bool,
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
            if self.allow[..index]
                .iter()
                .any(|other| other.token_file == allow.token_file)
            {
                return invalid("token_file", "another entry has the same; change one");
            }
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
