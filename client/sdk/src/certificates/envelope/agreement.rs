//! Key agreement: the key for the data is encrypted with a key that follows from the recipient's
//! elliptic curve key and a new one of the sender (RFC 5753, ephemeral-static ECDH).

use aws_lc_rs::{
    agreement::{
        self, ECDH_P256, ECDH_P384, ECDH_P521, ParsedPublicKey, PrivateKey as EcdhKey,
        UnparsedPublicKey,
    },
    digest,
};
use cms::{
    cert::x509::spki::AlgorithmIdentifierOwned,
    content_info::CmsVersion,
    enveloped_data::{OriginatorIdentifierOrKey, OriginatorPublicKey, UserKeyingMaterial},
};
use der::{
    Any, Encode as _, Sequence,
    asn1::{BitString, ObjectIdentifier, OctetString},
};
use zeroize::Zeroizing;

use super::{
    EnvelopeError, algorithm_name,
    content::SymmetricKey,
    key_wrap::{self, KeyWrap},
    recipient_info::{KeyAgreement, WrappedKey},
};
use crate::certificates::PrivateKey;

/// `ECC-CMS-SharedInfo` (RFC 5753, 7.2).
#[derive(Sequence)]
struct SharedInfo {
    key_wrap: AlgorithmIdentifierOwned,
    #[asn1(context_specific = "0", tag_mode = "EXPLICIT", optional = "true")]
    user_keying_material: Option<UserKeyingMaterial>,
    /// The length of the key, in bits.
    #[asn1(context_specific = "2", tag_mode = "EXPLICIT")]
    key_bits: OctetString,
}

/// Encrypts a key for the owner of `public_key` (SubjectPublicKeyInfo, DER). `None` if that is on no
/// supported curve.
pub(super) fn encrypt(public_key: &[u8], recipient: Any, key: &[u8]) -> Option<KeyAgreement> {
    let (curve, scheme) = CURVES.into_iter().find(|(curve, _)| {
        ParsedPublicKey::try_from(UnparsedPublicKey::new(curve, public_key)).is_ok()
    })?;
    let ephemeral = EcdhKey::generate(curve).ok()?;
    let key_wrap = AlgorithmIdentifierOwned {
        oid: key_wrap::AES_256_WRAP,
        parameters: None,
    };
    let scheme = AlgorithmIdentifierOwned {
        oid: scheme,
        parameters: Some(Any::encode_from(&key_wrap).ok()?),
    };
    let (_, wrapping_key) = agree(&ephemeral, public_key, &scheme, None).ok()?;
    let ephemeral = ephemeral.compute_public_key().ok()?;
    Some(KeyAgreement {
        version: CmsVersion::V3,
        originator: OriginatorIdentifierOrKey::OriginatorKey(OriginatorPublicKey {
            algorithm: AlgorithmIdentifierOwned {
                oid: EC_PUBLIC_KEY,
                parameters: None,
            },
            public_key: BitString::from_bytes(ephemeral.as_ref()).ok()?,
        }),
        user_keying_material: None,
        algorithm: scheme,
        keys: vec![WrappedKey {
            recipient,
            encrypted_key: OctetString::new(key_wrap::wrap_aes256(&wrapping_key, key)?).ok()?,
        }],
    })
}

/// Decrypts a key.
pub(super) fn decrypt(
    private_key: &PrivateKey,
    sender: &KeyAgreement,
    encrypted: &[u8],
) -> Result<SymmetricKey, EnvelopeError> {
    let OriginatorIdentifierOrKey::OriginatorKey(ephemeral) = &sender.originator else {
        let what = "a key agreement without an ephemeral key".to_owned();
        return Err(EnvelopeError::Unsupported(what));
    };
    let private_key = CURVES
        .into_iter()
        .find_map(|(curve, _)| EcdhKey::from_private_key_der(curve, private_key.pkcs8()).ok());
    let (key_wrap, wrapping_key) = agree(
        &private_key.ok_or(EnvelopeError::Damaged)?,
        ephemeral.public_key.raw_bytes(),
        &sender.algorithm,
        sender.user_keying_material.as_ref(),
    )?;
    let key = key_wrap.unwrap(&wrapping_key, encrypted);
    key.ok_or(EnvelopeError::Damaged)
}

