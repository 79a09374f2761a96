//! Turns the state of a backup into the state of a new cluster.
//!
//! Kept: keys with their history, retention, leases, anchors of audit logs, roles and grants. Leases (and
//! their locks) expire after their time to live unless they are renewed. The first administrator gets its
//! roles back. Removed: join tokens and sessions. The old members are marked as removed and lose their keys.
//!
//! Invariants:
//! 1. Revisions that the old cluster may have created after the backup are not reused: the new cluster skips
//!    [`RESTORE_REVISION_GAP`] revisions.
//! 2. Everything up to the new revision is compacted, so that watches of the old cluster start over with a
//!    snapshot. The older versions stay, for the last good states of services.
//! 3. The lineage, to which secrets are bound, does not change.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{NodeId, NodeName, Timestamp};

use crate::{
    COMMANDS_VERSION, State, authority::Authorities, member::ClusterInfo, recover::Survivor,
    session::Sessions,
};

/// Number of skipped revisions. The old cluster may have continued after the backup; at 10,000 writes per
/// second it needs five days for this many revisions.
pub const RESTORE_REVISION_GAP: u64 = 1 << 32;

/// Identity and first member of a restored cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RestoredCluster {
    /// Its id, which must be new.
    pub cluster_id: Arc<str>,
    /// Name of its only member.
    pub name: NodeName,
    /// Address (`HOST:PORT`) of that member.
    pub address: Arc<str>,
    /// SubjectPublicKeyInfo (DER) of that member.
    pub public_key: Bytes,
    /// The time of the restore.
    pub at: Timestamp,
}

impl State {
    /// Id that the only member of a restored cluster gets.
    pub fn restored_member_id(&self) -> NodeId {
        let newest = self.members.all.keys().next_back().map_or(0, |id| id.0);
        NodeId(self.members.next.max(newest + 1).max(1))
    }

    /// The revision with which a restore has begun this cluster, unless it was compacted since.
    pub fn restored_at(&self) -> Option<u64> {
        // A restore gives the cluster a new id, skips revisions, and compacts up to the skip. A recovery only skips.
        let cluster = self.cluster()?;
        let skip = self.folder_versions.last_skip(self.compacted)?;
        (cluster.id != cluster.lineage && skip.revision == self.compacted).then_some(skip.revision)
    }

    /// This state for reads of revisions that its backup has had. Those that the old cluster has added later read like the
    /// last one in the backup, so the caller must know its revision from the backup.
    #[must_use]
    pub fn across_restore(mut self) -> Self {
        if self.restored_at().is_some() {
            self.compacted = 0;
        }
        self
    }

    /// Converts to the initial state of a restored cluster. `None`: this is not the state of a cluster.
    pub fn restored(mut self, cluster: RestoredCluster) -> Option<Self> {
        let id = self.restored_member_id();
        if self.restored_at().is_none() {
            // A compaction has left no trace in the histories of keys, and `compacted` is about to change.
            self.policies.raise_floor(b"", self.compacted);
        }
        // First, because the new version may depend on the old CAs.
        self.advance_version(COMMANDS_VERSION);
        let old = self.members.cluster.take()?;
        self.members.cluster = Some(ClusterInfo {
            id: cluster.cluster_id,
            lineage: old.lineage,
            name: old.name,
        });
        self.keep_only(Survivor {
            id,
            name: cluster.name,
            address: cluster.address,
            public_key: cluster.public_key,
        });
        self.members.next = id.0.checked_add(1)?;
        // The restored cluster has a new CA.
        self.authorities = Authorities::default();
        self.sessions = Sessions::default();
        self.access.restore_first_admin();
        let revision = self.revision.checked_add(RESTORE_REVISION_GAP)?;
        self.continue_at(revision, cluster.at.max(self.clock.now));
        self.compacted = revision;
        Some(self)
    }
}
