//! Keys that differ only in separators or letter case, such as `app/server.port` and `app/server/port`.
//!
//! An import splits the names of a file, so someone who later types such a name writes a key that no service reads.

use std::collections::BTreeMap;

use holdfast_client::{Capability, Client, Entry, Key, KeyRange, RangeOptions};

use crate::output::Output;

/// Warns about those of these keys that are new, or were just created, and are another spelling of an existing one.
pub(crate) async fn warn<'a>(
    output: &Output,
    client: &Client,
    keys: impl IntoIterator<Item = &'a Key>,
) {
    let keys: BTreeMap<_, _> = keys
        .into_iter()
        .map(|key| (simplified(key.as_bytes()), key))
        .collect();
    let Some(first) = keys.values().next() else {
        return;
    };
    let existing = neighbours(client, first).await;
    let is_old = |key: &Key| {
        existing
            .iter()
            .any(|it| it.key == *key && it.created != it.modified)
    };
    let pairs = existing.iter().filter_map(|other| {
        let key = *keys.get(&simplified(other.key.as_bytes()))?;
        (*key != other.key && !is_old(key)).then_some((key, &other.key))
    });
    for (key, other) in pairs.take(MAX_WARNINGS) {
        output.warn(format_args!(
            "{key} is another spelling of {other}; a service that reads {other} ignores it"
        ));
    }
}

/// The same for all spellings. Separators between digits stay, so that `10.1.11` differs from `10.11.1`.
pub(crate) fn simplified(key: &[u8]) -> String {
    let mut simple = String::new();
    for word in String::from_utf8_lossy(key)
        .to_lowercase()
        .split(SEPARATORS)
    {
        if simple.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            simple.push('/');
        }
        simple.push_str(word);
    }
    simple
}

/// The keys with the same first name, as far as the caller may list them. Advice never fails a command.
async fn neighbours(client: &Client, key: &Key) -> Vec<Entry> {
    let first = key
        .as_bytes()
        .split(|byte| SEPARATORS.contains(&char::from(*byte)))
        .next();
    let range = KeyRange::prefix(first.unwrap_or_default().to_vec());
    let mut entries = Vec::new();
    for range in client
        .access()
        .allowed(Capability::List, range)
        .await
        .unwrap_or_default()
    {
        let options = RangeOptions {
            keys_only: true,
            limit: MAX_KEYS,
            ..RangeOptions::default()
        };
        entries.extend(
            client
                .range(range, options)
                .await
                .into_iter()
                .flat_map(|page| page.entries),
        );
    }
    entries
}

const SEPARATORS: [char; 5] = ['/', '.', '_', '-', ':'];
const MAX_KEYS: u64 = 10_000;
const MAX_WARNINGS: usize = 10;
