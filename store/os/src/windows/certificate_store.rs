//! The certificate stores of the machine, and the private keys of their certificates.

use std::io;

use schannel::{
    cert_context::{CertContext, HashAlgorithm, KeySpec},
    cert_store::{CertAdd, CertStore, CertStoreBuilder, PfxImportOptions},
    crypt_prov::{AcquireOptions, ProviderType},
};

use super::{
    descriptor::{Descriptor, Object},
    ffi::{self, PrivateKey},
    is_trusted_user,
};
use crate::{Access, Owner};

/// A store of the machine.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Store {
    /// Certificates with private keys.
    Personal,
    /// CAs from which chains are built. They are not trusted for being here.
    Intermediate,
    /// Trusted CAs.
    Root,
}

/// A private key to import. It cannot be exported again.
pub enum NewKey<'a> {
    /// In PKCS#1. It goes to the CryptoAPI, where old and new programs can use it.
    Rsa(&'a [u8]),
    /// Any other, in a PKCS#12 file with this password. It goes to CNG.
    Pkcs12(&'a [u8], &'a str),
}

/// How Windows names a certificate: its SHA-1 hash in upper case. Certificates are in DER.
pub fn thumbprint(certificate: &[u8]) -> io::Result<String> {
    thumbprint_of(&CertContext::new(certificate)?)
}

/// Whether the personal store has the certificate with its private key.
pub fn has_key(thumbprint: &str) -> io::Result<bool> {
    Ok(key(thumbprint)?.is_some())
}

/// Whether it has that key, and the accounts of this owner may use it.
pub fn is_usable(thumbprint: &str, owner: Owner) -> io::Result<bool> {
    let Some(key) = key(thumbprint)? else {
        return Ok(false);
    };
    Ok(names(&Descriptor::from_bytes(&key.security()?)?, owner))
}

/// Lets the accounts of an owner use a key, besides those that already may.
pub fn grant(thumbprint: &str, owner: Owner) -> io::Result<()> {
    let key =
        key(thumbprint)?.ok_or_else(|| io::Error::other("Windows has not kept the private key"))?;
    let mut descriptor = Descriptor::from_bytes(&key.security()?)?;
    descriptor.grant(Access { owner, mode: USE }, Object::PrivateKey);
    key.set_security(&descriptor.to_bytes())
}

/// Adds a certificate to the personal store, with a key that administrators and the accounts of `owner` can use. `name` is that of the key. Any user
/// can create keys, so it must not be predictable.
pub fn import(certificate: &[u8], key: NewKey<'_>, name: &str, owner: Owner) -> io::Result<()> {
    let certificate = match key {
        NewKey::Rsa(key) => with_rsa_key(certificate, key, name)?,
        NewKey::Pkcs12(file, password) => {
            let imported = PfxImportOptions::new()
                .password(password)
                .machine_keyset(true)
                .import(file)?;
            let found = imported.certs().find(|it| it.to_der() == certificate);
            found.ok_or_else(|| io::Error::other("Windows has not read the certificate"))?
        }
    };
    let private = Descriptor::of(Access { owner, mode: USE }, Object::PrivateKey);
    PrivateKey::of(&certificate)?
        .set_security(&private.expect("the mode does not inherit").to_bytes())?;
    Store::Personal
        .open()?
        .add_cert(&certificate, CertAdd::ReplaceExisting)
        .map(drop)
}

impl Store {
    /// Whether it has this certificate.
    pub fn contains(self, thumbprint: &str) -> io::Result<bool> {
        Ok(find(&self.open_to_read()?, thumbprint).is_some())
    }

    /// Adds a certificate without a key.
    pub fn insert(self, certificate: &[u8]) -> io::Result<()> {
        self.open()?
            .add_cert(&CertContext::new(certificate)?, CertAdd::UseExisting)
            .map(drop)
    }

    /// Deletes a certificate and its private key, if it has them.
    pub fn remove(self, thumbprint: &str) -> io::Result<()> {
        let store = self.open()?;
        let Some(certificate) = find(&store, thumbprint) else {
            return Ok(());
        };
        PrivateKey::of(&certificate).map_or(Ok(()), PrivateKey::delete)?;
        certificate.delete()?;
        // Stores that write at once may not know this request. The result decides.
        let _ = ffi::commit(&store);
        if self.contains(thumbprint)? {
            Err(io::Error::other(
                "it is still there; a group policy may provide it",
            ))
        } else {
            Ok(())
        }
    }

    fn open(self) -> io::Result<CertStore> {
        CertStore::open_local_machine(self.name())
    }

    fn open_to_read(self) -> io::Result<CertStore> {
        CertStoreBuilder::new()
            .read_only()
            .open_local_machine(self.name())
    }

    fn name(self) -> &'static str {
        match self {
            Self::Personal => "My",
            Self::Intermediate => "CA",
            Self::Root => "Root",
        }
    }
}

fn with_rsa_key(certificate: &[u8], key: &[u8], name: &str) -> io::Result<CertContext> {
    let (mut options, kind) = (AcquireOptions::new(), ProviderType::rsa_aes());
    options
        .container(name)
        .provider(RSA_PROVIDER)
        .machine_keyset(true)
        .silent(true);
    options
        .new_keyset(true)
        .acquire(kind)?
        .import()
        .import(key)?;
    let certificate = CertContext::new(certificate)?;
    let mut link = certificate.set_key_prov_info();
    link.container(name).provider(RSA_PROVIDER).type_(kind);
    link.machine_keyset(true)
        .key_spec(KeySpec::key_exchange())
        .set()?;
    Ok(certificate)
}

fn names(descriptor: &Descriptor, owner: Owner) -> bool {
    [owner.uid, owner.gid]
        .into_iter()
        .all(|it| is_trusted_user(it) || descriptor.names(it))
}

fn key(thumbprint: &str) -> io::Result<Option<PrivateKey>> {
    let store = Store::Personal.open_to_read()?;
    Ok(find(&store, thumbprint).and_then(|it| PrivateKey::of(&it).ok()))
}

fn find(store: &CertStore, thumbprint: &str) -> Option<CertContext> {
    store
        .certs()
        .find(|it| thumbprint_of(it).is_ok_and(|it| it == thumbprint))
}

fn thumbprint_of(certificate: &CertContext) -> io::Result<String> {
    let hash = certificate.fingerprint(HashAlgorithm::sha1())?;
    Ok(hash.iter().map(|byte| format!("{byte:02X}")).collect())
}

/// Unlike the default one, it signs with SHA-256.
const RSA_PROVIDER: &str = "Microsoft Enhanced RSA and AES Cryptographic Provider";
const USE: u32 = 0o440;
