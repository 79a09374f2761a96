//! Reads the certificates in the replicated state.

use std::time::{Duration, SystemTime};

use holdfast_core::State;
use holdfast_kernel::{
    keyring::{Keys, envelopes},
    status::invalid,
};
use holdfast_model::certificate::{
    self, CertificateName, CertificatePart, CertificatePurpose, CertificateSettings, IssuerAnswer,
};
use holdfast_pki::{
    CertificateChain, CertificateError, CertificateFile, PrivateKey, RevocationList,
};
use holdfast_proto::{Key, KeyRange, Value};
use holdfast_seal::SecretBytes;
use rustls_pki_types::{CertificateDer, pem::PemObject as _};
use tonic::Status;

/// The settings of a certificate, if there are valid ones.
pub(crate) fn settings(state: &State, name: &CertificateName) -> Option<CertificateSettings> {
    let json = text(state, &name.key(CertificatePart::Settings))?;
    CertificateSettings::from_json(&json).ok()
}

/// What the issuer has answered since the last [wait](super::wait) was ended.
pub(crate) fn issuer_answer(state: &State, name: &CertificateName) -> Option<IssuerAnswer> {
    let json = text(state, &name.key(CertificatePart::IssuerAnswer))?;
    IssuerAnswer::from_json(&json).ok()
}

pub(crate) fn is_for_encryption(state: &State, name: &CertificateName) -> bool {
    settings(state, name).is_some_and(|it| it.purpose == CertificatePurpose::Encryption)
}

/// The certificate with its chain. `None` if there is none yet, or if someone replaced it by something else.
pub(crate) fn chain(state: &State, name: &CertificateName) -> Option<CertificateChain> {
    chain_in(state, &name.key(CertificatePart::Certificate))
}

/// The first certificate in a key, with its chain.
pub(crate) fn chain_in(state: &State, key: &Key) -> Option<CertificateChain> {
    CertificateChain::first_in(text(state, key)?.as_bytes()).ok()
}

/// The certificates of all versions that are kept: the one in use, the next one and the previous ones.
pub(crate) fn versions(state: &State, name: &CertificateName) -> Vec<(Key, CertificateChain)> {
    let keys = state.range(&name.range()).map(|(key, _)| key);
    let keys = keys.filter(|key| {
        certificate::of_part(key).is_some() && key.as_bytes().ends_with(b"/certificate")
    });
    keys.filter_map(|key| Some((key.clone(), chain_in(state, key)?)))
        .collect()
}

/// Those of the [`versions`] that have a private key.
pub(crate) fn keyed_versions(
    state: &State,
    name: &CertificateName,
) -> Vec<(Key, CertificateChain)> {
    let mut versions = versions(state, name);
    versions.retain(|(place, _)| revision(state, &beside(place, "key")) > 0);
    versions
}

/// The key of another part of the same version.
pub(crate) fn beside(key: &Key, part: &str) -> Key {
    let text = key.to_string();
    let folder = text.rsplit_once('/').map_or("", |(folder, _)| folder);
    Key::new(format!("{folder}/{part}")).unwrap_or_else(|_| key.clone())
}

/// All certificates of a CA: its own, and the others that clients trust.
pub(crate) fn trusted(state: &State, name: &CertificateName) -> Vec<CertificateDer<'static>> {
    let pem = text(state, &name.key(CertificatePart::Certificate)).unwrap_or_default();
    CertificateFile::read(pem.as_bytes(), None)
        .map_or_else(|_| Vec::new(), |file| file.certificates)
}

/// The revocation lists of the service CA.
pub(crate) fn revocations(state: &State) -> Result<Vec<RevocationList>, CertificateError> {
    let pem = text(
        state,
        &certificate::service_ca().key(CertificatePart::Revocations),
    );
    RevocationList::all_in(pem.unwrap_or_default().as_bytes())
}

/// Whether the service CA has revoked the version in use.
pub(crate) fn is_revoked(state: &State, name: &CertificateName) -> bool {
    let pem = text(state, &name.key(CertificatePart::Certificate)).unwrap_or_default();
    has_revoked(state, &pem)
}

/// Whether the service CA has revoked the first certificate of a chain.
pub(crate) fn has_revoked(state: &State, pem: &str) -> bool {
    let lists = revocations(state).unwrap_or_default();
    CertificateDer::from_pem_slice(pem.as_bytes())
        .is_ok_and(|first| lists.iter().any(|list| list.contains(&first)))
}

/// The revision that wrote a key; 0 if it does not exist.
pub(crate) fn revision(state: &State, key: &Key) -> u64 {
    state
        .get(key.as_bytes())
        .map_or(0, |entry| entry.meta.revision.get())
}

/// Whether a secret exists and was not destroyed.
pub(crate) fn has_secret(state: &State, key: &Key) -> bool {
    let entry = state.get(key.as_bytes());
    entry.is_some_and(|entry| state.wrap(key.as_bytes(), entry.meta.revision).is_some())
}

/// When a key was written.
pub(crate) fn written_at(state: &State, key: &Key) -> Option<SystemTime> {
    let at = state.corrected_time(state.get(key.as_bytes())?.meta.at);
    Some(SystemTime::UNIX_EPOCH + Duration::from_millis(at.as_millis()))
}

/// The plaintext of a key.
pub(crate) fn text(state: &State, key: &Key) -> Option<String> {
    match &state.get(key.as_bytes())?.value {
        Value::Text(text) | Value::Json(text) => Some(text.clone()),
        _ => None,
    }
}

/// Decrypts a private key.
pub(crate) fn private_key(
    keys: &Keys,
    state: &State,
    key: &Key,
) -> Result<Option<PrivateKey>, Status> {
    envelopes::open_current(keys, state, key)?
        .as_ref()
        .map(parse_key)
        .transpose()
}

pub(crate) fn parse_key(pem: &SecretBytes) -> Result<PrivateKey, Status> {
    CertificateFile::read(pem.expose(), None)
        .and_then(CertificateFile::into_key)
        .map_err(invalid)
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
