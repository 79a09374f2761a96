//! Locks and elections. They consist of keys, leases and transactions; the log has no lock commands.
//!
//! Each contender has a key `NAME/LEASE` (the lease id as 16 hex digits) that is bound to its lease. The
//! contender whose key was created first holds the lock. The revision that created the key is the fencing
//! token. It increases with each holder, so that the protected resource can refuse older tokens.
//!
//! Other keys below `NAME/` do not take part. A client that counts them, as etcd's do, waits longer, so two never hold
//! the same lock.

use std::sync::Arc;

use holdfast_proto::{Key, KeyError, KeyRange, LeaseId};

use crate::{State, entry::Entry};

/// The key of a contender.
pub fn contender_key(name: &Key, lease: LeaseId) -> Result<Key, KeyError> {
    let mut bytes = name.as_bytes().to_vec();
    bytes.extend_from_slice(format!("/{lease}").as_bytes());
    Key::new(bytes)
}

/// The range of all contenders of a lock.
pub fn contenders(name: &Key) -> KeyRange {
    let mut prefix = name.as_bytes().to_vec();
    prefix.push(b'/');
    KeyRange::prefix(prefix)
}

/// The contender that holds the lock or leads. `created` of its entry is the fencing token.
pub fn holder<'a>(state: &'a State, name: &Key) -> Option<(&'a Key, &'a Arc<Entry>)> {
    holder_by_name(state, name.as_bytes())
}

/// Like [`holder`], for names that are not keys, such as the empty name.
pub fn holder_by_name<'a>(state: &'a State, name: &[u8]) -> Option<(&'a Key, &'a Arc<Entry>)> {
    let prefix = [name, b"/"].concat();
    let skip = prefix.len();
    let range = KeyRange::prefix(prefix);
    state
        .range(&range)
        .filter(|(key, entry)| is_contender(&key.as_bytes()[skip..], entry))
        .min_by_key(|(key, entry)| (entry.meta.created, *key))
}

/// Whether `rest`, which follows `NAME/`, is the lease id of the entry.
fn is_contender(rest: &[u8], entry: &Entry) -> bool {
    let lease = entry.meta.lease;
    !rest.contains(&b'/') && lease.is_some_and(|lease| lease.is_lock_key(rest))
}
