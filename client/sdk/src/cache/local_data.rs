//! Other data that a client keeps on its own disk, encrypted like its caches.

use std::io::{self, Read as _, Write as _};

use holdfast_seal::{
    OsRandom, StreamOpener, StreamSealer, SymmetricKey,
    stream::{Reader, Unlock},
};

use crate::{Client, Secret};

impl Client {
    /// Encrypts with a key that follows from the client's private key.
    #[doc(hidden)]
    pub fn seal_local_data(&self, plaintext: &[u8]) -> io::Result<Vec<u8>> {
        let key = self.local_key()?;
        let readers = [Reader::Key(&key)];
        let mut stream = StreamSealer::new(&mut OsRandom, Vec::new(), None, PURPOSE, &readers)?;
        stream.write_all(plaintext)?;
        stream.finish()
    }

    /// The inverse of [`Self::seal_local_data`].
    #[doc(hidden)]
    pub fn open_local_data(&self, sealed: &[u8]) -> io::Result<Secret> {
        let key = self.local_key()?;
        // A vector that grows would leave copies behind.
        let mut plaintext = Vec::with_capacity(sealed.len());
        StreamOpener::new(sealed, PURPOSE, &Unlock::Key(&key))?.read_to_end(&mut plaintext)?;
        Ok(plaintext.into())
    }

    fn local_key(&self) -> io::Result<SymmetricKey> {
        let missing =
            || io::Error::other("this client has no private key; use one with a certificate");
        self.cache_key().ok_or_else(missing)
    }
}

const PURPOSE: &[u8] = b"holdfast 1 local data";
