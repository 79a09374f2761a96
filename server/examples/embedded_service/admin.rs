//! What the admin page can do with the settings, the key and backups.

use axum::extract::{Path, State};
use holdfast_server::client::transit::TransitError;
use serde_json::json;

use crate::answer::{Answer, conflict, invalid, not_read, not_saved, not_written, unavailable};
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
    let changes = changes.map_err(not_read)?.into_iter().map(|change| {
        let (revision, at) = (change.revision.get(), change.at.as_millis());
        json!({ "revision": revision, "at": at, "fields": change.fields, "by": change.note })
    });
    Ok(json!(Vec::from_iter(changes)).to_string())
}

/// `shown` is the latest version on the page, so two requests from one state rotate once.
pub(crate) async fn rotate_key(
    shop: State<Shop>,
    person: Person,
    shown: Path<u32>,
) -> Answer<String> {
    let name = KEY.parse().map_err(invalid)?;
    let transit = shop.client.transit();
    match transit.rotate_from(&name, *shown, &person).await {
        Ok(version) => Ok(version.to_string()),
        Err(error @ TransitError::Changed(_)) => Err(conflict(error)),
        Err(TransitError::Read(error)) => Err(not_read(error)),
        Err(TransitError::Write(error)) => Err(not_written(error)),
        Err(error) => Err(unavailable(error)),
    }
}

pub(crate) async fn download_backup(shop: State<Shop>) -> Answer<Vec<u8>> {
    let backups = shop.client.backups();
    let made = backups.create(None).await.map_err(not_written)?.backup;
    let test_restore = backups.verify(made.member, &made.name, true);
    test_restore.await.map_err(not_read)?;
    let parts = backups.fetch(made.member, &made.name).await;
    let (mut parts, mut file) = (parts.map_err(not_read)?, Vec::new());
    while let Some(part) = parts.next().await.map_err(not_read)? {
        file.extend(part);
    }
    Ok(file)
}
