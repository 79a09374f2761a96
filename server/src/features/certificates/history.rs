//! Reads earlier versions of certificates and their keys. May read the disk.

use holdfast_core::{State, ValueLocation, VersionId};
use holdfast_disk::Store;
use holdfast_kernel::{
    context::NodeContext,
    keyring::{Keys, envelopes},
    status::no_past,
};
use holdfast_model::{
    certificate::{self, CertificateName, CertificatePart as Part},
    key_life::revival,
};
use holdfast_pki::{CertificateChain, CertificateInfo, PrivateKey};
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

impl<'a> History<'a> {
    pub(crate) fn of(context: &'a NodeContext, state: &'a State) -> Self {
        Self {
            store: context.replica.store(),
            state,
            keys: &context.keys,
        }
    }

    /// The revisions that have written a version to any of its places.
    pub(crate) fn writes(
        &self,
        name: &CertificateName,
        fingerprint: &str,
    ) -> Result<Vec<u64>, Status> {
        let mut chains = self.chains(&name.previous(fingerprint, Part::Certificate))?;
        chains.extend(self.chains(&name.key(Part::Certificate))?);
        chains.extend(self.chains(&name.next(Part::Certificate))?);
        chains.retain(|(_, chain)| chain.info().fingerprint == fingerprint);
        Ok(chains.iter().map(|(written, _)| written.get()).collect())
    }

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

    /// The versions of a certificate whose private key was destroyed at one of its places.
    pub(crate) fn destroyed(&self, name: &CertificateName) -> Result<Vec<CertificateInfo>, Status> {
        let mut versions = Vec::new();
        for id in self.state.destroyed_secrets_in(&name.range()) {
            if certificate::is_private_key(&id.key) && id.key != name.key(Part::RequestKey) {
                let chain = self.chain(&stored::beside(&id.key, "certificate"), id.revision)?;
                versions.extend(chain.map(|chain| chain.info().clone()));
            }
        }
        Ok(versions)
    }

    /// The fingerprint of the retired version whose private key `candidate` would bring back.
    pub(crate) fn revived(
        &self,
        name: &CertificateName,
        candidate: &CertificateInfo,
        encrypts: bool,
    ) -> Result<Option<String>, Status> {
        let mut retired = self.destroyed(name)?;
        let mut kept = Vec::new();
        let mut versions = stored::keyed_versions(self.state, name);
        // Nobody had to insist on what is stored for another purpose.
        if encrypts && !stored::is_for_encryption(self.state, name) {
            versions.clear();
        }
        for (place, chain) in versions {
            // Someone has insisted on it already.
            if place != name.previous(&chain.info().fingerprint, Part::Certificate) {
                retired.retain(|version| version != chain.info());
            }
            kept.push(chain.info().clone());
        }
        Ok(revival::revived(candidate, &retired, &kept).map(|it| it.fingerprint.clone()))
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
