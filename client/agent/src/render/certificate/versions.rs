//! The versions of an encryption certificate besides the one in use.

use holdfast_client::certificates::{CertificateName, CertificatePart, KeyedCertificate};

use super::{END, bytes, item};
use crate::{
    certificate::{CertificateSummary, OTHER_VERSIONS, is_for_encryption},
    values::{Item, Values},
};

/// The lost and the previous versions, then the next one.
#[derive(Default)]
pub(super) struct Versions {
    /// Each with the secret that holds its private key.
    pub(super) others: Vec<(String, KeyedCertificate)>,
    /// Whether the last of them is not in use yet.
    pub(super) has_next: bool,
    /// Whether the cluster may have more, which the agent cannot read.
    pub(super) is_incomplete: bool,
}

impl Versions {
    /// `None` if the certificate is not for encryption.
    pub(super) fn read(
        name: &CertificateName,
        values: &Values,
        installed: Option<&CertificateSummary>,
    ) -> Option<Self> {
        let is_encryption = match values.plain(&name.key(CertificatePart::Settings).to_string()) {
            Ok(settings) => settings.is_some_and(is_for_encryption),
            Err(_) => installed.is_some_and(|installed| !installed.decrypts.is_empty()),
        };
        let mut versions = is_encryption.then(Self::default)?;
        for folder in OTHER_VERSIONS {
            let prefix = format!("{}{folder}", name.prefix());
            let Ok(keys) = values.under(&prefix) else {
                versions.is_incomplete = true;
                continue;
            };
            for (rest, key) in keys {
                let certificate = rest
                    .strip_suffix("key")
                    .and_then(|version| item(values, &format!("{prefix}{version}certificate")));
                let Some(Item::Plaintext(certificate)) = certificate else {
                    continue;
                };
                let pair = match (certificate.value.as_ref().and_then(bytes), key) {
                    (Some(pem), Item::Revealed(key)) => {
                        KeyedCertificate::from_pem(leaf(pem), key.secret().expose()).ok()
                    }
                    _ => None,
                };
                versions.is_incomplete |= pair.is_none();
                versions.has_next = pair.is_some() && rest == "key";
                versions
                    .others
                    .extend(pair.map(|pair| (format!("{prefix}{rest}"), pair)));
            }
        }
        // Otherwise a version may be absent because it is denied.
        if !versions.is_incomplete {
            versions.add_lost(name, values);
        }
        Some(versions)
    }

    fn add_lost(&mut self, name: &CertificateName, values: &Values) {
        let lost = values.lost_keys.iter().flat_map(|key| {
            KeyedCertificate::from_pem(leaf(key.certificate().as_bytes()), key.secret().expose())
        });
        for pair in lost {
            let info = pair.chain().info();
            if self.others.iter().all(|(_, it)| it.chain().info() != info) {
                let place = name.previous(&info.fingerprint, CertificatePart::Key);
                self.others.insert(0, (place.to_string(), pair));
            }
        }
    }
}

/// Decryption needs no chain, and .NET refuses a PKCS#12 file with more than 200 certificates.
fn leaf(pem: &[u8]) -> &[u8] {
    let end = pem
        .windows(END.len())
        .position(|part| part == END.as_bytes());
    &pem[..end.map_or(pem.len(), |at| at + END.len())]
}
