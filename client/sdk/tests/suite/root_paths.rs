//! Programs name these items without their module. The documentation does not show that, so no other check notices a loss.

#![allow(unused_imports, reason = "the test is that they compile")]

#[cfg(feature = "identities")]
use holdfast_client::ClientKey;
#[cfg(feature = "figment")]
use holdfast_client::ConfigProvider;
use holdfast_client::{
    AccessClient, AccessDecision, AccessGrant, AccessIdentity, AccessRole, AlertError,
    AlertReceiver, AlertRule, AlertsClient, Alphabet, AuditClient, AuditDamage, AuditFilter,
    AuditFrom, AuditRecord, AuditReport, AuditSearch, AuditTail, BackupClient, BackupFile, Backups,
    CacheError, CacheStatus, Capabilities, Capability, ChangeError, ChangeState, ChangesClient,
    Chosen, ClusterCa, ClusterClient, ClusterHealth, ClusterInfo, Condition, ConfigLayers,
    ConfigRead, ConfigSchema, ConfigStatus, Consistency, DecidingRule, DeleteOptions, Deleted,
    DestroyOptions, DestroyedSecret, Diff, Difference, Election, EpochStatus, EventKind,
    Explanation, FetchedBackup, FieldError, Finding, Fleet, FleetClient, FleetEntry, ForgetOptions,
    History, HistoryOptions, Hold, HolderStatus, InvalidKey, IssuedCertificate, JoinToken,
    KeptMirror, KeptMirrorBuilder, KeptMirrorError, KeyError, KeyPrefix, KeyringClient,
    KeyringStatus, Layer, LayerEntry, Leadership, LeaseId, LeaseInfo, Limit, LockError,
    LockOptions, MadeBackup, Member, MemberStatus, Members, MirrorChanges, MirrorOptions,
    MirrorRead, MirrorReveal, MirrorView, Mirrored, MirroredSecret, NewRecovery, NewRollout,
    NodeId, Observer, Operation, OperationResult, Origin, Override, OverrideError, OverrideFormat,
    OverrideTerms, ProposedChange, ProposedKey, ReadOptions, ReadRouting, ReadableSecret,
    ReceiverKind, ReceiverName, ReceiverStatus, Recipe, RecipeError, RecoveryChallenge,
    RecoveryKey, Rejected, Relation, Removal, Removed, Report, ReportItem, ReportState,
    ReportedOverride, Reporter, ReporterStatus, RestoreOptions, RestoredKey, RestoredKeys,
    Retention, RevealOptions, Revealed, Role, RolledBack, Rollout, RolloutError, RolloutState,
    RolloutStep, RolloutStepError, RolloutsClient, Rotation, Rule, RuleError, SecretError,
    SecretPutOptions, SecretWritten, Severity, Standing, Status, StoredChange, Subject, Target,
    TestDelivery, Timestamp, Traffic, Transacted, Transaction, TypedReadError, ValueKind,
    VerifiedBackup, Version, WatchError, WatchEvent, WatchOptions, default_instance, limits,
};
#[cfg(feature = "schema-checks")]
use holdfast_client::{FieldDescription, SchemaChecker, SchemaError, SchemaProblem, UnknownField};
