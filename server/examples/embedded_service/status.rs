//! What the admin page asks for every few seconds.

use std::{
    sync::atomic::Ordering,
    time::{Duration, SystemTime},
};

use axum::extract::State;
use holdfast_server::client::{
    Timestamp,
    certificates::{CertificateChain, CertificateInfo},
};
use serde_json::{Value as Json, json};
use tokio::time;

use crate::answer::{Answer, invalid, not_read, unavailable};
use crate::{KEY, PREFIX, Shop, certificate};

/// Needs no majority, so the page can tell why it cannot save. `stored` is `null` then.
pub(crate) async fn show(shop: State<Shop>) -> Answer<String> {
    let stored = time::timeout(MAJORITY_TIMEOUT, stored(&shop));
    let cluster = shop.client.cluster();
    let (stored, health) = tokio::join!(stored, cluster.health());
    let health = health.map_err(not_read)?;
    let mut findings = shop.settings.problems();
    // The solutions of findings are commands, which the customer does not have. A rejection names keys, and its report comes late.
    let of_cluster = health
        .findings
        .into_iter()
        .filter(|it| it.id != "client-rejected");
    findings.extend(of_cluster.map(|it| it.description));
    let web = shop.certificate.status();
    findings.extend(web.problem);
    let status = json!({
        "findings": findings,
        "is_set_up": shop.settings.current().is_some(),
        "certificate": describe(&web.certificate),
        "key": shop.key.versions().await.ok().map(|key| key.active),
        "runs_job": shop.runs_job.load(Ordering::Relaxed),
        "stored": stored.ok().and_then(Result::ok),
    });
    Ok(status.to_string())
}

/// The newest state of the cluster. The page names it when a button changes it.
async fn stored(shop: &Shop) -> Answer<Json> {
    let name = KEY.parse().map_err(invalid)?;
    let transit = shop.client.transit();
    let (changes, key, versions) = tokio::join!(
        shop.client.config_history(PREFIX),
        transit.get(&name),
        certificate::versions(shop),
    );
    let changes = changes.map_err(not_read)?;
    let versions = versions?;
    let present = versions.first().map(CertificateChain::info);
    let mut earlier = Vec::new();
    for version in versions.iter().map(CertificateChain::info) {
        let is_usable = Some(version) != present && version.not_after > SystemTime::now();
        if is_usable && !earlier.contains(&version) {
            earlier.push(version);
        }
    }
    Ok(json!({
        "settings_revision": changes.first().map_or(0, |change| change.revision.get()),
        "latest_key": key.map_err(unavailable)?.latest(),
        "fingerprint": present.map(|it| &it.fingerprint),
        "earlier_certificates": Vec::from_iter(earlier.into_iter().map(describe)),
    }))
}

fn describe(certificate: &CertificateInfo) -> Json {
    json!({
        "subject": certificate.subject,
        "until": Timestamp::from(certificate.not_after).as_millis(),
        "fingerprint": certificate.fingerprint,
    })
}

/// Below the time after which the page reports that this node does not answer.
const MAJORITY_TIMEOUT: Duration = Duration::from_secs(3);
