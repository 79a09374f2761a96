//! The upload of a certificate, in the files that companies hand out: PEM, DER, .p7b and .pfx, with or without a password.

use anyhow::{Context as _, ensure};
use axum::extract::State;
use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_server::client::certificates::{CertificateFile, KeyedCertificate};
use serde::Deserialize;

use crate::answer::{Answer, invalid, not_written, unavailable};
use crate::{CERTIFICATE, Shop, sign_in::Person};

#[derive(Deserialize)]
struct Upload {
    files: Vec<File>,
    password: Option<String>,
}

#[derive(Deserialize)]
struct File {
    name: String,
    base64: String,
}

/// Returns the warnings.
pub(crate) async fn upload(shop: State<Shop>, person: Person, upload: String) -> Answer<String> {
    let upload = serde_json::from_str(&upload).map_err(invalid)?;
    // A password takes long to try.
    let read = tokio::task::spawn_blocking(|| read(upload)).await;
    let pair = read.map_err(unavailable)?.map_err(invalid)?;
    // Otherwise one upload could lock the customer out of this page.
    pair.chain().check_for_browsers().map_err(invalid)?;
    let name = CERTIFICATE.parse().map_err(invalid)?;
    let certificates = shop.client.certificates();
    let imported = certificates.import(&name, &pair, None, &person).await;
    Ok(imported.map_err(not_written)?.warnings.join("\n"))
}

fn read(upload: Upload) -> anyhow::Result<KeyedCertificate> {
    ensure!(!upload.files.is_empty(), "choose at least one file");
    let mut all = CertificateFile::default();
    for File { name, base64 } in upload.files {
        let bytes = BASE64_STANDARD.decode(base64)?;
        let file = CertificateFile::read(&bytes, upload.password.as_deref());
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
