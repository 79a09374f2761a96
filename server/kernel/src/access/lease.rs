//! Access to leases, derived from the keys that are attached to them.
//!
//! A lease has no owner. Renewing it, ending it or attaching a key affects its keys, so the caller needs
//! a right to each of them. Otherwise everyone who may write any key could end another's lock or keep it
//! alive.

use holdfast_core::{
    State,
    access::{Capability, Target},
};
use holdfast_model::service::Part;
use holdfast_proto::{Key, KeyRange, LeaseId};

use super::{Denied, Permit};

impl Permit {
    /// Checks renewing a lease or attaching a key. Leases that do not exist are allowed.
    pub fn use_lease(&self, state: &State, lease: u64) -> Result<(), Denied> {
        self.each_key(state, lease, Capability::Write)
    }

    /// Checks ending a lease, which deletes its keys. A service would start on another node while it still runs.
    pub fn end_lease(&self, state: &State, lease: u64) -> Result<(), Denied> {
        self.each_key(state, lease, Capability::Delete)?;
        let lease = LeaseId::new(lease).and_then(|id| state.lease(id));
        let mut parts = lease
            .iter()
            .flat_map(|lease| lease.keys.iter().filter_map(Part::of));
        match parts.find(|(_, part)| *part == Part::Holder) {
            Some((service, _)) => Err(Denied::holding(&service)),
            None => Ok(()),
        }
    }

    /// Checks listing the keys of a lease.
    pub fn list_lease(&self, state: &State, lease: LeaseId) -> Result<(), Denied> {
        let Some(lease) = state.lease(lease) else {
            return Ok(());
        };
        let mut keys = lease.keys.iter();
        keys.try_for_each(|key| self.list(&KeyRange::single(key)))
    }

    /// Checks leaving a lock queue by key, as etcd clients do.
    pub fn leave_lock(&self, state: &State, key: &[u8]) -> Result<(), Denied> {
        let is_place = match state.get(key) {
            Some(entry) => entry
                .meta
                .lease
                .is_some_and(|lease| is_contender(key, lease)),
            // The lease has ended, so there is nothing to delete.
            None => true,
        };
        if is_place && self.allows(Capability::Lock, Target::Key(key)) {
            return Ok(());
        }
        self.check(Capability::Delete, Target::Key(key))
    }

    /// Checks changing the value of a contender by key, as etcd clients do.
    pub fn proclaim(&self, state: &State, key: &[u8]) -> Result<(), Denied> {
        let lease = state.get(key).and_then(|entry| entry.meta.lease);
        let is_place = lease.is_some_and(|lease| is_contender(key, lease));
        if is_place && self.allows(Capability::Lock, Target::Key(key)) {
            return Ok(());
        }
        self.write(key)
    }

    fn each_key(&self, state: &State, number: u64, capability: Capability) -> Result<(), Denied> {
        let Some((id, lease)) = LeaseId::new(number).and_then(|id| Some((id, state.lease(id)?)))
        else {
            return Ok(());
        };
        let mut keys = lease.keys.iter().map(Key::as_bytes);
        keys.try_for_each(|key| {
            let target = Target::Key(key);
            if is_contender(key, id) && self.allows(Capability::Lock, target) {
                return Ok(());
            }
            self.check(capability, target)
        })
    }
}

/// Returns whether a key is a contender for a lock. Both APIs name contenders after their lease.
fn is_contender(key: &[u8], lease: LeaseId) -> bool {
    let last = key.rsplit(|&byte| byte == b'/').next().unwrap_or(key);
    let number = format!("{lease}");
    last == number.as_bytes() || last == number.trim_start_matches('0').as_bytes()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_contender_is_named_after_its_lease() {
        let lease = LeaseId::new(0xabc).unwrap();
        assert!(is_contender(b"locks/a/0000000000000abc", lease));
        assert!(is_contender(b"locks/a/abc", lease));
        for other in [
            &b"locks/a/abd"[..],
            b"locks/a",
            b"",
            b"locks/a/abc/",
            b"0abc",
        ] {
            assert!(!is_contender(other, lease), "{other:?}");
        }
    }
}
