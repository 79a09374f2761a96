//! Reads earlier versions of certificates and their keys. May read the disk.

use holdfast_core::{State, ValueLocation, VersionId};
use holdfast_disk::Store;
use holdfast_kernel::{
    keyring::{Keys, envelopes},
    status::no_past,
};
use holdfast_pki::{CertificateChain, PrivateKey};
use holdfast_proto::{Key, Revision, Value};
use tonic::Status;

use super::stored;

/// The versions that a state still knows.
#[derive(Clone, Copy)]
pub(crate) struct History<'a> {
    pub(crate) store: &'a Store,
    pub(crate) state: &'a State,
    pub(crate) keys: &'a Keys,
}

impl History<'_> {
    /// The certificates that a key has held, the newest first, each with the revision that wrote it.
    pub(crate) fn chains(&self, key: &Key) -> Result<Vec<(Revision, CertificateChain)>, Status> {
        let mut chains = Vec::new();
        for version in self.state.history(key.as_bytes()) {
            chains.extend(
                self.chain(key, version.revision)?
                    .map(|chain| (version.revision, chain)),
            );
        }
        Ok(chains)
    }

    /// The certificate that this revision wrote to a key.
    pub(crate) fn chain(
        &self,
        key: &Key,
        revision: Revision,
    ) -> Result<Option<CertificateChain>, Status> {
        let pem = self.text(key, revision)?;
        Ok(pem.and_then(|pem| CertificateChain::first_in(pem.as_bytes()).ok()))
    }

    /// The text that this revision wrote to a key.
    pub(crate) fn text(&self, key: &Key, revision: Revision) -> Result<Option<String>, Status> {
        let value = self.value(&VersionId {
            key: key.clone(),
            revision,
        })?;
        Ok(value.and_then(|value| Some(value.as_str()?.to_owned())))
    }

    /// The private key that this revision wrote to a key. Fails if it was destroyed.
    pub(crate) fn private_key(
        &self,
        key: &Key,
        revision: Revision,
    ) -> Result<Option<PrivateKey>, Status> {
        let id = VersionId {
            key: key.clone(),
            revision,
        };
        let pem = envelopes::open_stored(self.keys, self.store, self.state, &id)?;
        Ok(pem.and_then(|pem| stored::parse_key(&pem).ok()))
    }

    fn value(&self, id: &VersionId) -> Result<Option<Value>, Status> {
        Ok(match self.state.locate(id) {
            Some(ValueLocation::Memory(entry)) => Some(entry.value.clone()),
            Some(ValueLocation::Disk(id)) => {
                Some(self.store.value(&id).map_err(|error| no_past(&error))?)
            }
            None => None,
        })
    }
}
