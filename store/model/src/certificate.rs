//! A certificate as a group of keys below `certificates/NAME/`.

mod name;
mod settings;

use holdfast_proto::Key;

pub use self::{
    name::{CertificateName, CertificatePart},
    settings::{CertificatePurpose, CertificateSettings, CertificateSource, KeyAlgorithm},
};

/// The name of the CA that issues certificates of services.
pub const SERVICE_CA: &str = "service-ca";

/// The key that records which settings of a certificate the cluster may renew.
pub fn approval_key(name: &CertificateName) -> Key {
    Key::new(format!("{APPROVALS}{name}")).expect("names are short")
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

const APPROVALS: &str = "certificates/service-ca/issued/";
