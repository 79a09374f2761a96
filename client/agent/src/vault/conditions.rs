//! The conditions under which a write finds a path as it has read it.

use std::{cmp::Reverse, collections::BTreeSet};

use holdfast_client::{Condition, KeyRange, MirrorView, Relation, Target, Transaction, limits};

use super::{
    folder::{Folder, key_of},
    reply::Failure,
};

/// Each needs a condition. The rest of a transaction's limit is for ranges.
pub(super) const MAX_FIELDS: usize = 500;

/// A transaction that fails if a key of the folder was written or deleted since it was read.
///
/// The range of a folder also contains the deeper paths, whose writes are no conflict. Those that `mirrored` shows as
/// busy are left out.
pub(super) fn if_unchanged(
    prefix: &str,
    folder: &Folder,
    mirrored: Option<&MirrorView>,
) -> Result<Transaction, Failure> {
    let nothing_newer =
        |range| Condition::new(range, Relation::Less, Target::Modified(folder.revision + 1));
    let mut conditions = Vec::new();
    // A condition on a range does not notice a deletion.
    for entry in folder.entries().take(MAX_FIELDS) {
        conditions.push(Condition::exists(&key_of(entry)?));
    }
    let mut rest = KeyRange::prefix(prefix);
    let limit = limits::TRANSACTION_OPERATIONS - conditions.len() - 1;
    for deeper in mirrored
        .map(|view| busiest(view, prefix, limit))
        .unwrap_or_default()
    {
        // `0` follows `/`.
        let after = format!("{}0", &deeper[..deeper.len() - 1]);
        conditions.push(nothing_newer(KeyRange::between(
            rest.start().clone(),
            Some(deeper.into()),
        )));
        rest = rest.continue_from(after);
    }
    conditions.push(nothing_newer(rest));
    Ok(conditions
        .into_iter()
        .fold(Transaction::new(), Transaction::when))
}

/// The prefixes of the folders directly below `prefix` that were written last.
fn busiest(view: &MirrorView, prefix: &str, limit: usize) -> BTreeSet<String> {
    let range = KeyRange::prefix(prefix);
    let mut entries: Vec<_> = view.range(&range).collect();
    entries.sort_by_key(|entry| Reverse(entry.modified));
    let mut folders = BTreeSet::new();
    for key in entries.iter().filter_map(|entry| entry.key.as_str()) {
        if folders.len() < limit
            && let Some((name, _)) = key[prefix.len()..].split_once('/')
        {
            folders.insert(format!("{prefix}{name}/"));
        }
    }
    folders
}
