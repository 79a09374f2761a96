//! The Holdfast SDK: settings, secrets and certificates that stay available during failover.
//!
//! A service reads its settings into its own type, and sees each change without a restart. With a cache, it also starts while
//! all servers are down:
//!
//! ```no_run
//! use holdfast_client::{Client, ClientOptions, Context, Secret};
//!
//! #[derive(serde::Deserialize)]
//! struct Billing {
//!     timeout_seconds: u64,      // the key billing/timeout_seconds
//!     api_token: Secret<String>, // the secret billing/api_token
//! }
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::lazy(&Context::discover()?, ClientOptions::default())?;
//! let config = client
//!     .config::<Billing>("billing/")
//!     .reveal("billing starts") // the reason for the audit log
//!     .cache("/var/lib/billing/cache")
//!     .open()
//!     .await?;
//! println!("{} s", config.load().timeout_seconds); // the newest valid settings
//! # Ok(()) }
//! ```
//!
//! For single keys, see [`Client::get_as`], [`Client::put`] and [`Client::watch`].
//!
//! Guarantees:
//!
//! * **A service gets exactly the settings that were stored**, or an error that names the field. After an
//!   invalid change, it keeps its settings: [`Config`], [`ConfigBuilder`].
//! * **Writes are applied at most once.** All attempts have the same request id. Only
//!   [`WriteError::Unknown`] means that a failed write may have been applied.
//! * **Reads are linearizable** by default, and report their origin and age: [`Found`], [`Page`].
//! * **Watches deliver every change once**, also across failovers. After a compaction they restart
//!   with the current state: [`WatchItem::Reset`].
//! * **Mirrors keep working** while all servers are down. They are always at exactly one revision
//!   and report its age: [`Mirror`]. A [`KeptMirror`] also survives restarts, with an encrypted
//!   cache.
//! * **Leases and locks report their loss** before the store gives them to another client:
//!   [`Lease::lost`], [`Hold::lost`]. Locks have fencing tokens.
//! * **Secrets are revealed on demand**, wiped after use and never printed: [`Secret`],
//!   [`SecretsClient`].
//! * **Servers are authenticated** by a certificate for a node of the context's cluster, not by
//!   host name.
//!
//! A frozen node delays a call by [`ClientOptions::hedge_after`], not until the deadline. Without a
//! direct connection, a client can use the agent on its host: [`Client::agent`]. A [`Reporter`]
//! tells the cluster which configuration a service uses; [`FleetClient`] lists the reports.
//!
//! There is deliberately no implicit caching, no retry without a deadline, and no value without a
//! revision.
//!
//! # Modules
//!
//! This page has what most services need. The rest is in the modules:
//!
//! | module | content |
//! |---|---|
//! | [`kv`] | reads, writes, transactions, watches, history, secrets |
//! | [`coordination`] | leases, locks, elections |
//! | [`admin`] | access, members, keyring, backups, audit log, fleet, health, alerts |
//! | [`identity`] | enrolment tokens, and the certificates of clients |
//! | [`mirror`] | copies of a prefix in memory |
//! | [`cache`] | the encrypted state on disk, for a start without servers |
//! | [`config`] | typed settings, schemas, emergency overrides |
//! | [`rollout`] | changes of settings that reach the instances step by step |
//! | [`certificates`] | certificates of services |
//! | [`transit`] | named keys for the data of services |
//! | [`escrow`] | recovery keys of machines |
//!
//! The items of `kv`, `coordination`, `admin`, `mirror`, `cache`, `config` and `rollout` can also be named without their module.
//!
//! # Features
//!
//! * `blocking`: a wrapper for programs without an async runtime
//! * `formats`: configuration files as typed settings
//! * `dns`: endpoints from DNS SRV records
//! * `identities`: keys and certificates for new clients, and enrolment with a token
//! * `figment`: keys as a source of figment
//! * `hsm`: private keys of certificates in hardware security modules
//! * `keystore`: certificates in PKCS#12 files, and encrypted private keys
//! * `envelopes`: data encrypted with certificates, in a format that other programs read
//! * `schemas`: publish the schema of a configuration type
//! * `schema-checks`: check configurations against schemas

// The modules that keep state import each other in one direction. Here `a → b` means that b imports a:
//
//     mirror → cache → config
//              cache → held_keys → certificates, transit → internal
//
// `Client` only stores what their handles share.

#![cfg_attr(docsrs, feature(doc_cfg))]

pub mod admin;
#[cfg(feature = "blocking")]
pub mod blocking;
pub mod cache;
pub mod certificates;
mod client;
pub mod config;
mod context;
pub mod coordination;
mod core_dump;
mod error;
pub mod escrow;
#[cfg(feature = "formats")]
pub mod formats;
mod held_keys;
pub mod identity;
#[doc(hidden)]
pub mod internal;
pub mod kv;
pub mod mirror;
mod options;
mod reason;
pub mod rollout;
pub mod rotation;
pub mod transit;
mod transport;
pub mod units;
mod user_code;

/// The types of secrets.
pub mod secret {
    pub use holdfast_model::secret::{from_value, to_value};
    pub use holdfast_seal::SecretType;
}

/// Configurations for unit tests, without a cluster.
pub mod testing {
    pub use crate::config::typed::memory::MemoryStore;
}

