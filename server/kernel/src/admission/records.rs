//! Finds the records in a range, which bulk commands leave out unless the range names them.

pub mod logins;
pub mod staged;

use holdfast_core::{State, ValueLocation};
use holdfast_disk::Store;
use holdfast_model::{
    escrow,
    record::{Record, Stored},
};
use holdfast_proto::{Key, KeyRange, Revision, Value};

/// The kind of record that a key holds.
pub fn kind(state: &State, key: &Key) -> Option<Record> {
    Record::of(key, |key| Some(state.get(key.as_bytes())?.value.clone()))
}

/// The keys of a range, as the model reads them.
pub fn stored<'a>(state: &'a State, range: &'a KeyRange) -> impl Iterator<Item = Stored<'a>> {
    state.range(range).map(|(key, entry)| Stored {
        key,
        text: entry.value.as_str().unwrap_or_default(),
        lease: entry.meta.lease,
        revision: entry.meta.revision.get(),
        at: entry.meta.at,
    })
}

/// Whether a bulk command on `range` leaves out a key.
pub fn is_left_out(state: &State, range: &KeyRange, key: &Key) -> bool {
    is_unnamed(range, key) && kind(state, key).is_some()
}

/// Like [`is_left_out`], at an older revision. May read the disk.
pub fn was_left_out(
    store: &Store,
    state: &State,
    range: &KeyRange,
    key: &Key,
    at: Revision,
) -> bool {
    is_unnamed(range, key) && kind_at(store, state, key, at).is_some()
}

/// Like [`kind`], at an older revision. May read the disk.
pub fn kind_at(store: &Store, state: &State, key: &Key, at: Revision) -> Option<Record> {
    let value = |key: &Key| -> Option<Value> {
        match state
            .range_at(&KeyRange::single(key), at)
            .map(|mut rows| rows.pop())
        {
            Ok(row) => match row?.value {
                ValueLocation::Memory(entry) => Some(entry.value.clone()),
                ValueLocation::Disk(id) => store.value(&id).ok(),
            },
            // The settings of a certificate may have a shorter history than its other parts.
            Err(_) => Some(state.get(key.as_bytes())?.value.clone()),
        }
    };
    Record::of(key, value)
}

fn is_unnamed(range: &KeyRange, key: &Key) -> bool {
    Record::possible_at(key.as_bytes()).is_some_and(|kind| !kind.is_named_by(range))
}

/// The number of keys that a bulk command leaves out, without visiting the other keys of the range. The records that
/// `naming` names are not left out.
pub fn count_left_out(state: &State, range: &KeyRange, naming: &KeyRange) -> u64 {
    let stored = folders_in(range).flat_map(|folder| state.range(&folder).map(|(key, _)| key));
    let stored = stored.filter(|key| Record::possible_at(key.as_bytes()) != Some(Record::Staged));
    let stored = stored.filter(|key| is_left_out(state, naming, key)).count();
    let staged = staged::keys(state)
        .filter(|key| range.as_single().is_none() && range.contains(key.as_bytes()));
    (stored + staged.count()) as u64
}

/// Whether a range may contain a record.
pub(super) fn may_be_in(state: &State, range: &KeyRange) -> bool {
    folders_in(range).next().is_some()
        || staged::keys(state).any(|key| range.contains(key.as_bytes()))
}

/// The parts of a range that are in the folders of records.
pub(super) fn folders_in(range: &KeyRange) -> impl Iterator<Item = KeyRange> {
    let folders = Record::FOLDERS.into_iter();
    folders.filter_map(|(_, folder)| intersection(range, &KeyRange::prefix(folder)))
}

/// The keys that are in both ranges.
pub fn intersection(one: &KeyRange, other: &KeyRange) -> Option<KeyRange> {
    if !one.overlaps(other) {
        return None;
    }
    if let Some(single) = [one, other]
        .into_iter()
        .find(|range| range.as_single().is_some())
    {
        return Some(single.clone());
    }
    let start = one.start().max(other.start());
    let [one, other] = [one, other].map(|range| range.continue_from(start.clone()));
    Some(if one.is_within(&other) { one } else { other })
}

/// The records that these deletions cover and do not name. Neighbours are joined into one range.
pub(super) fn spared(state: &State, deletions: &[KeyRange]) -> Vec<KeyRange> {
    let is_spared = |key: &Key| {
        let mut covering = deletions
            .iter()
            .filter(|range| range.contains(key.as_bytes()));
        covering.all(|range| is_unnamed(range, key)) && kind(state, key).is_some()
    };
    let mut sorted: Vec<&KeyRange> = deletions.iter().collect();
    sorted.sort_by_key(|range| range.start());
    let mut spared: Vec<KeyRange> = Vec::new();
    let mut last = None;
    for range in sorted {
        // The first record of the neighbours so far. Only within a folder does a guard notice a new key between them.
        let mut first: Option<&Key> = None;
        for (key, _) in state.range(range) {
            if Some(key) <= last {
                continue;
            }
            last = Some(key);
            let folder = |key: &Key| {
                Record::possible_at(key.as_bytes()).filter(|kind| *kind != Record::Staged)
            };
            match first {
                _ if !is_spared(key) => first = None,
                Some(first) if folder(first).is_some() && folder(first) == folder(key) => {
                    spared.pop();
                    let end = [key.as_bytes(), &[0]].concat();
                    spared.push(KeyRange::between(first.to_bytes(), Some(end.into())));
                }
                _ => {
                    first = Some(key);
                    spared.push(KeyRange::single(key));
                }
            }
        }
    }
    spared
}

/// Whether a key was deposited by a machine, or marks a deposit. A rollback or a restore of this range leaves it, since disks do not go back with the store.
pub fn is_deposited(state: &State, range: &KeyRange, key: &Key) -> bool {
    let marked = escrow::marked(key.as_bytes());
    let secret = marked.unwrap_or(key.as_bytes());
    let note = state.get(secret).map(|entry| &*entry.meta.note);
    let is_kept = note.is_some_and(|note| marked.is_some() || note == escrow::NOTE);
    range.as_single().is_none() && escrow::parts(secret).is_some() && is_kept
}
