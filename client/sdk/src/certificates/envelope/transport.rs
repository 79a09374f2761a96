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

use super::{EnvelopeError, content::SymmetricKey};
use crate::certificates::PrivateKey;

/// `RSAES-OAEP-params` (RFC 4055, 4.1). What is absent has its default: SHA-1, and no label.
#[derive(Sequence)]
struct OaepParameters {
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    hash: Option<AlgorithmIdentifierOwned>,
    #[asn1(context_specific = "1", tag_mode = "EXPLICIT", optional = "true")]
    mask: Option<AlgorithmIdentifierOwned>,
    #[asn1(context_specific = "2", tag_mode = "EXPLICIT", optional = "true")]
    label: Option<AlgorithmIdentifierOwned>,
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
            let what = format!("the key encryption {other}");
            return Err(EnvelopeError::Unsupported(what));
        }
    };
    let rsa = PrivateDecryptingKey::from_pkcs8(private_key.pkcs8());
    let rsa = rsa.map_err(|_| EnvelopeError::Damaged)?;
    let mut buffer = Zeroizing::new(vec![0; rsa.key_size_bytes()]);
    let decrypted = match oaep {
        Some(oaep) => OaepPrivateDecryptingKey::new(rsa)
            .and_then(|key| Ok(key.decrypt(oaep, encrypted, &mut buffer, None)?.len())),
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

fn oaep(algorithm: &AlgorithmIdentifierOwned) -> Result<&'static OaepAlgorithm, EnvelopeError> {
    let unsupported = || EnvelopeError::Unsupported("unusual parameters of RSA-OAEP".to_owned());
    let parameters = match &algorithm.parameters {
        Some(parameters) => parameters.decode_as::<OaepParameters>(),
        None => return Ok(&OAEP_SHA1_MGF1SHA1),
    };
    let parameters = parameters.map_err(|_| unsupported())?;
    let hash = parameters.hash.map_or(SHA_1, |hash| hash.oid);
    let mask = match parameters.mask {
        None => Some(SHA_1),
        Some(mask) => mask
            .parameters
            .filter(|_| mask.oid == MGF1)
            .and_then(|hash| hash.decode_as::<AlgorithmIdentifierOwned>().ok())
            .map(|hash| hash.oid),
    };
    // Some programs write the empty label.
    let has_label = parameters.label.is_some_and(|label| {
        let label = label.parameters;
        label.is_some_and(|label| !label.value().is_empty())
    });
    if mask != Some(hash) || has_label {
        return Err(unsupported());
    }
    match hash {
        SHA_1 => Ok(&OAEP_SHA1_MGF1SHA1),
        SHA_256 => Ok(&OAEP_SHA256_MGF1SHA256),
        SHA_384 => Ok(&OAEP_SHA384_MGF1SHA384),
        SHA_512 => Ok(&OAEP_SHA512_MGF1SHA512),
        _ => Err(unsupported()),
    }
}

const RSA_PKCS1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.1");
const RSA_OAEP: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.7");
const MGF1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.113549.1.1.8");
const SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.14.3.2.26");
const SHA_256: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.1");
const SHA_384: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.2");
const SHA_512: ObjectIdentifier = ObjectIdentifier::new_unwrap("2.16.840.1.101.3.4.2.3");
