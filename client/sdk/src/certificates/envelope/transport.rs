//! Key transport: the key for the data is encrypted with the recipient's RSA key.
//!
//! Writes RSA-OAEP with SHA-256 (RFC 3560). Also reads OAEP with other hashes, and PKCS#1 v1.5, which
//! other programs use by default.

use aws_lc_rs::{
    hmac,
    rsa::{
        OAEP_SHA1_MGF1SHA1, OAEP_SHA256_MGF1SHA256, OAEP_SHA384_MGF1SHA384, OAEP_SHA512_MGF1SHA512,
        OaepAlgorithm, OaepPrivateDecryptingKey, OaepPublicEncryptingKey,
        Pkcs1PrivateDecryptingKey, PrivateDecryptingKey, PublicEncryptingKey,
    },
};
use cms::cert::x509::spki::AlgorithmIdentifierOwned;
use der::{Any, Sequence, asn1::ObjectIdentifier};
use zeroize::Zeroizing;

use super::{EnvelopeError, algorithm_name, content::SymmetricKey};
use crate::certificates::PrivateKey;

/// `RSAES-OAEP-params` (RFC 4055, 4.1). What is absent has its default: SHA-1, and no label.
#[derive(Default, Sequence)]
struct OaepParameters {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    hash: Option<AlgorithmIdentifierOwned>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    mask: Option<AlgorithmIdentifierOwned>,
    #[asn1(context_specific = "2", tag_mode = "EXPLICIT", optional = "true")]
    label: Option<AlgorithmIdentifierOwned>,
}

/// The same, as the library needs them.
struct Oaep {
    hashes: &'static OaepAlgorithm,
    label: Option<Vec<u8>>,
}

/// Encrypts a key for the owner of `public_key` (SubjectPublicKeyInfo, DER). `None` if that is no
/// RSA key of 2048 to 8192 bits.
pub(super) fn encrypt(
    public_key: &[u8],
    key: &[u8],
) -> Option<(AlgorithmIdentifierOwned, Vec<u8>)> {
    let public_key = PublicEncryptingKey::from_der(public_key).ok()?;
    let public_key = OaepPublicEncryptingKey::new(public_key).ok()?;
    let mut encrypted = vec![0; public_key.ciphertext_size()];
    public_key
        .encrypt(&OAEP_SHA256_MGF1SHA256, key, &mut encrypted, None)
        .ok()?;
    let hash = AlgorithmIdentifierOwned {
        oid: SHA_256,
        parameters: Some(Any::null()),
    };
    let parameters = OaepParameters {
        mask: Some(AlgorithmIdentifierOwned {
            oid: MGF1,
            parameters: Some(Any::encode_from(&hash).ok()?),
        }),
        hash: Some(hash),
        label: None,
    };
    let algorithm = AlgorithmIdentifierOwned {
        oid: RSA_OAEP,
        parameters: Some(Any::encode_from(&parameters).ok()?),
    };
    Some((algorithm, encrypted))
}

/// Decrypts a key of `key_bytes`.
pub(super) fn decrypt(
    private_key: &PrivateKey,
    algorithm: &AlgorithmIdentifierOwned,
    encrypted: &[u8],
    key_bytes: usize,
) -> Result<SymmetricKey, EnvelopeError> {
    let oaep = match algorithm.oid {
        RSA_OAEP => Some(oaep(algorithm)?),
        RSA_PKCS1 => None,
        other => {
            let what = format!("the key encryption {}", algorithm_name::of(other));
            return Err(EnvelopeError::Unsupported(what));
        }
    };
    let rsa = PrivateDecryptingKey::from_pkcs8(private_key.pkcs8());
    let rsa = rsa.map_err(|_| EnvelopeError::Damaged)?;
    let mut buffer = Zeroizing::new(vec![0; rsa.key_size_bytes()]);
    // It is a number, and OpenSSL also reads it without its leading zeros.
    let zeros = vec![0; buffer.len().saturating_sub(encrypted.len())];
    let encrypted = &[&zeros[..], encrypted].concat();
    let decrypted = match &oaep {
        Some(Oaep { hashes, label }) => OaepPrivateDecryptingKey::new(rsa).and_then(|key| {
            Ok(key
                .decrypt(hashes, encrypted, &mut buffer, label.as_deref())?
                .len())
        }),
        None => Pkcs1PrivateDecryptingKey::new(rsa)
            .and_then(|key| Ok(key.decrypt(encrypted, &mut buffer)?.len())),
    };
    // Always computed, so that the time does not tell whether it is used.
    let substitute = substitute(private_key, encrypted, key_bytes);
    match decrypted {
        Ok(bytes) if bytes == key_bytes => {
            buffer.truncate(bytes);
            Ok(buffer)
        }
        _ if oaep.is_none() => Ok(substitute),
        _ => Err(EnvelopeError::Damaged),
    }
}

/// Whether a wrong private key is noticed when the key is decrypted.
pub(super) fn is_authenticated(algorithm: &AlgorithmIdentifierOwned) -> bool {
    algorithm.oid == RSA_OAEP
}

/// Takes the place of a key with faulty PKCS#1 padding, so that nobody can decrypt data by sending many
/// variants of it and watching which ones fail early (Bleichenbacher's attack; RFC 3218, 2.3). Always
/// the same for the same input, so that repeating the input tells nothing either.
fn substitute(private_key: &PrivateKey, encrypted: &[u8], key_bytes: usize) -> SymmetricKey {
    let key = hmac::Key::new(hmac::HMAC_SHA256, private_key.pkcs8());
    let mut substitute = Zeroizing::new(hmac::sign(&key, encrypted).as_ref().to_vec());
    substitute.truncate(key_bytes);
    substitute
}

fn oaep(algorithm: &AlgorithmIdentifierOwned) -> Result<Oaep, EnvelopeError> {
    let malformed =
        || EnvelopeError::Format("its parameters of RSA-OAEP cannot be read".to_owned());
    let parameters = algorithm.parameters.as_ref().map(Any::decode_as);
    let parameters: Option<OaepParameters> = parameters.transpose().map_err(|_| malformed())?;
    let parameters = parameters.unwrap_or_default();
    let hash = parameters.hash.map_or(SHA_1, |hash| hash.oid);
    let mask = match parameters.mask {
        None => SHA_1,
        Some(mask) if mask.oid == MGF1 => {
            let hash = mask.parameters.ok_or_else(malformed)?;
            let hash: AlgorithmIdentifierOwned = hash.decode_as().map_err(|_| malformed())?;
            hash.oid
        }
        Some(other) => other.oid,
    };
    let hashes = match (hash, mask) {
        (SHA_1, SHA_1) => &OAEP_SHA1_MGF1SHA1,
        (SHA_256, SHA_256) => &OAEP_SHA256_MGF1SHA256,
        (SHA_384, SHA_384) => &OAEP_SHA384_MGF1SHA384,
        (SHA_512, SHA_512) => &OAEP_SHA512_MGF1SHA512,
        _ => {
            let [hash, mask] = [hash, mask].map(algorithm_name::of);
            let what = format!("RSA-OAEP with the hash {hash} and a mask (MGF) with {mask}");
            return Err(EnvelopeError::Unsupported(what));
        }
    };
    let label = parameters.label.and_then(|label| label.parameters);
    let label = label.map(|label| label.value().to_vec());
    Ok(Oaep {
        hashes,
        // Some programs write the empty label.
        label: label.filter(|label| !label.is_empty()),
    })
}

const RSA_PKCS1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const RSA_OAEP: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.7");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const SHA_256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA_384: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA_512: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.3");
