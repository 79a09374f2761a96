//! Whether one certificate has signed another one, or a list of revocations.

use aws_lc_rs::signature::{
    self as aws, RsaPssSaltLength::Max, UnparsedPublicKey, VerificationAlgorithm,
};
use x509_parser::{
    prelude::{AlgorithmIdentifier, ParsedExtension, X509Certificate, X509Name},
    signature_algorithm::RsaSsaPssParams,
};

/// Whether `issuer` has signed `certificate`.
///
/// This puts chains in order, and is no decision of trust. If the algorithm is one that only OpenSSL knows, such as
/// Ed448 or a Brainpool curve, the names and key identifiers decide.
pub(crate) fn has_signed(issuer: &X509Certificate<'_>, certificate: &X509Certificate<'_>) -> bool {
    let (message, signature) = (
        certificate.tbs_certificate.as_ref(),
        &certificate.signature_value.data,
    );
    is_same_name(issuer.subject(), certificate.issuer())
        && verify(issuer, &certificate.signature_algorithm, message, signature).unwrap_or_else(
            || {
                let named =
                    certificate
                        .iter_extensions()
                        .find_map(|one| match one.parsed_extension() {
                            ParsedExtension::AuthorityKeyIdentifier(id) => {
                                Some(id.key_identifier.as_ref()?.0)
                            }
                            _ => None,
                        });
                named
                    .zip(key_identifier(issuer))
                    .is_none_or(|(named, own)| named == own)
            },
        )
}

/// Clients ignore the case and the type of the strings.
pub(crate) fn is_same_name(one: &X509Name<'_>, other: &X509Name<'_>) -> bool {
    one.as_raw() == other.as_raw() || one.to_string().eq_ignore_ascii_case(&other.to_string())
}

/// The identifier that a certificate gives to its own key.
pub fn key_identifier<'a>(certificate: &X509Certificate<'a>) -> Option<&'a [u8]> {
    certificate
        .extensions()
        .iter()
        .find_map(|one| match one.parsed_extension() {
            ParsedExtension::SubjectKeyIdentifier(id) => Some(id.0),
            _ => None,
        })
}

/// `None` if the algorithm is not known here.
pub(crate) fn verify(
    signer: &X509Certificate<'_>,
    algorithm: &AlgorithmIdentifier<'_>,
    message: &[u8],
    signature: &[u8],
) -> Option<bool> {
    let key = signer.public_key();
    let holds = |algorithm: &'static dyn VerificationAlgorithm| {
        let key = UnparsedPublicKey::new(algorithm, &key.subject_public_key.data);
        key.verify(message, signature).is_ok()
    };
    let curve = key
        .algorithm
        .parameters
        .as_ref()
        .and_then(|curve| curve.as_oid().ok());
    let curve = curve.map(|curve| curve.to_id_string()).unwrap_or_default();
    Some(
        match (&algorithm.algorithm.to_id_string()[..], &curve[..]) {
            // A short key is refused later, with that reason.
            (RSA_SHA_1, _) => holds(&aws::RSA_PKCS1_1024_8192_SHA1_FOR_LEGACY_USE_ONLY),
            (RSA_SHA_256, _) => holds(&aws::RSA_PKCS1_1024_8192_SHA256_FOR_LEGACY_USE_ONLY),
            (RSA_SHA_384, _) => holds(&aws::RSA_PKCS1_2048_8192_SHA384),
            (RSA_SHA_512, _) => holds(&aws::RSA_PKCS1_1024_8192_SHA512_FOR_LEGACY_USE_ONLY),
            (ECDSA_SHA_256, P_256) => holds(&aws::ECDSA_P256_SHA256_ASN1),
            (ECDSA_SHA_384, P_256) => holds(&aws::ECDSA_P256_SHA384_ASN1),
            (ECDSA_SHA_512, P_256) => holds(&aws::ECDSA_P256_SHA512_ASN1),
            (ECDSA_SHA_256, P_384) => holds(&aws::ECDSA_P384_SHA256_ASN1),
            (ECDSA_SHA_384, P_384) => holds(&aws::ECDSA_P384_SHA384_ASN1),
            (ECDSA_SHA_512, P_384) => holds(&aws::ECDSA_P384_SHA512_ASN1),
            (ECDSA_SHA_256, P_521) => holds(&aws::ECDSA_P521_SHA256_ASN1),
            (ECDSA_SHA_384, P_521) => holds(&aws::ECDSA_P521_SHA384_ASN1),
            (ECDSA_SHA_512, P_521) => holds(&aws::ECDSA_P521_SHA512_ASN1),
            (ED25519, _) => holds(&aws::ED25519),
            (RSA_PSS, _) => {
                let parameters = RsaSsaPssParams::try_from(algorithm.parameters.as_ref()?).ok()?;
                match (
                    &parameters.hash_algorithm_oid().to_id_string()[..],
                    parameters.salt_length(),
                ) {
                    (SHA_256, 32) => holds(&aws::RSA_PSS_2048_8192_SHA256),
                    (SHA_384, 48) => holds(&aws::RSA_PSS_2048_8192_SHA384),
                    (SHA_512, 64) => holds(&aws::RSA_PSS_2048_8192_SHA512),
                    (SHA_256, _)
                        if holds(
                            &const { aws::RSA_PSS_2048_8192_SHA256.with_pss_salt_length(Max) },
                        ) =>
                    {
                        true
                    }
                    _ => return None,
                }
            }
            _ => return None,
        },
    )
}

const RSA_SHA_1: &str = "1.2.840.113549.1.1.5";
const RSA_PSS: &str = "1.2.840.113549.1.1.10";
const RSA_SHA_256: &str = "1.2.840.113549.1.1.11";
const RSA_SHA_384: &str = "1.2.840.113549.1.1.12";
const RSA_SHA_512: &str = "1.2.840.113549.1.1.13";
const ECDSA_SHA_256: &str = "1.2.840.10045.4.3.2";
const ECDSA_SHA_384: &str = "1.2.840.10045.4.3.3";
const ECDSA_SHA_512: &str = "1.2.840.10045.4.3.4";
const ED25519: &str = "1.3.101.112";
const P_256: &str = "1.2.840.10045.3.1.7";
const P_384: &str = "1.3.132.0.34";
const P_521: &str = "1.3.132.0.35";
const SHA_256: &str = "2.16.840.1.101.3.4.2.1";
const SHA_384: &str = "2.16.840.1.101.3.4.2.2";
const SHA_512: &str = "2.16.840.1.101.3.4.2.3";
