//! The files in which companies hand out certificates: PEM, DER, .p7b and .pfx, with or without a password.

use anyhow::{Context as _, ensure};
use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_server::client::certificates::{CertificateFile, KeyedCertificate};
use serde::Deserialize;

#[derive(Deserialize)]
pub(crate) struct CertificateFiles {
    files: Vec<File>,
    password: Option<String>,
}

#[derive(Deserialize)]
struct File {
    name: String,
    base64: String,
}

impl CertificateFiles {
    /// Blocks, because a password takes long to try.
    pub(crate) fn read(self) -> anyhow::Result<KeyedCertificate> {
        ensure!(!self.files.is_empty(), "choose at least one file");
        let mut all = CertificateFile::default();
        for File { name, base64 } in self.files {
            let bytes = BASE64_STANDARD.decode(base64)?;
            let file = CertificateFile::read(&bytes, self.password.as_deref());
            let file = file.with_context(|| name.clone())?;
            if let (Some(one), Some(other)) = (&all.key, &file.key) {
                let is_same = one.public_key() == other.public_key();
                ensure!(is_same, "{name} has a second private key; upload only one");
            }
            all.certificates.extend(file.certificates);
            all.key = all.key.or(file.key);
        }
        Ok(all.into_certificate()?)
    }
}
