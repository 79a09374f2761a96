//! Tokens: each is a file that only its service can read.

use std::{
    fs,
    io::{self, Read as _},
    path::Path,
};

use holdfast_client::transit::TransitName;
use holdfast_os::{Owner, Replacement, guarded_fs, is_private_to, modes};
use zeroize::Zeroizing;

use super::logins::Logins;
use crate::{
    error::{CommandError, Exit},
    settings::TokenSettings,
    socket::Grants,
};

/// What a token allows.
pub(super) struct Token {
    /// Describes it in the audit log and the history.
    pub(super) caller: String,
    pub(super) grants: Grants,
    pub(super) may_destroy: bool,
    pub(super) role_id: Option<String>,
    pub(super) logins: Logins,
    pub(super) transit: Vec<TransitName>,
}

impl Token {
    /// Reads the token from its file, or creates one. Also returns its hash.
    pub(super) fn load(
        settings: &TokenSettings,
        state: &Path,
    ) -> Result<([u8; 32], Self), CommandError> {
        let failed = |why| CommandError::new(Exit::Failed, why);
        let (path, name) = (&settings.token_file, settings.token_file.display());
        let owner = Owner::resolve(settings.owner.as_deref(), None)
            .map_err(|why| failed(format!("the owner of {name} {why}")))?;
        let text = match read(path, owner) {
            Some(text) => text,
            None => create(path, owner)
                .map_err(|error| failed(format!("could not create the token {name}: {error}")))?,
        };
        let revoked = state.join("vault").join(prefix(path) + "revoked");
        let logins = Logins::load(&text, &revoked).map_err(|error| {
            failed(format!(
                "could not read {}: {error}; repair it, or delete it to end the logins with {name}",
                revoked.display()
            ))
        })?;
        let token = Self {
            logins,
            role_id: settings.role_id.clone(),
            may_destroy: settings.destroy,
            caller: format!("token {name}"),
            grants: Grants::of([&settings.access()]),
            transit: settings.transit.clone(),
        };
        Ok((hash(&text), token))
    }
}

pub(super) fn hash(token: &str) -> [u8; 32] {
    blake3::hash(token.trim_ascii().as_bytes()).into()
}

/// `None` unless it is a token for this path that only its owner can have read or written.
fn read(path: &Path, owner: Owner) -> Option<Zeroizing<String>> {
    fs::symlink_metadata(path)
        .ok()
        .filter(fs::Metadata::is_file)?;
    let file = guarded_fs::open(path).ok()?;
    if !is_private_to(&file, owner).ok()? {
        return None;
    }
    let mut text = Zeroizing::new(String::with_capacity(MAX_BYTES));
    file.take(MAX_BYTES as u64).read_to_string(&mut text).ok()?;
    let random = text.trim_ascii().strip_prefix(&prefix(path))?;
    (random.len() == 2 * RANDOM_BYTES).then_some(text)
}

fn create(path: &Path, owner: Owner) -> io::Result<Zeroizing<String>> {
    let mut random = Zeroizing::new([0; RANDOM_BYTES]);
    getrandom::fill(&mut *random).map_err(io::Error::other)?;
    modes::create_public_parents(path)?;
    let text = Zeroizing::new(prefix(path) + &Zeroizing::new(hex::encode(*random)));
    // Not an error: with that, the file's owner could keep the agent from starting.
    if path.is_file() {
        let kept = path.with_added_extension("replaced");
        guarded_fs::rename(path, &kept)?;
        tracing::warn!(to = %kept.display(), "moved a file that is not this entry's token, or has another owner or mode");
    }
    let new = Replacement::begin(guarded_fs::entry(path)?, 0o600)?;
    owner.set_as_user_of(&new.file)?;
    new.with(text.as_bytes())?.commit()?;
    Ok(text)
}

/// Differs for each file, so that a copied token does not become that of another entry.
fn prefix(path: &Path) -> String {
    let resolved = || Some(path.parent()?.canonicalize().ok()?.join(path.file_name()?));
    let path = resolved().unwrap_or_else(|| path.to_owned());
    format!(
        "hfv.{}.",
        &blake3::hash(path.as_os_str().as_encoded_bytes()).to_hex()[..8]
    )
}

const RANDOM_BYTES: usize = 24;
const MAX_BYTES: usize = 128;
