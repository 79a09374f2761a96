//! Writes PKCS#12 files (`.pfx`, `.p12`), which Java also reads as keystores.

use p12_keystore::{
    Certificate, EncryptionAlgorithm, KeyStore, KeyStoreEntry, MacAlgorithm, Pkcs12ImportPolicy,
    PrivateKey as StoredKey, PrivateKeyChain,
};

use super::{CertificateChain, CertificateError, KeyedCertificate, PrivateKey};

/// How [`write_all`] encrypts a file.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum Encryption {
    /// AES-256 with SHA-256.
    #[default]
    Aes,
    /// Triple DES with SHA-1, for Windows Server 2016 and Java before 8u301.
    Legacy,
}

/// Writes a certificate, its chain and its private key as PKCS#12, encrypted with AES-256.
///
/// `alias` names the entry, as Java's `keytool` shows it. The password must consist of printable ASCII characters, because Java
/// takes no others.
///
/// ```no_run
/// use holdfast_client::{Client, certificates::keystore};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let found = client.certificates().reveal(&"web".parse()?, "for the Java service").await?;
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
    write_all(&[(alias, certificate)], password, Encryption::Aes)
}

/// Writes several certificates with different aliases, their chains and their private keys as one PKCS#12
/// file.
///
/// ```
/// use holdfast_client::certificates::{CertificateError, KeyedCertificate, keystore::{self, Encryption}};
///
/// fn for_old_windows(web: &KeyedCertificate, password: &str) -> Result<Vec<u8>, CertificateError> {
///     keystore::write_all(&[("web", web)], password, Encryption::Legacy)
/// }
/// ```
pub fn write_all(
    entries: &[(&str, &KeyedCertificate)],
    password: &str,
    encryption: Encryption,
) -> Result<Vec<u8>, CertificateError> {
    check_password(password)?;
    let failed = |error: p12_keystore::error::Error| CertificateError::Damaged {
        what: "certificate",
        why: error.to_string(),
    };
    let mut store = KeyStore::new();
    for (alias, certificate) in entries {
        let key = StoredKey::from_der(certificate.key().pkcs8()).map_err(failed)?;
        let chain = certificate.chain().certificates().iter();
        let chain: Result<Vec<_>, _> = chain.map(|one| Certificate::from_der(one)).collect();
        // Certificates may share a key.
        let id = certificate.chain().info().fingerprint.as_bytes();
        let entry = PrivateKeyChain::new(id, key, chain.map_err(failed)?);
        store.add_entry(alias, KeyStoreEntry::PrivateKeyChain(entry));
    }
    let writer = match encryption {
        Encryption::Aes => store.writer(password),
        Encryption::Legacy => store
            .writer(password)
            .encryption_algorithm(EncryptionAlgorithm::PbeWithShaAnd3KeyTripleDesCbc)
            .mac_algorithm(MacAlgorithm::HmacSha1),
    };
    writer.write().map_err(failed)
}

/// Fails unless Java can read a file with this password.
#[doc(hidden)]
pub fn check_password(password: &str) -> Result<(), CertificateError> {
    if !password.bytes().all(|byte| (b' '..=b'~').contains(&byte)) {
        return Err(CertificateError::Password(
            "Java cannot open a PKCS#12 file with this password; choose one of printable ASCII characters",
        ));
    }
    Ok(())
}

/// The entries of a file that [`write_all`] has written, without their chains. `None` if it does not open.
#[doc(hidden)]
pub fn read_all(file: &[u8], password: &str) -> Option<Vec<KeyedCertificate>> {
    let store = KeyStore::from_pkcs12(file, password, Pkcs12ImportPolicy::Strict).ok()?;
    let keyed = |(_, entry): (_, &KeyStoreEntry)| {
        let KeyStoreEntry::PrivateKeyChain(entry) = entry else {
            return None;
        };
        let leaf = entry.certs().first()?.as_der().to_vec();
        let chain = CertificateChain::new(vec![leaf.into()], None).ok()?;
        KeyedCertificate::new(chain, PrivateKey::from_der(entry.key().as_der()).ok()?).ok()
    };
    store.entries().map(keyed).collect()
}
