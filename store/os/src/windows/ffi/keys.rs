//! The private keys of certificates.

use std::{io, ptr::null};

use schannel::{RawPointer as _, cert_context::CertContext, cert_store::CertStore};
use windows_sys::Win32::Security::{Cryptography as crypt, DACL_SECURITY_INFORMATION as DACL};

use super::{Buffer, check, result};

/// An open private key of the machine.
pub(crate) enum PrivateKey {
    /// In a provider of the older CryptoAPI, with the property of the certificate that names it.
    Legacy(usize, KeyProperty),
    Cng(crypt::NCRYPT_KEY_HANDLE),
}

/// A `CRYPT_KEY_PROV_INFO`, followed by the texts that it points to.
pub(crate) struct KeyProperty(Buffer);

/// Writes the changes of a store now, and not when its last certificate is closed.
pub(crate) fn commit(store: &CertStore) -> io::Result<()> {
    // SAFETY: The store is open, and this control takes no parameter.
    check(unsafe {
        crypt::CertControlStore(store.as_ptr(), 0, crypt::CERT_STORE_CTRL_COMMIT, null())
    })
}

impl PrivateKey {
    /// The key that belongs to a certificate in a store.
    pub(crate) fn of(certificate: &CertContext) -> io::Result<Self> {
        // SAFETY: The certificate is open. The call writes the structure, and its texts into the same buffer.
        unsafe {
            let (context, id) = (
                certificate.as_ptr().cast(),
                crypt::CERT_KEY_PROV_INFO_PROP_ID,
            );
            let property = KeyProperty(Buffer::fill(|into, size| {
                check(crypt::CertGetCertificateContextProperty(
                    context, id, into, size,
                ))
            })?);
            let info = *property.0.pointer().cast::<crypt::CRYPT_KEY_PROV_INFO>();
            if info.dwProvType != 0 {
                return Ok(Self::Legacy(property.acquire(0)?, property));
            }
            let (mut provider, mut key) = (0, 0);
            result(crypt::NCryptOpenStorageProvider(
                &mut provider,
                info.pwszProvName,
                0,
            ))?;
            let flags = crypt::NCRYPT_MACHINE_KEY_FLAG | crypt::NCRYPT_SILENT_FLAG;
            let opened = crypt::NCryptOpenKey(provider, &mut key, info.pwszContainerName, 0, flags);
            crypt::NCryptFreeObject(provider);
            result(opened).map(|()| Self::Cng(key))
        }
    }

    pub(crate) fn security(&self) -> io::Result<Vec<u8>> {
        // SAFETY: The handle is open.
        let read = Buffer::fill(|into, size| unsafe {
            match self {
                Self::Legacy(key, _) => check(crypt::CryptGetProvParam(
                    *key,
                    crypt::PP_KEYSET_SEC_DESCR,
                    into.cast(),
                    size,
                    DACL,
                )),
                Self::Cng(key) => result(crypt::NCryptGetProperty(
                    *key,
                    crypt::NCRYPT_SECURITY_DESCR_PROPERTY,
                    into.cast(),
                    *size,
                    size,
                    DACL,
                )),
            }
        });
        Ok(read?.bytes())
    }

    pub(crate) fn set_security(&self, descriptor: &[u8]) -> io::Result<()> {
        let (buffer, size) = (Buffer::of(descriptor), descriptor.len() as u32);
        let from = buffer.pointer().cast();
        // SAFETY: The handle is open.
        unsafe {
            match self {
                Self::Legacy(key, _) => check(crypt::CryptSetProvParam(
                    *key,
                    crypt::PP_KEYSET_SEC_DESCR,
                    from,
                    DACL,
                )),
                Self::Cng(key) => result(crypt::NCryptSetProperty(
                    *key,
                    crypt::NCRYPT_SECURITY_DESCR_PROPERTY,
                    from,
                    size,
                    DACL,
                )),
            }
        }
    }

    pub(crate) fn delete(mut self) -> io::Result<()> {
        match &mut self {
            Self::Legacy(key, property) => {
                // SAFETY: The handle is open, and is forgotten.
                unsafe { crypt::CryptReleaseContext(std::mem::take(key), 0) };
                property.acquire(crypt::CRYPT_DELETEKEYSET).map(drop)
            }
            // SAFETY: The handle is open. A success frees it, so it is forgotten.
            Self::Cng(key) => result(unsafe { crypt::NCryptDeleteKey(*key, 0) }).map(|()| *key = 0),
        }
    }
}

impl Drop for PrivateKey {
    fn drop(&mut self) {
        // SAFETY: A handle that is not zero is open, and is not used again.
        unsafe {
            match *self {
                Self::Legacy(0, _) | Self::Cng(0) => 0,
                Self::Legacy(key, _) => crypt::CryptReleaseContext(key, 0),
                Self::Cng(key) => crypt::NCryptFreeObject(key),
            };
        }
    }
}

impl KeyProperty {
    fn acquire(&self, flags: u32) -> io::Result<usize> {
        let (mut key, flags) = (0, flags | crypt::CRYPT_MACHINE_KEYSET | crypt::CRYPT_SILENT);
        // SAFETY: The buffer has the structure and its texts.
        check(unsafe {
            let info = *self.0.pointer().cast::<crypt::CRYPT_KEY_PROV_INFO>();
            crypt::CryptAcquireContextW(
                &mut key,
                info.pwszContainerName,
                info.pwszProvName,
                info.dwProvType,
                flags,
            )
        })?;
        Ok(key)
    }
}
