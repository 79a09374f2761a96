//! Installs a new certificate on one node first.
//!
//! A node with a probe notices when its service does not use a new certificate. The other nodes wait for its success. No
//! node coordinates this: each computes the same order from the reports of all agents. After [`TURN`] without a success,
//! the next one tries too, so a fault of one node delays the others but does not stop them. A spare cannot try, so it
//! waits for the others.

use std::time::Duration;

/// The agents that install the same certificate.
#[derive(Clone, Debug)]
pub struct Turns {
    /// The name of this one in the fleet.
    pub own: String,
    /// All that report.
    pub peers: Vec<Peer>,
}

/// An agent that installs the same certificate.
#[derive(Clone, Debug)]
pub struct Peer {
    /// Its name in the fleet.
    pub instance: String,
    /// Whether its service uses the new certificate.
    pub has_succeeded: bool,
    /// Whether its service runs on another node.
    pub is_spare: bool,
}

impl Turns {
    /// The agent to wait for, `waited` after the certificate was offered.
    pub(super) fn awaited(&self, is_spare: bool, waited: Duration) -> Option<&str> {
        if self.peers.iter().any(|peer| peer.has_succeeded) {
            return None;
        }
        let active = self.peers.iter().filter(|peer| !peer.is_spare);
        let mut before: Vec<&str> = active.map(|peer| peer.instance.as_str()).collect();
        before.retain(|instance| {
            *instance != self.own && (is_spare || *instance < self.own.as_str())
        });
        before.sort_unstable();
        before.dedup();
        let turn = waited.as_secs() / TURN.as_secs();
        before.get(usize::try_from(turn).ok()?).copied()
    }
}

/// How long each node has before the next one tries.
const TURN: Duration = Duration::from_secs(5 * 60);

#[cfg(test)]
mod tests {
    use super::*;

    fn awaited(peers: &[(&str, bool)], own: &str, minutes: u64) -> Option<String> {
        let peer = |(name, has_succeeded): &(&str, bool)| Peer {
            instance: (*name).to_owned(),
            has_succeeded: *has_succeeded,
            is_spare: *name == "a-spare",
        };
        let turns = Turns {
            own: own.to_owned(),
            peers: peers.iter().map(peer).collect(),
        };
        let waited = Duration::from_secs(60 * minutes);
        turns.awaited(own == "a-spare", waited).map(str::to_owned)
    }

    #[test]
    fn nodes_take_turns_until_one_succeeds() {
        let all = [("n1", false), ("n2", false), ("n3", false)];
        assert_eq!(awaited(&all, "n1", 0), None);
        assert_eq!(awaited(&all, "n3", 0).as_deref(), Some("n1"));
        assert_eq!(awaited(&all, "n2", 6), None);
        assert_eq!(awaited(&all, "n3", 6).as_deref(), Some("n2"));
        assert_eq!(awaited(&all, "n3", 11), None);
        assert_eq!(awaited(&[("n1", true), ("n2", false)], "n2", 0), None);
        let pair = [("a-spare", false), ("n2", false)];
        assert_eq!(awaited(&pair, "n2", 0), None);
        assert_eq!(awaited(&pair, "a-spare", 0).as_deref(), Some("n2"));
    }
}
