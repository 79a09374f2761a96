//! The etcd v3 API on a listener of its own, over the same keys as Holdfast's API.
//!
//! docs/reference/etcd.md lists the supported methods and the differences from etcd.
//!
//! Invariants:
//!
//! 1. A transaction that changes something raises the revision by one, any other by none.
//! 2. Errors have etcd's codes and texts, because clients match them ([`error`]).
//! 3. A write is applied at most once, also if its response was lost between nodes ([`propose`]).
//! 4. Secrets are invisible ([`secret_filter`]); other entries appear in their canonical text ([`convert`]).
//!
//! [`listener`] accepts connections, [`authority_filter`] repairs the headers of older clients, [`gateway`] translates
//! HTTP and JSON, [`protocol`] and [`methods`] configure the gate, [`serving`] starts the
//! services. There is one module per service. [`check`] validates requests, [`range`] and [`transaction`]
//! convert reads and transactions, [`lock_queue`] is the queue for locks and elections.

#![allow(rustdoc::private_intra_doc_links, reason = "its readers work on it")]

mod addresses;
mod auth;
mod authority_filter;
mod check;
mod cluster;
mod convert;
mod election;
mod error;
mod gateway;
mod header;
mod kv;
mod lease;
mod listener;
mod lock;
mod lock_queue;
mod maintenance;
mod methods;
mod permit;
mod propose;
mod protocol;
mod range;
mod secret_filter;
mod serving;
mod snapshot;
mod transaction;
mod watch;

pub use self::{gateway::Probes, serving::serve, snapshot::MakeBackup};

use std::sync::{Arc, atomic::AtomicU64};

use holdfast_kernel::context::NodeContext;
use holdfast_raft::Leadership;
use tokio::sync::watch::Receiver;

use self::{addresses::Addresses, header::cluster_number, propose::SessionPool};

/// State shared by all services of the etcd API.
struct EtcdApi {
    context: Arc<NodeContext>,
    cluster_id: u64,
    leadership: Receiver<Leadership>,
    sessions: SessionPool,
    /// The newest revision that this node has acknowledged to an etcd client.
    answered: AtomicU64,
    addresses: Addresses,
    make_backup: MakeBackup,
}

impl EtcdApi {
    fn new(context: Arc<NodeContext>, make_backup: MakeBackup) -> Self {
        Self {
            cluster_id: cluster_number(&context.cluster),
            leadership: context.replica.leadership(),
            sessions: SessionPool::default(),
            answered: AtomicU64::new(0),
            addresses: Addresses::default(),
            make_backup,
            context,
        }
    }

    /// Whether there is a leader with a majority of the voters.
    fn has_leader(&self) -> bool {
        self.leadership.borrow().leader.is_some() && *self.context.quorum.borrow()
    }
}
