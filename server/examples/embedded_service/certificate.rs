//! Replaces the certificate of all nodes, with an upload or with an earlier version.

use std::time::SystemTime;

use axum::extract::{Path, State};
use holdfast_server::client::certificates::{
    CertificateChain, CertificateInfo, CertificateName, CertificatePart, CertificateVersion,
};
use holdfast_server::client::{HistoryOptions, LockError, LockGuard};
use serde::Deserialize;

use crate::answer::{Answer, conflict, invalid, not_read, not_written, question, unavailable};
use crate::{CERTIFICATE, FIRST_HOST, Shop, certificate_files::CertificateFiles, sign_in::Person};

#[derive(Deserialize)]
struct Replacement {
    /// The fingerprint of the certificate that the page has shown.
    shown: String,
    /// The name or address at which the person has opened the page.
    host: String,
    /// Whether the person has answered the question with yes.
    is_confirmed: bool,
}

/// Returns the warnings.
pub(crate) async fn upload(shop: State<Shop>, person: Person, body: String) -> Answer<String> {
    let files: CertificateFiles = serde_json::from_str(&body).map_err(invalid)?;
    let read = tokio::task::spawn_blocking(|| files.read()).await;
    let pair = read.map_err(unavailable)?.map_err(invalid)?;
    let _lock = allow_replacement(&shop, &body, pair.chain()).await?;
    let certificates = shop.client.certificates();
    let imported = certificates.import(&name()?, &pair, None, &person).await;
    Ok(imported.map_err(not_written)?.warnings.join("\n"))
}

/// Returns the warnings.
pub(crate) async fn go_back(
    shop: State<Shop>,
    person: Person,
    Path(fingerprint): Path<String>,
    body: String,
) -> Answer<String> {
    let mut versions = versions(&shop).await?.into_iter();
    let chain = versions.find(|it| it.info().fingerprint == fingerprint);
    let chain = chain.ok_or_else(|| invalid("this certificate is no longer kept"))?;
    let _lock = allow_replacement(&shop, &body, &chain).await?;
    let version = Some(CertificateVersion::Fingerprint(fingerprint));
    let certificates = shop.client.certificates();
    let restored = certificates.rollback(&name()?, version, &person).await;
    Ok(restored.map_err(not_written)?.warnings.join("\n"))
}

/// The present certificate, and then the earlier ones.
pub(crate) async fn versions(shop: &Shop) -> Answer<Vec<CertificateChain>> {
    let options = HistoryOptions {
        values: true,
        ..HistoryOptions::default()
    };
    let key = name()?.key(CertificatePart::Certificate);
    let history = shop.client.history(key, options).await.map_err(not_read)?;
    let chains = history.versions.into_iter().filter_map(|version| {
        CertificateChain::from_pem(version.entry.value?.as_str()?.as_bytes()).ok()
    });
    Ok(chains.collect())
}

/// While the caller keeps the lock, no other page can replace the certificate that was compared here.
async fn allow_replacement(shop: &Shop, body: &str, new: &CertificateChain) -> Answer<LockGuard> {
    let replacement: Replacement = serde_json::from_str(body).map_err(invalid)?;
    // Otherwise one upload could lock the customer out of this page.
    new.check_for_browsers().map_err(invalid)?;
    // Nobody is asked about a certificate that the store would then refuse.
    new.check(SystemTime::now()).map_err(invalid)?;
    let lock = match shop.client.lock(LOCK, Default::default()).await {
        Err(LockError::Write(error)) => return Err(not_written(error)),
        lock => lock.map_err(unavailable)?,
    };
    let versions = versions(shop).await?;
    let present = versions.first().map(CertificateChain::info);
    let Some(present) = present.filter(|it| it.fingerprint == replacement.shown) else {
        return Err(conflict(
            "someone else has just replaced the certificate, so nothing was changed",
        ));
    };
    let doubts = doubts(new, present, &replacement.host);
    if doubts.is_empty() || replacement.is_confirmed {
        Ok(lock)
    } else {
        Err(question(&doubts))
    }
}

/// What suggests that the person has chosen the wrong file. Each can also be intended.
fn doubts(new: &CertificateChain, present: &CertificateInfo, host: &str) -> Vec<String> {
    let mut doubts = Vec::new();
    if new.info().is_ca {
        let subject = &new.info().subject;
        doubts.push(format!(
            "It belongs to a CA ({subject}), not to a web server, so some browsers refuse it."
        ));
    }
    if let Err(error) = new.check_names([host]) {
        doubts.push(format!("Your browser will warn, because {error}."));
    }
    // Other people and other nodes may use the other names of the present certificate.
    for name in &present.names {
        let is_lost = new.check_names([name.as_str()]).is_err();
        if is_lost && name != host && name != FIRST_HOST {
            doubts.push(format!(
                "Unlike the certificate in use, it is not valid for {name}."
            ));
        }
    }
    doubts
}

fn name() -> Answer<CertificateName> {
    CERTIFICATE.parse().map_err(invalid)
}

const LOCK: &str = "shop/certificate";
