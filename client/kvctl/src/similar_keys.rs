//! Keys that differ only in separators, letter case or what a person cannot see, such as `app/server.port` and `app/server/port`.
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
    let existing = neighbours(
        client,
        first,
        &Vec::from_iter(keys.values().map(|key| letters(key))),
    )
    .await;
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
        let (mut key, mut other) = (key.to_string(), other.to_string());
        if visible(&key) == visible(&other) {
            key = format!("\"{}\"", key.escape_default());
            other = format!("\"{}\"", other.escape_default());
        }
        output.warn(format_args!(
            "{key} is another spelling of {other}; a service that reads {other} ignores it"
        ));
    }
}

/// The same for all spellings. Separators between digits stay, so that `10.1.11` differs from `10.11.1`.
pub(crate) fn simplified(key: &[u8]) -> String {
    let mut simple = String::new();
    for word in visible(&String::from_utf8_lossy(key).to_lowercase()).split(SEPARATORS) {
        if simple.ends_with(char::is_numeric) && word.starts_with(char::is_numeric) {
            simple.push('/');
        }
        simple.push_str(word);
    }
    simple
}

/// Without invisible characters, and with one form for those that look alike (Unicode Technical Standard 39).
fn visible(text: &str) -> String {
    let mut shown = String::new();
    for character in text.chars().filter(|it| !is_invisible(*it)) {
        if character.is_ascii() {
            shown.push(character);
        } else {
            shown.extend(unicode_security::skeleton(&character.to_string()));
        }
    }
    shown
}

fn is_invisible(character: char) -> bool {
    let only_formats = matches!(character, '\u{ad}' | '\u{200b}'..='\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2060}'..='\u{2069}' | '\u{feff}');
    only_formats || character.is_whitespace()
}

/// What a person would type for a key, if that is ASCII. Otherwise the key itself.
fn as_typed(key: &Key) -> Vec<u8> {
    let unusual = key.as_str().filter(|it| !it.is_ascii() || it.trim() != *it);
    let typed = unusual.map(visible).filter(|it| it.is_ascii());
    typed.map_or_else(|| key.as_bytes().to_vec(), String::into_bytes)
}

/// Keys with the same first name, among them all spellings of the `wanted` [letters], as far as the caller may list them.
///
/// It reads small pages, and skips what lies between them and cannot be such a spelling. Advice never fails a command.
async fn neighbours(client: &Client, key: &Key, wanted: &[Vec<u8>]) -> Vec<Entry> {
    let typed = as_typed(key);
    let first = typed.split(|byte| is_separator(*byte)).next();
    let range = KeyRange::prefix(first.unwrap_or_default());
    let options = RangeOptions {
        keys_only: true,
        limit: (wanted.len() as u64 * PAGE_KEYS).min(MAX_PAGE_KEYS),
        ..RangeOptions::default()
    };
    let allowed = client.access().allowed(Capability::List, range).await;
    let mut entries = Vec::new();
    for mut range in allowed.unwrap_or_default() {
        for _ in 0..MAX_PAGES {
            let Ok(page) = client
                .range_without_count(range.clone(), options.clone())
                .await
            else {
                break;
            };
            let last = page.entries.last().filter(|_| page.next.is_some());
            let next = last.and_then(|last| {
                let candidates = wanted
                    .iter()
                    .filter_map(|it| next_candidate(last.key.as_bytes(), it));
                candidates.min()
            });
            entries.extend(page.entries);
            match next.filter(|next| range.contains(next)) {
                Some(next) => range = range.continue_from(next),
                None => break,
            }
        }
    }
    entries
}

/// A key without its separators.
fn letters(key: &Key) -> Vec<u8> {
    let bytes = as_typed(key).into_iter();
    bytes.filter(|byte| !is_separator(*byte)).collect()
}

/// The first bytes after `key` with which a spelling of `letters` can begin.
fn next_candidate(key: &[u8], letters: &[u8]) -> Option<Vec<u8>> {
    let (mut rest, mut candidate) = (letters, None);
    for (place, &byte) in key.iter().enumerate() {
        let letter = rest.first().into_iter();
        let cases = letter.flat_map(|it| [it.to_ascii_lowercase(), it.to_ascii_uppercase()]);
        let allowed = cases.chain(SEPARATORS.map(|it| it as u8)).chain(UNUSUAL);
        // The later a candidate leaves the key, the smaller it is.
        if let Some(higher) = allowed.filter(|other| *other > byte).min() {
            candidate = Some([&key[..place], &[higher]].concat());
        }
        match rest.split_first() {
            _ if is_separator(byte) => {}
            Some((letter, after)) if letter.eq_ignore_ascii_case(&byte) => rest = after,
            _ => return candidate,
        }
    }
    Some([key, &[0]].concat())
}

fn is_separator(byte: u8) -> bool {
    SEPARATORS.contains(&char::from(byte))
}

const SEPARATORS: [char; 5] = ['/', '.', '_', '-', ':'];
/// Where white space begins, and what is not ASCII.
const UNUSUAL: [u8; 2] = [b'\t', 0x80];
/// For each written key.
const PAGE_KEYS: u64 = 32;
const MAX_PAGE_KEYS: u64 = 10_000;
const MAX_PAGES: usize = 16;
const MAX_WARNINGS: usize = 10;

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn a_few_small_pages_find_all_spellings_in_a_large_folder() {
        let spellings = [
            "app.K_5000x",
            "app/K5000X",
            "app/k-5000x",
            "app/k5000/x",
            "appk5000x",
            "app/k5000\u{200b}x",
            "app/k 5000x",
        ];
        let others = (0..100_000).map(|number| format!("app/k{number}"));
        let all = others.chain(spellings.map(str::to_owned));
        let all = BTreeSet::from_iter(all.map(String::into_bytes));
        let wanted = letters(&Key::new("app/k5000x").unwrap());

        let (mut seen, mut next) = (Vec::new(), Some(Vec::new()));
        while let Some(start) = next {
            let page = Vec::from_iter(all.range(start..).take(PAGE_KEYS as usize));
            next = page.last().and_then(|last| next_candidate(last, &wanted));
            seen.extend(page);
        }
        assert!(seen.len() as u64 <= 8 * PAGE_KEYS, "{}", seen.len());
        for spelling in spellings {
            assert!(
                seen.iter().any(|it| *it == spelling.as_bytes()),
                "{spelling}"
            );
        }
    }
}
