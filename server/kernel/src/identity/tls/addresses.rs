//! Addresses of peers that are not in the member list, because nodes have moved.

use std::{collections::HashMap, sync::Arc};

use parking_lot::Mutex;

/// The addresses at which a peer was last announced, by its name. All of them are tried, since the identity in the
/// certificate decides who a peer is, not its address.
#[derive(Default)]
pub struct PeerAddresses(Mutex<HashMap<String, Vec<Arc<str>>>>);

impl PeerAddresses {
    /// Adds an address of the peer with this name. Returns whether the address was new.
    pub fn add(&self, name: &str, address: &str) -> bool {
        let mut all = self.0.lock();
        let known = all.entry(name.to_owned()).or_default();
        if known.iter().any(|known| **known == *address) {
            return false;
        }
        known.insert(0, address.into());
        known.truncate(MAX_ADDRESSES);
        true
    }

    /// Returns the name and the newest address of each peer.
    pub fn newest(&self) -> Vec<(String, Arc<str>)> {
        let all = self.0.lock();
        all.iter()
            .filter_map(|(name, known)| Some((name.clone(), known.first()?.clone())))
            .collect()
    }

    /// Where to look for a peer: at its address in the member list, and wherever it was announced.
    pub(crate) fn of(&self, name: &str, listed: &str) -> Vec<Arc<str>> {
        let mut found: Vec<Arc<str>> = vec![listed.into()];
        let all = self.0.lock();
        let announced = all.get(name).into_iter().flatten();
        found.extend(announced.filter(|address| ***address != *listed).cloned());
        found
    }
}

const MAX_ADDRESSES: usize = 3;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_peer_is_looked_for_at_its_listed_and_newest_addresses() {
        let addresses = PeerAddresses::default();
        assert!(addresses.add("n1", "a:1"));
        assert!(!addresses.add("n1", "a:1"));
        for address in ["b:1", "c:1", "d:1"] {
            addresses.add("n1", address);
        }
        let found = addresses.of("n1", "c:1");
        let found: Vec<&str> = found.iter().map(|address| &**address).collect();
        assert_eq!(found, ["c:1", "d:1", "b:1"]);
        assert_eq!(addresses.of("n2", "e:1").len(), 1);
        assert_eq!(addresses.newest(), [("n1".to_owned(), "d:1".into())]);
    }
}
