//! Signatures of backups, made with a node's certificate.

use holdfast_kernel::identity::{
    Identity, SigningIdentity, is_same_ca,
    keys::{KeyError, is_signed_by},
};
use holdfast_proto::log::v1::{BackupHeader, BackupSignature};
use rustls_pki_types::CertificateDer;
use x509_parser::prelude::{FromDer, X509Certificate};

/// Which signatures of backups are accepted.
#[derive(Clone, Debug)]
pub(crate) enum Trust {
    /// Accepts the signatures of nodes with a certificate of this CA.
    Authority(CertificateDer<'static>),
    /// Accepts the signatures of nodes with a certificate of the CA that the backup contains. This proves that the file is
    /// unchanged, but not who made it.
    AsItSays,
}

/// Signs the digest of everything before the signature.
pub(super) fn sign(
    signer: &SigningIdentity,
    digest: &[u8; 32],
) -> Result<BackupSignature, KeyError> {
    let message = signed(digest, &signer.ca, &signer.certificate);
    Ok(BackupSignature {
        authority: signer.ca.to_vec().into(),
        certificate: signer.certificate.to_vec().into(),
        signature: signer.key.sign(&message)?.into(),
    })
}

/// Verifies a signature and that the signer is the node in the header. Dates would prove nothing, because the signer chooses
/// the time in the header, and a wrong clock must not cost a backup.
pub(super) fn verify(
    signature: &BackupSignature,
    digest: &[u8; 32],
    header: &BackupHeader,
    trust: &Trust,
) -> Result<(), &'static str> {
    if let Trust::Authority(expected) = trust
        && !is_same_ca(expected, &signature.authority)
    {
        return Err(
            "it was signed under another CA: by another cluster, or before the CA was rotated",
        );
    }
    let parse = |der| {
        X509Certificate::from_der(der)
            .ok()
            .map(|(_, parsed)| parsed)
    };
    let authority = parse(&signature.authority).ok_or("the CA's certificate is invalid")?;
    let maker = parse(&signature.certificate).ok_or("the signer's certificate is invalid")?;
    if !authority.is_ca() || authority.verify_signature(None).is_err() {
        return Err("the CA's certificate is invalid");
    }
    if maker
        .verify_signature(Some(authority.public_key()))
        .is_err()
    {
        return Err("the signer's certificate was not issued by that CA");
    }
    match Identity::from_certificate(&signature.certificate) {
        Ok(Identity::Node { cluster, name, .. })
            if cluster == header.cluster_id && name.as_str() == header.member_name => {}
        _ => return Err("the signer is not the node in the header"),
    }
    let message = signed(digest, &signature.authority, &signature.certificate);
    if is_signed_by(&maker, &message, &signature.signature) {
        Ok(())
    } else {
        Err("the file was changed after it was signed")
    }
}

/// Returns the signed message. It contains hashes of the certificates, because the issuer's signature does
/// not cover every bit of a certificate.
fn signed(digest: &[u8; 32], authority: &[u8], certificate: &[u8]) -> Vec<u8> {
    let mut message = b"holdfast backup 1\n".to_vec();
    message.extend_from_slice(digest);
    for der in [authority, certificate] {
        message.extend_from_slice(blake3::hash(der).as_bytes());
    }
    message
}
