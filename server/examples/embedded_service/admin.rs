//! What the admin page can do with the settings, the key and backups.

use std::sync::atomic::Ordering;

use axum::extract::{Path, State};
use serde_json::json;

use crate::answer::{Answer, invalid, not_saved, unavailable};
use crate::{KEY, PREFIX, Shop, sign_in::Person};

pub(crate) async fn show(shop: State<Shop>) -> Answer<String> {
    let editor = shop.settings.editor().map_err(not_saved)?;
    Ok(json!(editor.form().await.map_err(not_saved)?).to_string())
}

pub(crate) async fn save(shop: State<Shop>, person: Person, form: String) -> Answer<()> {
    let form = serde_json::from_str(&form).map_err(invalid)?;
    let editor = shop.settings.editor().map_err(not_saved)?;
    let saved = editor.save(&form, person.0).await.map_err(not_saved)?;
    shop.settings.catch_up(saved).await;
    Ok(())
}

pub(crate) async fn undo(
    shop: State<Shop>,
    person: Person,
    to: Path<u64>,
    form: String,
) -> Answer<()> {
    let form = serde_json::from_str(&form).map_err(invalid)?;
    let editor = shop.settings.editor().map_err(not_saved)?;
    let saved = editor.undo(&form, *to, person.0).await.map_err(not_saved)?;
    shop.settings.catch_up(saved).await;
    Ok(())
}

pub(crate) async fn history(shop: State<Shop>) -> Answer<String> {
    let changes = shop.client.config_history(PREFIX).await;
    let changes = changes.map_err(unavailable)?.into_iter().map(|change| {
        let (revision, at) = (change.revision.get(), change.at.as_millis());
        json!({ "revision": revision, "at": at, "fields": change.fields, "by": change.note })
    });
    Ok(json!(Vec::from_iter(changes)).to_string())
}

pub(crate) async fn rotate_key(shop: State<Shop>, person: Person) -> Answer<String> {
    let name = KEY.parse().map_err(invalid)?;
    let version = shop.client.transit().rotate(&name, &person).await;
    Ok(version.map_err(unavailable)?.to_string())
}

pub(crate) async fn download_backup(shop: State<Shop>) -> Answer<Vec<u8>> {
    let backups = shop.client.backups();
    let made = backups.create(None).await.map_err(unavailable)?.backup;
    let test_restore = backups.verify(made.member, &made.name, true);
    test_restore.await.map_err(unavailable)?;
    let parts = backups.fetch(made.member, &made.name).await;
    let (mut parts, mut file) = (parts.map_err(unavailable)?, Vec::new());
    while let Some(part) = parts.next().await.map_err(unavailable)? {
        file.extend(part);
    }
    Ok(file)
}

/// Needs no majority, so the page can tell why it cannot save.
pub(crate) async fn status(shop: State<Shop>) -> Answer<String> {
    let health = shop.client.cluster().health().await.map_err(unavailable)?;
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
        "certificate": web.certificate.subject,
        "key": shop.key.versions().await.ok().map(|key| key.active),
        "runs_job": shop.runs_job.load(Ordering::Relaxed),
    });
    Ok(status.to_string())
}
