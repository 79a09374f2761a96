//! The key that encrypts the copies of one set.
//!
//! It is no part of the agent's identity, because the copies must outlast a new enrolment.

use std::{
    io::{self, Read as _, Write as _},
    path::{Path, PathBuf},
};

use holdfast_client::Secret;
use holdfast_os::{guarded_fs, modes, replace_file};
use holdfast_seal::{
    OsRandom, StreamOpener, StreamSealer, SymmetricKey,
    stream::{Reader, Unlock},
};
use zeroize::Zeroizing;

/// The file `copy-keys/SET` in the state folder. The first copy creates it.
#[derive(Clone)]
pub(super) struct CopyKey {
    file: PathBuf,
}

impl CopyKey {
    pub(super) fn of_set(state: &Path, set: &str) -> Self {
        Self {
            file: state.join("copy-keys").join(set),
        }
    }

    pub(super) fn seal(&self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let key = match self.read() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => self.create()?,
            key => key?,
        };
        let readers = [Reader::Key(&key)];
        let mut stream = StreamSealer::new(&mut OsRandom, Vec::new(), None, PURPOSE, &readers)?;
        stream.write_all(plaintext)?;
        stream.finish()
    }

    pub(super) fn open(&self, sealed: &[u8]) -> io::Result<Secret> {
        let key = self.read()?;
        // A vector that grows would leave copies behind.
        let mut plaintext = Vec::with_capacity(sealed.len());
        StreamOpener::new(sealed, PURPOSE, &Unlock::Key(&key))?.read_to_end(&mut plaintext)?;
        Ok(plaintext.into())
    }

    fn read(&self) -> io::Result<SymmetricKey> {
        let bytes = Zeroizing::new(guarded_fs::read(&self.file)?);
        let damaged =
            || io::Error::other(format!("{} is damaged; move it away", self.file.display()));
        SymmetricKey::from_slice(&bytes).ok_or_else(damaged)
    }

    fn create(&self) -> io::Result<SymmetricKey> {
        let key = SymmetricKey::generate(&mut OsRandom);
        modes::create_private_folder(self.file.parent().unwrap_or(&self.file))?;
        replace_file(guarded_fs::entry(&self.file)?, key.expose(), 0o600)?;
        Ok(key)
    }
}

const PURPOSE: &[u8] = b"holdfast 1 copy";
