//! The test's own copy of a version. It identifies ciphertexts by content, since a restore can use a number twice.

use std::time::SystemTime;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::certificates::{CertificateChain, envelope};
use holdfast_model::lost_key::KeyId;
use holdfast_seal::{OsRandom, SymmetricKey, transit};

use super::NAME;

pub(super) struct Version {
    pub(super) id: KeyId,
    /// Whoever decrypts this has the version.
    pub(super) probe: Ciphertext,
    material: Material,
}

enum Material {
    Secret(u32, SymmetricKey),
    Certificate(CertificateChain),
}

#[derive(Clone)]
pub(super) struct Ciphertext {
    pub(super) bytes: Vec<u8>,
    pub(super) plaintext: String,
}

impl Version {
    pub(super) fn of_secret(number: u32, secret: &[u8]) -> Self {
        let key = SymmetricKey::from_slice(secret).unwrap();
        let sealed = transit::seal(&mut OsRandom, &key, context(number), PROBE.as_bytes());
        let text = format!("vault:v{number}:{}", BASE64_STANDARD.encode(sealed));
        Self {
            id: KeyId::Named(NAME.parse().unwrap(), number, transit::digest(secret)),
            probe: probe(text.into_bytes()),
            material: Material::Secret(number, key),
        }
    }

    /// The certificate must be valid.
    pub(super) fn of_certificate(chain: CertificateChain) -> Self {
        Self {
            id: certificate_id(&chain),
            probe: probe(envelope::seal_authenticated(&chain, PROBE.as_bytes()).unwrap()),
            material: Material::Certificate(chain),
        }
    }

    pub(super) fn has_encrypted(&self, ciphertext: &Ciphertext) -> bool {
        match &self.material {
            Material::Secret(number, key) => {
                let encoded = ciphertext.bytes.rsplit(|byte| *byte == b':').next();
                let sealed = BASE64_STANDARD.decode(encoded.unwrap()).unwrap();
                transit::open(key, context(*number), &sealed).is_some()
            }
            Material::Certificate(chain) => {
                let recipients = envelope::recipients(&ciphertext.bytes).unwrap();
                recipients.iter().any(|it| it.matches(chain))
            }
        }
    }

    pub(super) fn is_expired_at(&self, time: SystemTime) -> bool {
        matches!(&self.material, Material::Certificate(chain) if chain.info().not_after <= time)
    }

    /// Whether at most a tenth of its validity is left, so that its successor waits no longer.
    pub(super) fn is_near_its_end(&self) -> bool {
        let Material::Certificate(chain) = &self.material else {
            return false;
        };
        let validity = chain
            .info()
            .not_after
            .duration_since(chain.info().not_before);
        self.is_expired_at(SystemTime::now() + validity.unwrap() / 10)
    }

    /// Whether it is another version with the same number.
    pub(super) fn collides_with(&self, other: &Self) -> bool {
        self.id != other.id && self.id.place() == other.id.place()
    }
}

pub(super) fn certificate_id(chain: &CertificateChain) -> KeyId {
    KeyId::Certificate(NAME.parse().unwrap(), chain.info().fingerprint.clone())
}

fn probe(bytes: Vec<u8>) -> Ciphertext {
    let plaintext = PROBE.to_owned();
    Ciphertext { bytes, plaintext }
}

fn context(version: u32) -> transit::Context<'static> {
    transit::Context {
        name: NAME,
        version,
        associated_data: b"",
    }
}

const PROBE: &str = "probe";
