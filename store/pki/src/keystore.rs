//! PKCS#12 files (`.pfx`, `.p12`), also read by Java as keystores, and encrypted private keys.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use p12_keystore::{
    Certificate, KeyStore, KeyStoreEntry, Pkcs12Archive, PrivateKey as StoredKey, PrivateKeyChain,
};
use pkcs8::EncryptedPrivateKeyInfoRef;
use rustls_pki_types::CertificateDer;
use zeroize::Zeroizing;

use super::{CertificateError, CertificateFile, KeyedCertificate, PrivateKey};

/// Writes a certificate, its chain and its private key as PKCS#12, encrypted with AES-256.
///
/// `alias` names the entry, as Java's `keytool` shows it.
///
/// ```no_run
/// use holdfast_client::{Client, certificates::keystore};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let found = client.certificates().reveal(&"shop/web".parse()?, "for the Java service").await?;
/// let certificate = found.ok_or("there is no such certificate")?;
/// let file = keystore::write(&certificate, "web", &std::env::var("KEYSTORE_PASSWORD")?)?;
/// std::fs::write("/etc/shop/web.p12", file)?;
/// # Ok(()) }
/// ```
pub fn write(
    certificate: &KeyedCertificate,
    alias: &str,
    password: &str,
) -> Result<Vec<u8>, CertificateError> {
    let failed = |error: p12_keystore::error::Error| CertificateError::Damaged {
        what: "certificate",
        why: error.to_string(),
    };
    let key = StoredKey::from_der(certificate.key().pkcs8()).map_err(failed)?;
    let chain = certificate.chain().certificates().iter();
    let chain: Result<Vec<_>, _> = chain.map(|one| Certificate::from_der(one)).collect();
    let id = certificate.chain().info().key_id.as_bytes();
    let entry = PrivateKeyChain::new(id, key, chain.map_err(failed)?);
    let mut store = KeyStore::new();
    store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(entry));
    store.writer(password).write().map_err(failed)
}

/// Reads PKCS#12. `None` if the file has another format.
pub(super) fn read(
    der: &[u8],
    password: Option<&str>,
) -> Option<Result<CertificateFile, CertificateError>> {
    if !is_pkcs12(der) {
        return None;
    }
    // Files without a password have an empty one.
    let archive = match Pkcs12Archive::from_pkcs12(der, password.unwrap_or_default()) {
        Ok(archive) => archive,
        Err(p12_keystore::error::Error::MacError(_)) => {
            return Some(Err(match password {
                None => CertificateError::PasswordNeeded,
                Some(_) => CertificateError::Password("the password is wrong for this file"),
            }));
        }
        Err(error) => {
            return Some(Err(CertificateError::Damaged {
                what: "PKCS#12 file",
                why: error.to_string(),
            }));
        }
    };
    let certificates = archive.certs.iter();
    let certificates = certificates.map(|bag| CertificateDer::from(bag.cert.as_der().to_vec()));
    let key = match &archive.keys[..] {
        [] => None,
        [bag] => match PrivateKey::from_der(bag.key.as_der()) {
            Ok(key) => Some(key),
            Err(error) => return Some(Err(error)),
        },
        keys => return Some(Err(CertificateError::SeveralKeys(keys.len()))),
    };
    Some(Ok(CertificateFile {
        certificates: certificates.collect(),
        key,
    }))
}

/// PFX begins with its version: SEQUENCE { INTEGER 3, … }.
fn is_pkcs12(der: &[u8]) -> bool {
    let contents = match der {
        [0x30, length @ 0x81..=0x84, ..] => usize::from(length & 0x7F) + 2,
        [0x30, _, ..] => 2,
        _ => return false,
    };
    der.get(contents..)
        .is_some_and(|contents| contents.starts_with(&[2, 1, 3]))
}

/// Decrypts the encrypted private keys of a PEM text.
pub(super) fn encrypted_keys(
    text: &[u8],
    password: Option<&str>,
) -> Result<Vec<Zeroizing<Vec<u8>>>, CertificateError> {
    let text = String::from_utf8_lossy(text);
    if text.contains("Proc-Type: 4,ENCRYPTED") {
        return Err(CertificateError::Password(
            "the private key is encrypted in an outdated way; convert it with `openssl pkcs8 -topk8`",
        ));
    }
    let mut keys = Vec::new();
    for section in text.split(BEGIN).skip(1) {
        let encoded: String = section
            .split("-----")
            .next()
            .unwrap_or_default()
            .split_whitespace()
            .collect();
        let damaged = |why: String| CertificateError::Damaged {
            what: "encrypted private key",
            why,
        };
        let der = BASE64_STANDARD
            .decode(encoded)
            .map_err(|error| damaged(error.to_string()))?;
        let encrypted = EncryptedPrivateKeyInfoRef::try_from(&der[..])
            .map_err(|error| damaged(error.to_string()))?;
        let Some(password) = password else {
            return Err(CertificateError::PasswordNeeded);
        };
        let key = encrypted.decrypt(password).map_err(|_| {
            CertificateError::Password(
                "the password is wrong for this private key, or its encryption is not supported",
            )
        })?;
        keys.push(Zeroizing::new(key.as_bytes().to_vec()));
    }
    Ok(keys)
}

const BEGIN: &str = "-----BEGIN ENCRYPTED PRIVATE KEY-----";
