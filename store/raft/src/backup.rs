//! Backups of the state, and restoring one as the first state of a new cluster.

use std::{
    io::{self, Read},
    path::Path,
    sync::mpsc,
    time::Duration,
};

use bytes::Bytes;
use holdfast_core::State;
use holdfast_disk::{
    FlushCallback, Log, LogEntry, LogOptions, Restored, SnapshotError, SnapshotJob,
};
use holdfast_proto::NodeId;
use prost::Message as _;

use crate::{
    errors,
    options::PeerNode,
    record::{Record, meta_to_wire, position, row_payload, vote_to_wire},
    replica::Replica,
    snapshot::until_rebuilt,
    types::{Membership, Payload, SnapshotMeta, StoredMembership, Vote, log_id},
};

/// Shorter than the timeout of a client.
const REBUILD_TIMEOUT: Duration = Duration::from_secs(5);

impl Replica {
    /// A snapshot of the current state, to be written into a backup. Waits briefly for a rebuild of the version history.
    pub async fn backup(&self) -> Result<SnapshotJob, errors::SnapshotError> {
        // After that, the job says why it cannot be written.
        drop(tokio::time::timeout(REBUILD_TIMEOUT, until_rebuilt(self.store())).await);
        self.raft()
            .with_state_machine(|machine| {
                let (_, job) = machine.prepare_snapshot();
                Box::pin(async move { job })
            })
            .await
            .map_err(|fatal| errors::SnapshotError::Stopped {
                why: fatal.to_string(),
            })
    }
}

/// Restores a snapshot from [`Replica::backup`] as the first one of the folder `dir`. `change` returns the
/// state to restore, and the only member of the new cluster. Blocks.
pub fn restore<E: From<SnapshotError>>(
    name: &Path,
    from: impl Read + Send + 'static,
    dir: &Path,
    change: impl FnOnce(State) -> Result<(State, PeerNode), E>,
) -> Result<Restored, E> {
    holdfast_disk::restore(name, from, dir, |state, index| {
        let (state, member) = change(state)?;
        Ok((state, meta_of(&member, index)))
    })
}

/// Writes the log that follows a restored snapshot, so that its member is elected after `term`. The commands are in that
/// term, and are applied before any other. Blocks.
pub fn begin_log(
    dir: &Path,
    restored: &Restored,
    (member, term): (NodeId, u64),
    at_ms: u64,
    commands: &[Bytes],
) -> io::Result<()> {
    let options = LogOptions {
        reserve_bytes: 0,
        ..LogOptions::default()
    };
    let log = Log::open(dir, options).map_err(io::Error::other)?;
    let synced = |write: &dyn Fn(FlushCallback)| {
        let (done, outcome) = mpsc::channel();
        write(Box::new(move |outcome| drop(done.send(outcome))));
        let outcome = outcome.recv().map_err(io::Error::other)?;
        outcome.map_err(io::Error::other)
    };
    let vote = vote_to_wire(&Vote::new(term + 1, member.0)).encode_to_vec();
    synced(&|done| log.save_vote(vote.clone().into(), done))?;
    log.purge(position(&log_id(0, restored.index)))
        .map_err(io::Error::other)?;
    for (command, index) in commands.iter().zip(restored.index + 1..) {
        let entry = || LogEntry {
            position: position(&log_id(term, index)),
            payload: row_payload(&Payload::Normal(Record::new(at_ms, command))),
        };
        synced(&|done| log.append(vec![entry()], done))?;
    }
    Ok(())
}

/// The description of a snapshot for a cluster of one.
fn meta_of(member: &PeerNode, index: u64) -> Bytes {
    // Term 0 is earlier than every election.
    let last = log_id(0, index);
    let members = std::collections::BTreeMap::from([(member.id.0, member.info())]);
    let voters = vec![std::collections::BTreeSet::from([member.id.0])];
    let membership = Membership::new(voters, members).expect("the voter is a member");
    let meta = SnapshotMeta {
        last_log_id: Some(last),
        last_membership: StoredMembership::new(Some(last), membership),
    };
    meta_to_wire(&meta).encode_to_vec().into()
}
