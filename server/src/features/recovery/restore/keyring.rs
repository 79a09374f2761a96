//! The keyring of a restored cluster: opened with the recovery shares or the key of a former member, then wrapped for
//! the new node only.

use bytes::Bytes;
use holdfast_core::{
    Body, Command, Context, EpochBegin, EpochInfo, MemberWrap, NodeKey as HolderKey, State, apply,
};
use holdfast_kernel::keyring::{lineage, record};
use holdfast_proto::NodeId;
use holdfast_seal::{
    EpochKey, Keyring, NodeKey, OsRandom, Protector, PublicKey, Recipient, RecoveryKey,
    stream::Unlock,
};

/// The key that opens an encrypted backup and its keyring.
pub enum Holder {
    /// The recovery key, combined from shares.
    Recovery(RecoveryKey),
    /// The id and the node key of a former member.
    Member(NodeId, NodeKey),
}

/// Why the keyring in a backup cannot be opened. Nothing was restored.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum KeyringError {
    /// The backup has secrets, and no key was given.
    #[error(
        "the backup contains secrets; give the recovery shares (--shares-file) or the folder of a former member (--node-dir)"
    )]
    NoKey,
    /// The keyring is not encrypted for the node with this id.
    #[error("the keyring in the backup is not encrypted for node {0}; use the recovery shares")]
    NotAHolder(NodeId),
    /// The decryption of the keyring failed.
    #[error("the keyring in the backup cannot be opened: {0}")]
    Closed(String),
    /// The restored state rejected a new epoch of the keyring.
    #[error("no new epoch can begin in the restored keyring: {0}")]
    Refused(String),
}

impl Holder {
    /// The key for an encrypted backup.
    pub(crate) fn unlock(&self) -> Unlock<'_> {
        match self {
            Self::Recovery(key) => Unlock::Recovery(key),
            Self::Member(id, key) => Unlock::Member(id.0, key),
        }
    }

    fn open(&self, state: &State, newest: &EpochInfo) -> Result<EpochKey, KeyringError> {
        let lineage = lineage(state).ok_or_else(unreadable)?;
        let record = record(newest).ok_or_else(unreadable)?;
        match self {
            Self::Recovery(key) => {
                key.open_epoch(&lineage, record.epoch, &newest.recovery_wrap, &record.check)
            }
            Self::Member(id, key) => {
                let wrap = newest.wrap_of(*id).ok_or(KeyringError::NotAHolder(*id))?;
                key.open_epoch(&lineage, record.epoch, id.0, &wrap.wrap, &record.check)
            }
        }
        .map_err(|error| KeyringError::Closed(error.to_string()))
    }
}

/// Opens all epochs of the keyring, if there is one.
pub(crate) fn open(
    state: &State,
    holder: Option<&Holder>,
) -> Result<Option<Keyring>, KeyringError> {
    let Some(newest) = state.newest_epoch() else {
        return Ok(None);
    };
    let holder = holder.ok_or(KeyringError::NoKey)?;
    let records: Option<Vec<_>> = state.epochs().map(|epoch| record(epoch)).collect();
    let records = records.ok_or_else(unreadable)?;
    let keyring = Keyring::open(holder.open(state, newest)?, records);
    keyring
        .map(Some)
        .map_err(|error| KeyringError::Closed(error.to_string()))
}

/// Starts a new epoch in a restored state, wrapped for `founder`, its only member, and for the same
/// recovery key. The old members have no access to it.
pub(super) fn begin(
    state: &mut State,
    newest: &EpochKey,
    founder: NodeId,
    node_key: &NodeKey,
    protector: Protector,
) -> Result<(), KeyringError> {
    let closed = |error: &dyn std::fmt::Display| KeyringError::Closed(error.to_string());
    let (recovery, set) = match state.recovery() {
        Some(recovery) => {
            let key =
                PublicKey::from_bytes(&recovery.public_key).map_err(|error| closed(&error))?;
            (key, recovery.set.clone())
        }
        None => return Err(KeyringError::Refused("it has no recovery key".to_owned())),
    };
    let public_key = Bytes::copy_from_slice(node_key.public().as_bytes());
    let own = HolderKey {
        public_key: public_key.clone(),
        protector: protector.name().into(),
    };
    apply_command(
        state,
        Body::NodeKeySet {
            member: founder,
            key: own,
        },
    )?;
    let random = &mut OsRandom;
    let key = newest.successor(random);
    let wrap = key.wrap_for(random, Recipient::Member(founder.0), node_key.public());
    let begin = EpochBegin {
        epoch: key.epoch().number(),
        check: Bytes::copy_from_slice(key.check().as_bytes()),
        wraps: vec![(
            founder,
            MemberWrap {
                public_key,
                wrap: wrap.into(),
            },
        )],
        recovery_wrap: key.wrap_for(random, Recipient::Recovery, &recovery).into(),
        recovery_set: set,
        sealed_previous: key.seal_previous(random, newest).into(),
        reason: "the cluster was restored from a backup".into(),
    };
    apply_command(state, Body::EpochBegin(Box::new(begin)))
}

/// Applies one command to the state.
fn apply_command(state: &mut State, body: Body) -> Result<(), KeyringError> {
    let context = Context {
        index: 0,
        term: 0,
        at: state.clock(),
    };
    let outcome = apply(state, context, Command::internal("restore", body));
    match outcome.reply.refusal() {
        Some(refusal) => Err(KeyringError::Refused(refusal.to_string())),
        None => Ok(()),
    }
}

fn unreadable() -> KeyringError {
    KeyringError::Closed("it has an unknown format".to_owned())
}
