//! What every Holdfast node does, whatever its features: keys, watches, leases, locks, membership, identities, rights,
//! the keyring and the audit log.
//!
//! ```text
//! native API ─┬─► gate ─► admission ─► raft ─► core::apply
//! etcd API ───┘              ▲
//! leader task ───────────────┘
//! ```
//!
//! | layer | module | contains |
//! |---|---|---|
//! | top | [`api`] | the gRPC services |
//! | | [`gate`] | authenticates, audits and counts each call of both APIs |
//! | | [`tasks`] | background work: membership, node certificates, the keyring, leases, clocks |
//! | middle | [`context`] | what services and tasks share: replica, peers, clocks, fence |
//! | | [`admission`], [`cluster_version`] | the one way from a request to the log |
//! | | [`access`] | callers and their rights |
//! | | [`audit`] | the audit log |
//! | | [`derived`] | what follows from the records, kept up to date by one task |
//! | | [`health`] | the status, and findings: what needs attention |
//! | | [`feature`] | the trait through which the kernel calls the features |
//! | bottom | [`keyring`] | the keys for secrets |
//! | | [`dir`], [`start`] | the node's folder and `node.toml`; the decisions of a start or a repair |
//! | | [`identity`], [`listed`] | the cluster CA, certificates, join tokens, TLS; embedded replicas that share a secret |
//! | | [`prefixes`] | finds the prefixes of a key among many |
//! | | [`status`] | errors as clients see them |
//!
//! A module uses only the rows below it, except that the modules of the middle layer use each other: the context holds
//! the audit log and the features, and both work with the context.
//!
//! Invariants:
//!
//! * **Every node serves every request.** A write is forwarded to the leader; a linearizable read is a barrier
//!   followed by a local read. Followers ask the leader to renew leases and to change the membership.
//! * **Access is denied by default**, for every method, range and event.
//! * **Every change of keys passes `admission`**, also those of the leader's own tasks.
//! * **An error says whether the write may have been applied.** It carries a code, one sentence, and a reason that
//!   programs can match.
//! * **Watchers have no queue.** A watch, like a waiting lock, is a cursor over the changes in the store. A slow
//!   reader lags and costs nothing.
//! * **No request and no timer scans the store.** They read what is [`derived`] from its changes.
//! * **No single wall clock decides anything.** Leases use the leader's monotonic clock; cluster time follows a
//!   wall clock only while most voters' clocks agree with it.
//! * **Values are never logged**, neither in spans nor in errors.
//!
//! Not here: the features and the steps of a start (`holdfast-server`), the etcd API (`holdfast-etcd`), the SDK, consensus
//! (`holdfast-raft`), the meaning of a command (`holdfast-core`), the files of the store (`holdfast-disk`).
//!
//! This crate has no stable interface. Its items are public only for `holdfast-server` and `holdfast-etcd`. Programs use
//! `holdfast-server`, which exports the few error types of [`dir`] and [`identity`] that a failed start can return.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![allow(
    missing_docs,
    rustdoc::private_intra_doc_links,
    reason = "the crate is internal to the server"
)]

pub mod access;
pub mod admission;
pub mod api;
pub mod audit;
pub mod cluster_version;
pub mod context;
pub mod derived;
pub mod dir;
pub mod feature;
pub mod gate;
pub mod health;
pub mod identity;
pub mod keyring;
pub mod listed;
pub mod prefixes;
pub mod start;
pub mod status;
pub mod tasks;
