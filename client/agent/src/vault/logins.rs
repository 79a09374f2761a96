//! The tokens that logins with one credential have received.
//!
//! A token is a random id with a MAC whose key follows from the credential and a salt. So a login needs no server,
//! disk or memory, outlasts a restart, and ends with its credential. The salt is in the file of the revocations, so losing
//! that file ends all logins.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use holdfast_os::{guarded_fs, modes, replace_file};
use parking_lot::Mutex;
use zeroize::Zeroizing;

pub(super) struct Logins {
    key: Zeroizing<[u8; 32]>,
    revoked: Arc<Revoked>,
}

pub(super) type LoginId = [u8; 16];

/// Its file has the header and then the ids.
struct Revoked {
    ids: Mutex<BTreeSet<LoginId>>,
    /// A hash of the credential, and the salt.
    header: Vec<u8>,
    /// Locked while it is written.
    file: Mutex<PathBuf>,
}

impl Logins {
    /// Ignores the revocations of an earlier credential in `file`.
    pub(super) fn load(credential: &str, file: &Path) -> io::Result<Self> {
        let derive = |context| blake3::derive_key(context, credential.trim_ascii().as_bytes());
        let hash = derive("holdfast 1 vault revocations");
        let bytes = if file.exists() {
            fs::read(file)?
        } else {
            Vec::new()
        };
        let stored = bytes
            .strip_prefix(&hash)
            .and_then(<[u8]>::split_first_chunk);
        let mut new_salt = [0; 32];
        getrandom::fill(&mut new_salt).map_err(io::Error::other)?;
        let (salt, ids) = stored.unwrap_or((&new_salt, &[]));
        let revoked = Arc::new(Revoked {
            ids: Mutex::new(ids.as_chunks().0.iter().copied().collect()),
            header: [hash, *salt].concat(),
            file: Mutex::new(file.to_owned()),
        });
        if stored.is_none()
            && let Err(error) = revoked.save()
        {
            tracing::warn!(%error, file = %file.display(), "cannot write a file, so logins will end when the agent stops");
        }
        let key =
            Zeroizing::new(blake3::keyed_hash(&derive("holdfast 1 vault logins"), salt).into());
        Ok(Self { key, revoked })
    }

    pub(super) fn issue(&self) -> Result<String, getrandom::Error> {
        let mut id = LoginId::default();
        getrandom::fill(&mut id)?;
        let mac = blake3::keyed_hash(&self.key, &id);
        Ok(format!("{PREFIX}{}.{mac}", hex::encode(id)))
    }

    /// `None` unless it is one of these tokens, and not revoked.
    pub(super) fn verify(&self, token: &str) -> Option<LoginId> {
        let (id, mac) = token.strip_prefix(PREFIX)?.split_once('.')?;
        let id: LoginId = hex::FromHex::from_hex(id).ok()?;
        // Hashes are compared in constant time.
        let is_issued = blake3::keyed_hash(&self.key, &id) == blake3::Hash::from_hex(mac).ok()?;
        (is_issued && !self.revoked.ids.lock().contains(&id)).then_some(id)
    }

    /// After an error, the token is refused only until the agent stops.
    pub(super) async fn revoke(&self, id: LoginId) -> io::Result<()> {
        let revoked = Arc::clone(&self.revoked);
        revoked.ids.lock().insert(id);
        tokio::task::spawn_blocking(move || revoked.save()).await?
    }
}

impl Revoked {
    fn save(&self) -> io::Result<()> {
        let (file, mut bytes) = (self.file.lock(), self.header.clone());
        bytes.extend(self.ids.lock().iter().flatten());
        let folder = file.parent().unwrap_or(&file);
        modes::create_public_parents(folder)?;
        modes::create_private_folder(folder)?;
        replace_file(guarded_fs::entry(&*file)?, &bytes, 0o600)
    }
}

const PREFIX: &str = "hfl.";
