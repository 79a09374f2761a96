//! The tokens that logins with one credential have received.
//!
//! A token is a random id with a MAC whose key follows from the credential. So a login needs no server, disk or memory,
//! outlasts a restart, and ends with its credential. Only revocations are stored.

use std::{
    collections::BTreeSet,
    fs, io,
    path::{Path, PathBuf},
    sync::Arc,
};

use holdfast_client::guarded_fs;
use holdfast_os::{modes, replace_file};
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
    /// Identifies the credential.
    header: [u8; 32],
    /// Locked while it is written.
    file: Mutex<PathBuf>,
}

impl Logins {
    /// Ignores the revocations of an earlier credential in `file`.
    pub(super) fn load(credential: &str, file: &Path) -> io::Result<Self> {
        let derive = |context| blake3::derive_key(context, credential.trim_ascii().as_bytes());
        let header = derive("holdfast 1 vault revocations");
        let bytes = if file.exists() {
            fs::read(file)?
        } else {
            Vec::new()
        };
        let (ids, _) = bytes.strip_prefix(&header).unwrap_or_default().as_chunks();
        Ok(Self {
            key: Zeroizing::new(derive("holdfast 1 vault logins")),
            revoked: Arc::new(Revoked {
                ids: Mutex::new(ids.iter().copied().collect()),
                header,
                file: Mutex::new(file.to_owned()),
            }),
        })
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
        let saving = tokio::task::spawn_blocking(move || {
            let (file, mut bytes) = (revoked.file.lock(), revoked.header.to_vec());
            bytes.extend(revoked.ids.lock().iter().flatten());
            modes::create_private_folder(&file.with_file_name(""))?;
            replace_file(guarded_fs::entry(&*file)?, &bytes, 0o600)
        });
        saving.await?
    }
}

const PREFIX: &str = "hfl.";
