//! Reads the certificates in the replicated state.

use holdfast_core::{State, VersionId};
use holdfast_model::certificate::{CertificateName, CertificatePart, CertificateSettings};
use holdfast_pki::{CertificateChain, CertificateFile, PrivateKey};
use holdfast_proto::{Key, KeyRange, Value};
use holdfast_seal::SecretBytes;
use tonic::Status;

use crate::{
    keyring::{Keys, envelopes},
    status::invalid,
};

/// The settings of a certificate, if there are valid ones.
pub(crate) fn settings(state: &State, name: &CertificateName) -> Option<CertificateSettings> {
    let json = text(state, &name.key(CertificatePart::Settings))?;
    CertificateSettings::from_json(&json).ok()
}

/// The certificate with its chain. `None` if there is none yet, or if someone replaced it by something else.
pub(crate) fn chain(state: &State, name: &CertificateName) -> Option<CertificateChain> {
    let pem = text(state, &name.key(CertificatePart::Certificate))?;
    CertificateChain::first_in(pem.as_bytes()).ok()
}

/// The plaintext of a key.
pub(crate) fn text(state: &State, key: &Key) -> Option<String> {
    match &state.get(key.as_bytes())?.value {
        Value::Text(text) | Value::Json(text) => Some(text.clone()),
        _ => None,
    }
}

/// Decrypts the current version of a secret.
pub(crate) fn secret(keys: &Keys, state: &State, key: &Key) -> Result<Option<SecretBytes>, Status> {
    let Some(entry) = state.get(key.as_bytes()) else {
        return Ok(None);
    };
    let Value::Sealed(payload) = &entry.value else {
        return Ok(None);
    };
    let id = VersionId {
        key: key.clone(),
        revision: entry.meta.revision,
    };
    envelopes::open(keys, state, &id, entry.meta.version, payload).map(Some)
}

/// Decrypts a private key.
pub(crate) fn private_key(
    keys: &Keys,
    state: &State,
    key: &Key,
) -> Result<Option<PrivateKey>, Status> {
    let Some(pem) = secret(keys, state, key)? else {
        return Ok(None);
    };
    let read = CertificateFile::read(pem.expose(), None).and_then(CertificateFile::into_key);
    read.map(Some).map_err(invalid)
}

/// The names of all certificates.
pub(crate) fn names(state: &State) -> Vec<CertificateName> {
    let all = KeyRange::prefix(CertificateName::PREFIX);
    let settings = state.range(&all).filter_map(|(key, _)| {
        let (name, part) = CertificateName::of_key(key)?;
        (part == "settings").then_some(name)
    });
    settings.collect()
}