#[doc(inline)]
pub use cache::StartPolicy;
pub use client::Client;
pub use config::typed::{Config, ConfigBuilder, ConfigEditor, ConfigError, Form, Place, SaveError};
pub use context::{Context, ContextError};
pub use coordination::{lease::Lease, lock::LockGuard};
pub use core_dump::forbid_core_dumps;
pub use error::{ConnectError, ReadError, WriteError};
pub use holdfast_proto::{Key, KeyRange, Revision, Value};
pub use kv::{
    entry::{Entry, Found, Page},
    secret::{Secret, SecretsClient},
    watch::{Watch, WatchItem},
    write::Written,
};
#[doc(inline)]
pub use mirror::Mirror;
pub use options::{ClientOptions, Expected, PutOptions, RangeOptions};
pub use reason::Reason;
/// The version of rustls for which the [`certificates`] return configurations.
///
/// It speaks TLS 1.3. For TLS 1.2, also depend on rustls yourself, with its default features.
#[doc(no_inline)]
pub use rustls;

// Programs may name the items of `admin` without their module.
#[cfg(feature = "identities")]
#[doc(hidden)]
pub use admin::ClientKey;
#[doc(hidden)]
pub use admin::{
    AccessClient, AccessDecision, AccessGrant, AccessIdentity, AccessRole, AlertError,
    AlertReceiver, AlertRule, AlertsClient, AuditClient, AuditDamage, AuditFilter, AuditFrom,
    AuditRecord, AuditReport, AuditSearch, AuditTail, BackupClient, BackupFile, Backups,
    Capabilities, Capability, ClusterCa, ClusterClient, ClusterHealth, ClusterInfo, DecidingRule,
    DestroyedSecret, EpochStatus, FetchedBackup, Finding, Fleet, FleetClient, FleetEntry,
    ForgetOptions, HolderStatus, IssuedCertificate, JoinToken, KeyringClient, KeyringStatus, Limit,
    MadeBackup, Member, MemberStatus, Members, NewRecovery, NodeId, ReadableSecret, ReceiverKind,
    ReceiverName, ReceiverStatus, RecoveryChallenge, RecoveryKey, Removal, Removed, Report,
    ReportItem, ReportState, ReportedOverride, Reporter, ReporterStatus, RestoreOptions,
    RestoredKey, RestoredKeys, Role, Rotation, Rule, RuleError, Severity, Standing, Status,
    Subject, TestDelivery, Traffic, VerifiedBackup, default_instance,
};

// Programs may name the items of `cache` without their module.
#[doc(hidden)]
pub use cache::{CacheError, CacheStatus, KeptMirror, KeptMirrorBuilder, KeptMirrorError};

// Programs may name the items of `config` without their module.
#[cfg(feature = "figment")]
#[doc(hidden)]
pub use config::ConfigProvider;
#[doc(hidden)]
pub use config::{
    Chosen, ConfigLayers, ConfigRead, ConfigSchema, ConfigStatus, Explanation, FieldError,
    InvalidKey, Layer, LayerEntry, Override, OverrideError, OverrideFormat, OverrideTerms,
    Rejected, TypedReadError,
};
#[cfg(feature = "schema-checks")]
#[doc(hidden)]
pub use config::{FieldDescription, SchemaChecker, SchemaError, SchemaProblem, UnknownField};

// Programs may name the items of `coordination` without their module.
#[doc(hidden)]
pub use coordination::{
    Election, Hold, Leadership, LeaseId, LeaseInfo, LockError, LockOptions, Observer,
};

// Programs may name the items of `kv` without their module.
#[doc(hidden)]
pub use kv::{
    Alphabet, ChangeError, ChangeState, ChangesClient, Condition, Consistency, DeleteOptions,
    Deleted, DestroyOptions, Diff, Difference, EventKind, History, HistoryOptions, KeyError,
    KeyPrefix, Operation, OperationResult, Origin, ProposedChange, ProposedKey, ReadOptions,
    ReadRouting, Recipe, RecipeError, Relation, Retention, RevealOptions, Revealed, RolledBack,
    SecretError, SecretPutOptions, SecretWritten, StoredChange, Target, Timestamp, Transacted,
    Transaction, ValueKind, Version, WatchError, WatchEvent, WatchOptions, limits,
};

// Programs may name the items of `mirror` without their module.
#[doc(hidden)]
pub use mirror::{
    MirrorChanges, MirrorOptions, MirrorRead, MirrorReveal, MirrorView, Mirrored, MirroredSecret,
};

// Programs may name the items of `rollout` without their module.
#[doc(hidden)]
pub use rollout::{
    NewRollout, Rollout, RolloutError, RolloutState, RolloutStep, RolloutStepError, RolloutsClient,
};

/// Compiles the examples of the reference.
#[cfg(all(doctest, feature = "blocking", feature = "formats"))]
#[doc = include_str!("../../../docs/reference/rust-sdk.md")]
struct Reference;

/// Compiles the example of the guide.
#[cfg(doctest)]
#[doc = include_str!("../../../docs/guides/sdk.md")]
struct Guide;

/// Compiles the example of the repository's README.
#[cfg(doctest)]
#[doc = include_str!("../../../README.md")]
struct Readme;

/// Compiles the example of this crate's README.
#[cfg(doctest)]
#[doc = include_str!("../README.md")]
struct CrateReadme;

/// Compiles the examples of the page for safe changes.
#[cfg(all(doctest, feature = "schemas"))]
#[doc = include_str!("../../../docs/reference/safe-changes.md")]
struct ChangesPage;
