//! The Holdfast SDK: parameters, secrets and certificates that stay available during failover.
//!
//! ```no_run
//! use holdfast_client::{Client, Context, RangeOptions};
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let client = Client::connect(&Context::discover()?).await?;
//! client.put("shop/greeting", "hello").await?;
//! if let Some(found) = client.get("shop/greeting").await? {
//!     println!("{} of revision {}", found.value(), found.entry.modified);
//! }
//! let page = client.range_all("shop/", RangeOptions::default()).await?;
//! println!("{} keys at revision {}", page.entries.len(), page.revision);
//! # Ok(()) }
//! ```
//!
//! Guarantees:
//!
//! * **Writes are applied at most once.** All attempts have the same request id. Only
//!   [`WriteError::Unknown`] means that a failed write may have been applied.
//! * **Reads are linearizable** by default, and report their origin and age: [`Found`], [`Page`].
//! * **Watches deliver every change once**, also across failovers. After a compaction they restart
//!   with the current state: [`WatchItem::Reset`].
//! * **Mirrors keep working** while all servers are down. They are always at exactly one revision
//!   and report its age: [`Mirror`]. A [`KeptMirror`] also survives restarts, with an encrypted
//!   cache.
//! * **Configurations have the service's own type**, are validated before use and are cached, so a
//!   service can start while all servers are down: [`Config`], [`ConfigBuilder`].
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
//! Each folder may use the ones above it:
//!
//! | folder | content |
//! |---|---|
//! | `transport` | connections, failover, retries, sessions |
//! | `kv` | reads, writes, transactions, watches, history, secrets |
//! | `coordination` | leases, locks, elections |
//! | `admin` | access, members, keyring, backups, audit log, fleet, health, alerts |
//! | `config` | mirrors, typed configurations, cache, emergency overrides |
//! | [`certificates`] | certificates of services |
//! | [`transit`] | named keys for the data of services |
//!
//! [`Client`], [`Context`], the options and the errors are shared by all of them.
//!
//! # Features
//!
//! * `blocking`: a wrapper for programs without an async runtime
//! * `formats`: configuration files as typed parameters
//! * `dns`: endpoints from DNS SRV records
//! * `identities`: keys and certificates for new clients, and enrolment with a token
//! * `figment`: keys as a source of figment
//! * `hsm`: private keys of certificates in hardware security modules
//! * `keystore`: certificates in PKCS#12 files, and encrypted private keys
//! * `envelopes`: data encrypted with certificates, in a format that other programs read
//! * `schemas`: publish the schema of a configuration type
//! * `schema-checks`: check configurations against schemas

#![cfg_attr(docsrs, feature(doc_cfg))]

mod admin;
#[cfg(feature = "blocking")]
pub mod blocking;
pub mod certificates;
mod client;
mod config;
mod context;
mod coordination;
mod core_dump;
mod error;
pub mod escrow;
#[cfg(feature = "formats")]
pub mod formats;
pub mod identity;
mod kv;
mod options;
mod reason;
#[doc(hidden)]
pub mod services;
pub mod transit;
mod transport;
pub mod units;

/// Configurations for unit tests, without a cluster.
pub mod testing {
    pub use crate::config::typed::memory::MemoryStore;
}

#[doc(hidden)]
pub use {holdfast_os::guarded_fs, holdfast_proto::coalescing_writer};

/// The last good state, for the agent's sets and commands.
#[doc(hidden)]
pub mod last_good {
    pub use crate::config::{
        cache::SavedState,
        last_good::{LastGood, Trial},
    };
}

/// What the agent needs to forward requests.
#[doc(hidden)]
pub mod forward {
    pub use crate::{kv::entry::to_wire, transport::forward::*};
}

#[doc(hidden)]
pub use transport::member_file::MemberFile;

/// The previous path of [`coalescing_writer`].
#[doc(hidden)]
pub mod gather {
    pub use holdfast_proto::coalescing_writer::CoalescingWriter as Gathered;
}

#[cfg(feature = "schema-checks")]
pub use holdfast_model::schema::{
    FieldDescription, SchemaChecker, SchemaError, SchemaProblem, UnknownField,
};
pub use holdfast_model::{
    finding::Severity,
    layer::Layer,
    proposal::{ChangeState, ProposedChange, ProposedKey},
    rollout::{Rollout, RolloutState, RolloutStep, RolloutStepError},
    schema::ConfigSchema,
    transaction::{Condition, Operation, Relation, Target, Transaction},
};
pub use holdfast_proto::{
    Key, KeyError, KeyRange, LeaseId, NodeId, Revision, Timestamp, Value, ValueKind,
    access::{Capabilities, Capability, Rule, RuleError},
    limits,
};

