//! The steps of a history.

use serde::{Deserialize, Serialize};

/// At its beginning, there is a backup, but no key, and no service runs.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct History {
    /// `None`: a script, in which every step must be possible, and settles before the next one.
    pub(super) seed: Option<u64>,
    pub(super) kind: Kind,
    pub(super) steps: Vec<Step>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Kind {
    NamedKey,
    IssuedCertificate,
    ImportedCertificate,
}

/// A number is the index of a service, unless the step says otherwise. Steps of the operator first end an outage.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Step {
    /// At its first start, an embedded service joins the cluster.
    Start(usize),
    Stop(usize),
    /// Its keys learn nothing new until its next call has begun, as in a suspended process.
    Stall(usize),
    /// An embedded service drops its keys, while its replica keeps running.
    Close(usize),
    Encrypt(usize),
    /// Starts, encrypts, and ends at once.
    Job(usize),
    /// The same for the job that has no private key.
    Seal,
    /// Moves the data of older versions to the newest one.
    Rewrap(usize),
    /// Adds a version, or creates the key if it is missing.
    Rotate,
    /// Waits for nobody: `--now` for a named key, and a revocation for a certificate.
    RotateNow,
    /// Imports a new version, also over an issued certificate.
    Import,
    /// Repeats an import; 0 is the last one.
    ImportAgain(usize),
    /// Returns to a version that only decrypts; 0 is the oldest.
    RollBack(usize),
    /// Retires a version that only decrypts; 0 is the oldest.
    Retire(usize),
    /// Retires all such versions.
    RetireAll,
    /// Stops a service, and deletes its reports.
    Forget(usize),
    /// Removes the replica of an embedded service from the cluster, and deletes its folder.
    Remove(usize),
    /// Takes its role away.
    Deny(usize),
    /// Revokes its identity.
    Revoke(usize),
    BackUp,
    /// Replaces the node with the last backup. The folders of the other replicas are lost.
    Restore,
    /// Makes a backup that only `RestoreVersions` uses.
    Archive,
    /// Brings the archived versions back into the running cluster.
    RestoreVersions,
    /// Gives up all versions that findings name as lost.
    Discard,
    /// Stops the only voter. The replicas that run still answer without a majority.
    Outage,
    Resume,
    /// Lets so much time pass that stopped services count as silent.
    FallSilent,
    PassDays(u32),
    /// Waits until the earlier steps have had all their effects.
    Settle,
    FollowAdvice,
}

impl Kind {
    pub(super) const ALL: [Self; 3] = [
        Self::NamedKey,
        Self::IssuedCertificate,
        Self::ImportedCertificate,
    ];
}

impl Step {
    /// One of each kind.
    pub(super) const ALL: [Self; 30] = [
        Self::Start(0),
        Self::Stop(0),
        Self::Stall(0),
        Self::Close(0),
        Self::Encrypt(0),
        Self::Job(0),
        Self::Seal,
        Self::Rewrap(0),
        Self::Rotate,
        Self::RotateNow,
        Self::Import,
        Self::ImportAgain(0),
        Self::RollBack(0),
        Self::Retire(0),
        Self::RetireAll,
        Self::Forget(0),
        Self::Remove(0),
        Self::Deny(0),
        Self::Revoke(0),
        Self::BackUp,
        Self::Restore,
        Self::Archive,
        Self::RestoreVersions,
        Self::Discard,
        Self::Outage,
        Self::Resume,
        Self::FallSilent,
        Self::PassDays(0),
        Self::Settle,
        Self::FollowAdvice,
    ];

    pub(super) fn works_offline(self) -> bool {
        matches!(
            self,
            Self::Start(_)
                | Self::Stop(_)
                | Self::Stall(_)
                | Self::Close(_)
                | Self::Encrypt(_)
                | Self::Job(_)
                | Self::Seal
                | Self::Rewrap(_)
                | Self::Outage
                | Self::Resume
                | Self::Restore
                | Self::Settle
        )
    }

    /// Whether the cluster may add a version by itself afterwards. The model must see it before an outage hides it.
    pub(super) fn must_settle(self, kind: Kind) -> bool {
        match self {
            Self::Restore | Self::RestoreVersions | Self::Discard | Self::PassDays(_) => true,
            Self::RotateNow => kind != Kind::NamedKey,
            _ => false,
        }
    }
}

pub(super) const SERVICES: usize = 5;
/// The only service that has no cache.
pub(super) const WITHOUT_CACHE: usize = 2;
/// The services that embed a replica. The others connect over the network.
pub(super) const EMBEDDED: [usize; 2] = [3, 4];
