//! The private keys in `tls/`. If the node key is protected, it encrypts them: with the key of the cluster CA, or of a
//! node, a thief could ask the cluster for every secret.

use std::{fs, io, path::Path};

use holdfast_seal::{
    Lineage, Protector, Recipient,
    stream::{self, Reader, Unlock},
};
use zeroize::Zeroizing;

use super::{
    CA_KEY, DirError, KEYRING, NODE_KEY, NodeDir, TLS,
    files::{self, Mode},
    next_ca::NEXT,
};

impl NodeDir {
    /// Encrypts the keys that are still plaintext: those of a new folder, or of one that had no protection.
    pub fn protect_keys(&self) -> Result<(), DirError> {
        let _only_one = self.tls_keys.lock();
        let tls = self.path.join(TLS);
        let paths = [
            tls.join(NODE_KEY),
            tls.join(CA_KEY),
            tls.join(NEXT).join(CA_KEY),
        ];
        let is_exposed = |path: &&_| self.protects_keys() && is_sealed(path) == Some(false);
        for path in paths.iter().map(|path| path.as_path()).filter(is_exposed) {
            self.write_key(path, &self.read_key(path)?)?;
        }
        Ok(())
    }

    /// Whether the keys are protected, but an operator's key lies beside them, as in a copy of `context/`.
    pub fn exposes_context(&self) -> bool {
        let is_key = |entry: fs::DirEntry| entry.path().extension().is_some_and(|it| it == "key");
        let has_key = |folder: fs::DirEntry| {
            let is_own = [TLS, KEYRING].iter().any(|own| folder.file_name() == *own);
            !is_own && fs::read_dir(folder.path()).is_ok_and(|all| all.flatten().any(is_key))
        };
        self.protects_keys() && fs::read_dir(&self.path).is_ok_and(|all| all.flatten().any(has_key))
    }

    pub fn has_sealed_keys(&self) -> bool {
        is_sealed(&self.path.join(TLS).join(NODE_KEY)) == Some(true)
    }

    /// Returns PEM.
    pub(super) fn read_key(&self, path: &Path) -> Result<Zeroizing<String>, DirError> {
        let _only_one = self.tls_keys.lock();
        let text = Zeroizing::new(files::read_vital(path)?);
        let Some(sealed) = text.strip_prefix(SEALED) else {
            return Ok(text);
        };
        let unlock = Unlock::Member(self.configuration.id.0, self.sealing_key()?);
        let sealed = hex::decode(sealed.trim()).map_err(io::Error::other);
        let pem = sealed.and_then(|sealed| stream::open_bytes(&sealed, SEALED.as_bytes(), &unlock));
        let pem = pem.map_err(|_| DirError::damaged(path, "the node key does not decrypt it"))?;
        Ok(Zeroizing::new(pem.expose_text().unwrap_or("").to_owned()))
    }

    pub(super) fn write_key(&self, path: &Path, pem: &str) -> Result<(), DirError> {
        let _only_one = self.tls_keys.lock();
        if !self.protects_keys() {
            return files::write_atomically(path, pem.as_bytes(), Mode::Private);
        }
        let own = Recipient::Member(self.configuration.id.0);
        let readers = [Reader::Holder(own, self.sealing_key()?.public())];
        let lineage = Lineage::new(&self.configuration.cluster_id);
        let sealed = stream::seal_bytes(
            pem.as_bytes(),
            lineage.as_ref(),
            SEALED.as_bytes(),
            &readers,
        );
        let sealed = sealed.map_err(files::failed("could not encrypt", path))?;
        let text = format!("{SEALED}{}\n", hex::encode(sealed));
        files::replace_key(path, text.as_bytes())
    }

    fn protects_keys(&self) -> bool {
        self.protector() != Protector::File
    }

    fn sealing_key(&self) -> Result<&holdfast_seal::NodeKey, DirError> {
        Ok(self.open_node_key()?)
    }
}

/// `None` if the file cannot be read.
fn is_sealed(path: &Path) -> Option<bool> {
    Some(Zeroizing::new(files::read(path).ok()?).starts_with(SEALED))
}

const SEALED: &str = "holdfast sealed key 1\n";
