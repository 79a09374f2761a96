//! A certificate as a group of keys below `certificates/NAME/`.

mod answer;
mod name;
mod settings;

use holdfast_proto::Key;

pub use self::{
    answer::IssuerAnswer,
    name::{CertificateName, CertificatePart},
    settings::{
        CertificateProfile, CertificatePurpose, CertificateSettings, CertificateSource,
        KeyAlgorithm,
    },
};

/// The name of the CA that issues certificates of services.
pub const SERVICE_CA: &str = "service-ca";

/// [`SERVICE_CA`] as a name.
pub fn service_ca() -> CertificateName {
    CertificateName::known(SERVICE_CA)
}

/// The key that records which settings of a certificate the cluster may renew.
pub fn approval_key(name: &CertificateName) -> Key {
    Key::new(format!("{APPROVALS}{name}")).expect("names are short")
}

/// The certificate of an [`approval_key`].
pub fn approved_by(key: &Key) -> Option<CertificateName> {
    key.as_str()?.strip_prefix(APPROVALS)?.parse().ok()
}

pub(crate) fn is_approval(key: &Key) -> bool {
    key.as_bytes().starts_with(APPROVALS.as_bytes())
}

/// The certificate that a key would be a part of, with the folder of its version: empty, `next/` or
/// `previous/SHA-256/`.
pub fn of_part(key: &Key) -> Option<(CertificateName, &str)> {
    let (name, rest) = CertificateName::of_key(key)?;
    let (version, part) = rest.split_at(rest.rfind('/').map_or(0, |slash| slash + 1));
    let is_part = match version {
        "" => CertificatePart::ALL
            .iter()
            .any(|known| known.name() == part),
        _ if version == "next/" || version.starts_with("previous/") => {
            matches!(part, "certificate" | "key")
        }
        _ => false,
    };
    is_part.then_some((name, version))
}

/// Whether a key is the place of a private key.
pub fn is_private_key(key: &Key) -> bool {
    of_part(key).is_some()
        && (key.as_bytes().ends_with(b"/key") || key.as_bytes().ends_with(b"/request-key"))
}

const APPROVALS: &str = "certificates/service-ca/issued/";
