//! A member of the cluster as the holder of the keys that its embedded client uses.
//!
//! It reports with its name as the instance. Earlier releases report as `NAME/PROGRAM`.

use crate::{
    certificate::{CertificateName, CertificatePart},
    lost_key::KeyId,
    transit::{self, TransitName},
};

/// What a holder does with a key. Each use has a report of its own.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum KeyUse {
    /// It encrypts and decrypts with a named key.
    Named(TransitName),
    /// It encrypts for a certificate.
    Encrypts(CertificateName),
    /// It decrypts with a certificate.
    Decrypts(CertificateName),
}

impl KeyUse {
    /// The use whose reports have this prefix. Reports on TLS certificates and trusted roots have such prefixes too.
    pub fn of_prefix(prefix: &[u8]) -> Option<Self> {
        let prefix = std::str::from_utf8(prefix).ok()?;
        if let Some(rest) = prefix.strip_prefix(transit::FOLDER) {
            return Some(Self::Named(rest.strip_suffix('/')?.parse().ok()?));
        }
        let (name, rest) = prefix
            .strip_prefix(CertificateName::PREFIX)?
            .split_once('/')?;
        let name: CertificateName = name.parse().ok()?;
        if rest.is_empty() {
            return Some(Self::Decrypts(name));
        }
        let is_certificate = name.key(CertificatePart::Certificate).as_str() == Some(prefix);
        is_certificate.then_some(Self::Encrypts(name))
    }

    /// The use that has marked a version.
    pub fn of_mark(id: &KeyId) -> Self {
        match id {
            KeyId::Named(name, ..) => Self::Named(name.clone()),
            KeyId::Certificate(name, _) => Self::Encrypts(name.clone()),
        }
    }
}

/// The name of the member in the instance of an embedded client's report, unless the program has chosen another one.
pub fn member_in(instance: &str) -> &str {
    instance.split_once('/').map_or(instance, |(name, _)| name)
}

/// Adds the marked versions of a replica to the reason why it has ended. It can no longer tell the cluster of them.
pub fn naming_marks<'a>(why: &str, marked: impl IntoIterator<Item = &'a KeyId>) -> String {
    let marked = Vec::from_iter(marked.into_iter().map(KeyId::to_string));
    if marked.is_empty() {
        return why.to_owned();
    }
    format!(
        "{why}. But keep its folder until you know that the cluster or a backup has {}, with which this replica has encrypted \
         without a majority",
        marked.join(" and ")
    )
}
