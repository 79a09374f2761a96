//! Consensus behind one facade: [`Replica`].
//!
//! A replica is one member of the cluster. It keeps its part of the log and a copy of the state, proposes
//! commands wherever the leader is, makes local reads linearizable on request, sends snapshots to members
//! that lag, and changes the membership.
//!
//! Guarantees:
//!
//! * Every proposal is answered by its deadline: applied, not applied, or *unknown*.
//! * A write is acknowledged only after a quorum has synced it and the leader has applied it.
//! * After [`Replica::barrier`], reads of [`Replica::store`] see every write that was acknowledged before
//!   the call.
//! * A replica whose log fails stops and reports why, see [`Replica::failure`]. A full disk is not a failure:
//!   writes are refused until there is space.
//! * Slow links and disks delay requests. Only a leader that a quorum suspects is replaced.
//! * A node that is told that it has lost acknowledged entries helps to elect no leader without them.
//! * Node ids are never reused.
//! * A wall clock that most voters disagree with does not advance cluster time, see [`Clock`].
//!
//! Modules:
//!
//! | module | content |
//! |---|---|
//! | [`replica`] | the facade |
//! | `types`, `record` | aliases for openraft's types, and their protobuf messages |
//! | `log`, `state_machine`, `snapshot` | storage for consensus |
//! | `network`, `peer` | messages between members |
//! | `propose`, `proposal_batcher`, `forward`, `barrier` | writes and linearizable reads |
//! | `membership`, `server_state`, `leadership`, `heartbeat` | members and leader |
//! | `backup`, `salvage` | the state of a running or a stopped replica, as the first one of another |
//! | `failure_detector`, `suspicion`, `election` | replacing a leader |
//!
//! Not here: encryption (consensus sees ciphertext only), TLS and authorization (the server's task), and
//! lease-based reads, which would make each failover wait for the lease.

mod background;
mod backup;
mod barrier;
mod clock;
mod config;
mod cooperative_yield;
mod disk_space;
mod election;
mod errors;
mod failure_detector;
#[cfg(debug_assertions)]
mod faults;
mod files;
mod forward;
mod heartbeat;
mod leadership;
mod log;
mod membership;
mod network;
mod options;
mod peer;
mod progress;
mod proposal_batcher;
mod propose;
mod record;
pub mod replica;
mod salvage;
mod server_state;
mod snapshot;
mod snapshot_task;
mod state_machine;
mod status;
#[cfg(test)]
mod storage_suite;
mod suspicion;
mod ticks;
mod types;

pub use background::run_in_background;
pub use backup::{begin_log, restore};
pub use clock::Clock;
pub use cooperative_yield::cooperative_yield;
pub use errors::{
    BarrierError, ChangeError, InitializeError, ProposeError, SnapshotError, StartError,
};
pub use files::examine;
pub use options::{Dial, DialError, PeerNode, Purpose, ReplicaOptions, Timing};
pub use progress::StateChanges;
pub use propose::Applied;
pub use replica::Replica;
pub use salvage::Salvaged;
pub use status::{Leadership, PeerProgress, ReplicaHealth, ReplicaRole, ReplicaStatus};
pub use ticks::ticks;