pub use admin::access::{
    AccessClient, AccessDecision, AccessGrant, AccessIdentity, AccessRole, DecidingRule,
    IssuedCertificate,
};
pub use admin::alerts::{
    AlertError, AlertReceiver, AlertRule, AlertsClient, ReceiverKind, ReceiverName, ReceiverStatus,
    TestDelivery,
};
pub use admin::audit::{AuditClient, AuditDamage, AuditFrom, AuditRecord, AuditReport, AuditTail};
pub use admin::audit_search::{AuditFilter, AuditSearch};
pub use admin::backup::{
    BackupClient, BackupFile, Backups, FetchedBackup, MadeBackup, RestoreOptions, RestoredKey,
    RestoredKeys, VerifiedBackup,
};
#[cfg(feature = "identities")]
pub use admin::client_key::ClientKey;
pub use admin::cluster::{ClusterClient, JoinToken, Member, Members, Role};
pub use admin::fleet::{
    Fleet, FleetClient, FleetEntry, ForgetOptions, Report, ReportItem, ReportState,
    ReportedOverride, Reporter, ReporterStatus, Standing, Subject, default_instance,
};
pub use admin::health::{ClusterHealth, Finding, Traffic};
pub use admin::keyring::{
    EpochStatus, HolderStatus, KeyringClient, KeyringStatus, NewRecovery, RecoveryChallenge,
    RecoveryKey,
};
pub use admin::removal::{DestroyedSecret, ReadableSecret, Removal};
pub use admin::rotation::{ClusterCa, Removed, Rotation};
pub use admin::status::{ClusterInfo, Limit, MemberStatus, Status};
pub use client::Client;
pub use config::cache::{CacheError, CacheStatus, StartPolicy};
#[cfg(feature = "figment")]
pub use config::figment_provider::ConfigProvider;
pub use config::kept_mirror::{KeptMirror, KeptMirrorBuilder, KeptMirrorError};
pub use config::mirror::{Mirror, MirrorChanges, MirrorRead, MirrorView, Mirrored, MirroredSecret};
pub use config::overrides::{Override, OverrideError, OverrideFormat, OverrideTerms};
pub use config::rollout::{NewRollout, RolloutError, RolloutsClient};
pub use config::typed::{
    Chosen, Config, ConfigBuilder, ConfigError, ConfigLayers, ConfigRead, ConfigStatus,
    Explanation, FieldError, InvalidKey, LayerEntry, Place, Rejected,
};
pub use config::values::TypedReadError;
pub use context::{Context, ContextError};
pub use coordination::election::{Election, Leadership, Observer};
pub use coordination::hold::Hold;
pub use coordination::lease::{Lease, LeaseInfo};
pub use coordination::lock::LockGuard;
pub use core_dump::forbid_core_dumps;
pub use error::{ConnectError, LockError, ReadError, WatchError, WriteError};
pub use kv::change::{ChangeError, ChangesClient, StoredChange};
pub use kv::entry::{Entry, Found, Page};
pub use kv::history::{Diff, Difference, History, HistoryOptions, Retention, RolledBack, Version};
pub use kv::prefix::KeyPrefix;
pub use kv::secret::{
    Alphabet, Recipe, RecipeError, Revealed, Secret, SecretError, SecretWritten, SecretsClient,
};
pub use kv::transaction::{OperationResult, Transacted};
pub use kv::watch::{EventKind, Watch, WatchEvent, WatchItem};
pub use kv::write::{Deleted, Expected, Written};
pub use options::{
    ClientOptions, Consistency, DeleteOptions, DestroyOptions, LockOptions, MirrorOptions,
    MirrorReveal, PutOptions, RangeOptions, ReadOptions, ReadRouting, RevealOptions,
    SecretPutOptions, WatchOptions,
};
pub use reason::Reason;
pub use transport::response_meta::Origin;

/// Compiles the examples of the page for services.
#[cfg(all(doctest, feature = "blocking", feature = "formats"))]
#[doc = include_str!("../../../docs/services.md")]
struct ServicesPage;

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
#[doc = include_str!("../../../docs/changes.md")]
struct ChangesPage;

/// Compiles the examples of the page for certificates.
#[cfg(all(doctest, feature = "envelopes"))]
#[doc = include_str!("../../../docs/certificates.md")]
struct CertificatesPage;
