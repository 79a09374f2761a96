//! The room that a full store keeps for takeovers and renewals.
//!
//! Small keys with a lease, such as locks, may exceed the size limit by the reserve. The keys of services and certificates
//! may exceed it twice as far, so that locks cannot take their room.

use holdfast_proto::Key;

use crate::{State, commit::Staged, entry::Entry, keyspace::present_bytes};

/// Whether writes that exceed the size limit fit into the reserve.
pub(crate) fn has_room(state: &State, staged: &Staged) -> bool {
    let Some(reserve) = state.limits.at_version(state.version).reserve_bytes else {
        return false;
    };
    let puts = staged.writes.iter();
    let mut puts = puts.filter_map(|(key, now)| Some((key, now.as_ref()?)));
    let added: u64 = puts
        .clone()
        .map(|(key, entry)| present_bytes(key, entry))
        .sum();
    // The history has a budget of its own. If it counted, each takeover and deletion would shrink the reserve.
    let needed = state.state_bytes() - state.keys.history_bytes + added;
    puts.all(|(key, entry)| {
        allowance(key, entry, reserve)
            .is_some_and(|bytes| needed <= state.limits.state_bytes + bytes)
    })
}

/// How far an entry may exceed the limit. `None`: it may not use the reserve.
fn allowance(key: &Key, entry: &Entry, reserve: u64) -> Option<u64> {
    if FOLDERS
        .iter()
        .any(|folder| key.as_bytes().starts_with(folder))
    {
        return Some(2 * reserve);
    }
    (entry.meta.lease.is_some() && entry.meta.bytes <= MAX_LEASED_BYTES).then_some(reserve)
}

const FOLDERS: [&[u8]; 2] = [b"holdfast/services/", b"certificates/"];
const MAX_LEASED_BYTES: u32 = 4 * 1024;
