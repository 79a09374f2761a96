//! Lets the state of one survivor, or of a backup, continue as the same cluster.
//!
//! Unlike after a [restore](crate::RestoredCluster), the id, the CA, the policy and the sessions stay. The other members
//! are marked as removed, so the leader starts a keyring epoch without them.
//!
//! Invariant: no revision or member id is reused that the lost nodes, or an earlier recovery, may have handed out.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{NodeId, NodeName, Timestamp};

use crate::{
    COMMANDS_VERSION, RESTORE_REVISION_GAP, State,
    commit::Stamp,
    member::{Member, Role},
    recent::RecentChanges,
    token::Tokens,
    version,
};

/// The only member of a recovered cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Survivor {
    /// Its present id, or [`State::recovered_member_id`] for a new node.
    pub id: NodeId,
    /// Its name.
    pub name: NodeName,
    /// Its address, `HOST:PORT`.
    pub address: Arc<str>,
    /// Its SubjectPublicKeyInfo (DER).
    pub public_key: Bytes,
}

impl State {
    /// An id that the lost nodes have given to nobody.
    pub fn recovered_member_id(&self) -> NodeId {
        NodeId(self.restored_member_id().0 + MEMBER_ID_GAP)
    }

    /// The revision with which a recovery at this time begins. `known` is that of another recovery to outrank, or 0.
    ///
    /// The state cannot tell how often the cluster was recovered since, so the revision follows from the time: it runs
    /// faster than a cluster can write. If the clock is behind, a fixed number of revisions is skipped.
    pub fn recovery_revision(&self, now: Timestamp, known: u64) -> u64 {
        let newest = self.revision.max(known);
        match now.max(self.clock.now).as_millis() * REVISIONS_PER_MS {
            by_time if by_time > newest + 1_000 * REVISIONS_PER_MS => by_time,
            _ => newest + RESTORE_REVISION_GAP,
        }
    }

    /// The longest time to live among the leases that hold a lock or wait for one, in ms.
    pub fn longest_lock_ms(&self) -> u64 {
        let locking = self.leases().filter(|(id, lease)| {
            let mut keys = lease.keys.iter();
            keys.any(|key| id.is_lock_key(key.as_bytes()))
        });
        locking.map(|(_, lease)| lease.ttl_ms).max().unwrap_or(0)
    }

    /// Converts to the first state of the generation that begins with `revision`, at the time `at`.
    #[must_use]
    pub fn recovered(mut self, survivor: Survivor, revision: u64, at: Timestamp) -> Self {
        self.members.next = self.recovered_member_id().0 + 1;
        self.keep_only(survivor);
        self.authorities.forget_adoptions();
        self.continue_at(revision, at);
        // etcd clients know no generations. They read everything again after a compaction.
        self.etcd_compacted = revision;
        self
    }

    /// Skips the revisions and versions that a lost history may have used. The only member runs this program.
    pub(crate) fn continue_at(&mut self, revision: u64, at: Timestamp) {
        self.advance_version(COMMANDS_VERSION);
        self.folder_versions = self.folder_versions.skipped(self.revision, revision, at);
        self.revision = revision;
        self.recent = RecentChanges::starting_at(revision + 1);
    }

    /// Skips the versions that were used before all nodes returned to an older state.
    pub(crate) fn accept_revert(&mut self, stamp: &Stamp) {
        if version::skips_folder_versions(self.version) {
            let versions = &self.folder_versions;
            self.folder_versions = versions.skipped(self.revision, stamp.revision.get(), stamp.at);
        }
    }

    /// Removes all other members, and the tokens that were made for their cluster.
    pub(crate) fn keep_only(&mut self, survivor: Survivor) {
        let others = self.members.present().filter(|one| one.id != survivor.id);
        for member in others.cloned().collect::<Vec<_>>() {
            self.keyring.remove_member(member.id);
            self.members.set(Member {
                removed: true,
                ..Member::clone(&member)
            });
        }
        let known = self.member(survivor.id);
        self.members.set(Member {
            joined_at: known.map_or(self.clock.now, |known| known.joined_at),
            id: survivor.id,
            name: survivor.name,
            address: survivor.address,
            role: Role::Voter,
            public_key: survivor.public_key,
            removed: false,
            removal: None,
        });
        self.tokens = Tokens::default();
        // Their uses may be among the lost changes.
        self.access
            .revoke_tokens(Timestamp::from_millis(u64::MAX), self.clock.now);
    }
}

const MEMBER_ID_GAP: u64 = 100;
/// 100,000 a second. Such revisions stay exact in JSON until the year 4800.
const REVISIONS_PER_MS: u64 = 100;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_later_recovery_outranks_an_earlier_one_whatever_it_starts_from() {
        let at = |seconds: u64| Timestamp::from_millis(1_800_000_000_000 + seconds * 1_000);
        let with = |revision| State {
            revision,
            ..State::new()
        };
        let first = with(500).recovery_revision(at(0), 0);
        let second = with(first + 9_000).recovery_revision(at(10), 0);
        let from_old_backup = with(20).recovery_revision(at(20), 0);
        assert!(first + 9_000 < second && second + 100_000 < from_old_backup);

        let unset_clock = Timestamp::from_millis(0);
        assert!(with(second).recovery_revision(unset_clock, 0) >= second + RESTORE_REVISION_GAP);
        assert!(with(500).recovery_revision(at(0), second) > second);
    }
}