/// The key that encrypts the other, and how.
fn agree(
    private_key: &EcdhKey,
    public_key: &[u8],
    scheme: &AlgorithmIdentifierOwned,
    user_keying_material: Option<&UserKeyingMaterial>,
) -> Result<(KeyWrap, SymmetricKey), EnvelopeError> {
    let hash = SCHEMES.into_iter().find(|(oid, _)| *oid == scheme.oid);
    let (_, hash) = hash.ok_or_else(|| {
        EnvelopeError::Unsupported(format!(
            "the key agreement {}",
            algorithm_name::of(scheme.oid)
        ))
    })?;
    let damaged = |_| EnvelopeError::Format("its key agreement is incomplete".to_owned());
    let parameters = scheme.parameters.clone().unwrap_or_else(Any::null);
    let algorithm: AlgorithmIdentifierOwned = parameters.decode_as().map_err(damaged)?;
    let key_wrap = KeyWrap::new(algorithm.oid)?;
    let key_bits = 8 * key_wrap.key_bytes() as u32;
    let info = SharedInfo {
        key_wrap: algorithm,
        user_keying_material: user_keying_material.cloned(),
        key_bits: OctetString::new(key_bits.to_be_bytes()).map_err(damaged)?,
    };
    let info = info.to_der().map_err(damaged)?;
    let public_key = UnparsedPublicKey::new(private_key.algorithm(), public_key);
    let key = agreement::agree(private_key, public_key, EnvelopeError::Damaged, |shared| {
        Ok(derive(shared, hash, &info, key_wrap.key_bytes()))
    })?;
    Ok((key_wrap, key))
}

/// The key derivation function of ANSI X9.63 (SEC 1, 3.6.1).
fn derive(
    shared: &[u8],
    hash: &'static digest::Algorithm,
    info: &[u8],
    key_bytes: usize,
) -> SymmetricKey {
    let mut key = Zeroizing::new(Vec::with_capacity(key_bytes + digest::MAX_OUTPUT_LEN));
    for counter in 1_u32.. {
        let mut digest = digest::Context::new(hash);
        digest.update(shared);
        digest.update(&counter.to_be_bytes());
        digest.update(info);
        key.extend_from_slice(digest.finish().as_ref());
        if key.len() >= key_bytes {
            break;
        }
    }
    key.truncate(key_bytes);
    key
}

/// The curves, and the scheme with which each is used for encryption.
const CURVES: [(&agreement::Algorithm, ObjectIdentifier); 3] = [
    (&ECDH_P256, ECDH_SHA_256),
    (&ECDH_P384, ECDH_SHA_384),
    (&ECDH_P521, ECDH_SHA_512),
];

/// The schemes, and the hash with which each derives the key. Those of cofactor ECDH are the same on
/// these curves, whose cofactor is 1.
const SCHEMES: [(ObjectIdentifier, &digest::Algorithm); 10] = [
    (ECDH_SHA_1, &digest::SHA1_FOR_LEGACY_USE_ONLY),
    (ECDH_SHA_224, &digest::SHA224),
    (ECDH_SHA_256, &digest::SHA256),
    (ECDH_SHA_384, &digest::SHA384),
    (ECDH_SHA_512, &digest::SHA512),
    (COFACTOR_ECDH_SHA_1, &digest::SHA1_FOR_LEGACY_USE_ONLY),
    (COFACTOR_ECDH_SHA_224, &digest::SHA224),
    (COFACTOR_ECDH_SHA_256, &digest::SHA256),
    (COFACTOR_ECDH_SHA_384, &digest::SHA384),
    (COFACTOR_ECDH_SHA_512, &digest::SHA512),
];

const EC_PUBLIC_KEY: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.2.840.10045.2.1");
const ECDH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.133.16.840.63.0.2");
const ECDH_SHA_224: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.11.0");
const ECDH_SHA_256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.11.1");
const ECDH_SHA_384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.11.2");
const ECDH_SHA_512: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.11.3");
const COFACTOR_ECDH_SHA_1: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.133.16.840.63.0.3");
const COFACTOR_ECDH_SHA_224: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.14.0");
const COFACTOR_ECDH_SHA_256: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.14.1");
const COFACTOR_ECDH_SHA_384: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.14.2");
const COFACTOR_ECDH_SHA_512: ObjectIdentifier = ObjectIdentifier::new_unwrap("1.3.132.1.14.3");
