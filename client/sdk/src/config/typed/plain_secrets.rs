//! How instances tell each other which plain values they would also read as secrets.
//!
//! An older version of a program may read such a key as a plain field. It would reject the settings once the key is encrypted.

use std::collections::BTreeSet;

use aws_lc_rs::digest::{SHA256, digest};
use holdfast_model::report::ItemKind;

use crate::{
    Capability, Client, FleetEntry, Key, KeyRange, ReadError, ReportItem, Standing, Subject,
};

/// The items of a report. Further keys follow when the first ones are encrypted.
pub(super) fn items(keys: &BTreeSet<Key>) -> impl Iterator<Item = ReportItem> {
    keys.iter().take(MAX_ITEMS).map(|key| ReportItem {
        digest: fingerprint(key),
        result: key.to_string(),
        ..ItemKind::PlainSecret.into()
    })
}

/// The keys that this client may reveal, and that every other running reader lists.
pub(super) async fn readable_by_all(
    client: &Client,
    prefix: &str,
    own_instance: Option<&str>,
    mut keys: BTreeSet<Key>,
) -> Result<BTreeSet<Key>, ReadError> {
    let access = client.access();
    let revealable = access.allowed(Capability::Reveal, KeyRange::prefix(prefix));
    let (revealable, mut others) = tokio::try_join!(revealable, reports(client, prefix))?;
    keys.retain(|key| {
        revealable
            .iter()
            .any(|range| range.contains(key.as_bytes()))
    });
    others.retain(|entry| entry.standing() != Standing::Stale);
    let has_own_name = |entry: &FleetEntry| {
        Some(entry.instance.as_str()) == own_instance
            && entry.report.subject == Subject::config(prefix)
    };
    // If another process or identity has the same name, nothing tells which report is ours.
    let namesakes = Vec::from_iter(others.iter().filter(|entry| has_own_name(entry)));
    if matches!(namesakes[..], [own] if !own.is_shared) {
        others.retain(|entry| !has_own_name(entry));
    }
    keys.retain(|key| {
        let may_read = |it: &&FleetEntry| it.report.covers(key.as_bytes());
        let fingerprint = fingerprint(key);
        let is_listed =
            |item: &ReportItem| ItemKind::PlainSecret.matches(item) && item.digest == fingerprint;
        let mut readers = others.iter().filter(may_read);
        readers.all(|entry| entry.report.items.iter().any(is_listed))
    });
    Ok(keys)
}

/// Includes the readers of shorter prefixes, if this client may see them.
async fn reports(client: &Client, prefix: &str) -> Result<Vec<FleetEntry>, ReadError> {
    let fleet = match client.fleet().list("").await {
        Err(ReadError::Denied { .. }) => client.fleet().list(prefix.to_owned()).await?,
        all => all?,
    };
    Ok(fleet.entries)
}

/// A report shortens long texts, so this identifies the key.
fn fingerprint(key: &Key) -> Vec<u8> {
    digest(&SHA256, key.as_bytes()).as_ref()[..16].to_vec()
}

/// Leaves room in a report for its other items.
const MAX_ITEMS: usize = 48;
