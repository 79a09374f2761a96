//! Commands. Each one is an entry of the raft log.
//!
//! Formats and sizes are checked when a command is parsed: at the API and again when it is read from the
//! log. Checks that depend on the state are made by [`apply`](crate::apply::apply), which returns a
//! [`Refusal`].

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{
    Key, KeyError, LeaseId, NodeId, NodeName, RequestId, Revision, Timestamp, key, limits, log,
    member, request, value,
};
use prost::Message as _;

use crate::{
    access::{GrantChange, IdentityChange, PolicyError, Role as AccessRole, RoleChange},
    audit::AnchorHash,
    authority::{AuthorityBegin, AuthorityTaken, AuthorityWanted},
    entry::VersionId,
    fleet::{Report, ReportKey},
    guard::Guard,
    keyring::{EpochBegin, EpochWrap, NodeKey, RecoverySet},
    lease::Expiry,
    member::Role,
    operation::{DeleteOperation, PutOperation, Transaction},
    reply::{Reason, Refusal},
    retention::Retention,
    token::TokenDigest,
};

/// A command and who issued it.
#[derive(Clone, Debug, PartialEq)]
pub struct Command {
    /// Identifies the request, so that it is applied only once. `None`: issued by the cluster itself.
    pub request: Option<RequestId>,
    /// The authenticated identity of the caller.
    pub author: Arc<str>,
    /// A comment by the author. May be empty.
    pub note: Arc<str>,
    /// What the check of a change of keys relied on.
    pub guard: Option<Box<Guard>>,
    /// The operation.
    pub body: Body,
}

/// The operation of a command.
#[derive(Clone, Debug, PartialEq)]
pub enum Body {
    /// A transaction: several operations in one revision.
    Transact(Transaction),
    /// A single put. The most common command has a shorter encoding than a transaction.
    Put(Put),
    /// A single deletion.
    Delete(Delete),
    /// Compaction: forget every version that was replaced at or before this revision.
    Compact(u64),
    /// A compaction that only etcd clients see. The versions stay.
    CompactForEtcd(u64),
    /// Sets the history retention under a prefix. `None`: inherit from the next shorter prefix.
    SetRetention {
        /// Empty: the default for all keys.
        prefix: Bytes,
        /// The new retention.
        retention: Option<Retention>,
    },
    /// Grants a lease.
    LeaseGrant {
        /// Its id, chosen by the proposing node.
        lease: LeaseId,
        /// Time to live, in ms.
        ttl_ms: u64,
    },
    /// Revokes a lease and deletes its keys.
    LeaseRevoke(LeaseId),
    /// Ends leases that were not renewed. Refused if the leader's term has ended.
    LeaseExpire {
        /// Term of the proposing leader.
        term: u64,
        /// The expired leases.
        leases: Vec<Expiry>,
    },
    /// Creates a token with which one node can join.
    TokenCreate {
        /// Digest of the token's secret.
        digest: TokenDigest,
        /// Role of the new member.
        role: Role,
        /// When the token expires.
        expires: Timestamp,
        /// The only node name that can use the token. `None`: any.
        name: Option<NodeName>,
    },
    /// Adds a node to the cluster and consumes its token.
    MemberAdmit {
        /// Digest of the token.
        token: TokenDigest,
        /// Name of the node.
        name: NodeName,
        /// Address (`HOST:PORT`) of the node.
        address: Arc<str>,
        /// SubjectPublicKeyInfo (DER) of the node.
        public_key: Bytes,
    },
    /// Changes the address or role of a member.
    MemberUpdate {
        /// The member.
        id: NodeId,
        /// New address (`HOST:PORT`). `None`: unchanged.
        address: Option<Arc<str>>,
        /// New role. `None`: unchanged.
        role: Option<Role>,
    },
    /// Removes a member. Its id is never reused.
    MemberRemove {
        /// The member.
        id: NodeId,
        /// When the leader last heard from it, in cluster time.
        last_heard: Option<Timestamp>,
    },
    /// Requests a rotation of the cluster CA.
    AuthorityWanted(AuthorityWanted),
    /// Stores the next CA.
    AuthorityBegin(AuthorityBegin),
    /// Records that a member has adopted the next CA.
    AuthorityTaken(AuthorityTaken),
    /// Retires the CA of this generation.
    AuthorityRetire(u64),
    /// Stores the digest of a cluster secret that admits no replica any more.
    SecretBar(Bytes),
    /// Initializes the cluster. Always its first command.
    ClusterInit(Box<ClusterInit>),
    /// Raises the cluster version.
    ClusterVersion {
        /// The new version.
        version: u32,
        /// The members that support it.
        members: Vec<NodeId>,
    },
    /// Creates or replaces a role.
    RoleSet(AccessRole),
    /// Creates a role, unless it exists.
    RoleCreate(AccessRole),
    /// Removes and adds rules of a role.
    RoleChange(RoleChange),
    /// Removes a role that is not granted to anyone.
    RoleRemove(Arc<str>),
    /// Grants roles to an identity and withdraws others.
    GrantChange(GrantChange),
    /// Records that a certificate was issued.
    IdentityIssued {
        /// The identity that it was issued to.
        identity: Arc<str>,
        /// When it expires.
        expires: Timestamp,
    },
    /// Revokes an identity permanently.
    IdentityRevoke(Arc<str>),
    /// Changes certificates of clients, or enrolment tokens.
    IdentityChange(Box<IdentityChange>),
    /// Anchors the audit log of a member.
    AuditAnchor {
        /// The member.
        member: NodeId,
        /// Sequence of its newest record.
        sequence: u64,
        /// Hash of the chain up to that record.
        hash: AnchorHash,
    },
    /// Sets the node key of a member.
    NodeKeySet {
        /// The member.
        member: NodeId,
        /// The public key, and how the private key is protected.
        key: NodeKey,
    },
    /// Sets the recovery key, together with an epoch that is wrapped for it.
    RecoverySet(Box<RecoverySet>),
    /// Records that the recovery shares of this set were verified.
    RecoveryVerified(Bytes),
    /// Begins a new epoch of the keyring.
    EpochBegin(Box<EpochBegin>),
    /// Wraps the newest epoch for another member.
    EpochWrap(EpochWrap),
    /// Replaces wrapped data keys of secrets with ones wrapped by the newest epoch. Creates no revision.
    Rewrap {
        /// The newest epoch.
        epoch: u64,
        /// The new wrapped keys. Versions without a wrapped key are skipped.
        wraps: Vec<(VersionId, Bytes)>,
    },
    /// Prunes the older versions of each key that has plaintext among them. Creates no revision.
    ForgetPlain(Vec<Key>),
    /// Destroys versions of a secret permanently.
    SecretDestroy {
        /// The key of the secret.
        key: Key,
        /// The version to destroy. `None`: all versions, and the key.
        revision: Option<Revision>,
    },
    /// Stores reports of clients with their identities. Creates no revision.
    FleetReports(Vec<(Arc<str>, Report)>),
    /// Deletes reports. Creates no revision.
    FleetForget(Vec<ReportKey>),
    /// Advances cluster time.
    Tick,
    /// Sets cluster time back to this time.
    TimeCorrect(Timestamp),
}

/// One put.
#[derive(Clone, Debug, PartialEq)]
pub struct Put {
    /// The write.
    pub put: PutOperation,
    /// Precondition. `None`: none.
    pub expected: Option<Expected>,
}

/// One deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Delete {
    /// The deletion.
    pub delete: DeleteOperation,
    /// Precondition. Allowed only for a single key.
    pub expected: Option<Expected>,
}

/// Expected state of a key before a write.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Expected {
    /// The key does not exist.
    Absent,
    /// The key is at this revision.
    At(Revision),
}

/// Initial configuration of a cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ClusterInit {
    /// Permanent id of the cluster.
    pub cluster_id: Arc<str>,
    /// Display name of the cluster.
    pub cluster_name: Arc<str>,
    /// Id of the first member.
    pub founder: NodeId,
    /// Name of the first member.
    pub name: NodeName,
    /// Address (`HOST:PORT`) of the first member.
    pub address: Arc<str>,
    /// SubjectPublicKeyInfo (DER) of the first member.
    pub public_key: Bytes,
}

/// Why bytes or a wire message are not a valid command.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum CommandError {
    /// Not valid protobuf.
    #[error("the command cannot be decoded; it may be from a newer version")]
    Malformed(#[from] prost::DecodeError),
    /// A field is missing or has an unknown value.
    #[error("{0}; set it, or update this program")]
    Missing(&'static str),
    /// The request id is invalid.
    #[error(transparent)]
    Request(#[from] request::RequestIdError),
    /// The key is invalid.
    #[error(transparent)]
    Key(#[from] KeyError),
    /// The value is invalid.
    #[error(transparent)]
    Value(#[from] value::ValueError),
    /// The node name is invalid.
    #[error(transparent)]
    Name(#[from] member::NodeNameError),
    /// The role, rule or identity is invalid.
    #[error(transparent)]
    Policy(#[from] PolicyError),
    /// A size limit is exceeded.
    #[error("{what} exceeds the limit for {limit}: {found}, but at most {max} are allowed")]
    TooLarge {
        /// What is too large.
        what: &'static str,
        /// Name of the limit.
        limit: &'static str,
        /// Actual size.
        found: usize,
        /// Maximum size.
        max: usize,
    },
    /// A field or a combination of fields is invalid.
    #[error("{0}")]
    Invalid(&'static str),
}

impl Command {
    /// Creates a command that is issued by the cluster itself.
    pub fn internal(author: impl Into<Arc<str>>, body: Body) -> Self {
        Self {
            request: None,
            author: author.into(),
            note: Arc::default(),
            guard: None,
            body,
        }
    }

    /// Decodes a `holdfast.log.v1.Command`. Values share the buffer only if they take up most of it, so that
    /// no value keeps alive more than twice its size.
    pub fn decode(bytes: Bytes) -> Result<Self, CommandError> {
        let whole = bytes.len();
        check_limit("the request", "request bytes", whole, limits::REQUEST_BYTES)?;
        let mut command = Self::try_from(log::v1::Command::decode(bytes)?)?;
        match &mut command.body {
            Body::Put(put) => put.put.unshare(whole),
            Body::Transact(transaction) => transaction.unshare(whole),
            _ => {}
        }
        Ok(command)
    }

    /// Encodes as `holdfast.log.v1.Command`.
    pub fn encode(&self) -> Bytes {
        log::v1::Command::from(self.clone()).encode_to_vec().into()
    }
}

impl Body {
    /// Whether the state, and not the size of the command, decides how many keys or versions it removes.
    pub fn may_remove_many(&self) -> bool {
        match self {
            Self::Delete(it) => it.delete.range.as_single().is_none(),
            Self::Transact(it) => it.deletes_a_range(),
            Self::Compact(_)
            | Self::SetRetention { .. }
            | Self::LeaseRevoke(_)
            | Self::LeaseExpire { .. } => true,
            _ => false,
        }
    }
}

impl Expected {
    /// Converts from the wire format, where 0 means absent.
    pub fn from_number(number: u64) -> Self {
        Revision::new(number).map_or(Self::Absent, Self::At)
    }

    /// Converts to the wire format.
    pub fn number(self) -> u64 {
        match self {
            Self::Absent => 0,
            Self::At(revision) => revision.get(),
        }
    }
}

impl CommandError {
    /// Converts to the reply for a command in the log that cannot be applied.
    pub fn to_refusal(&self) -> Refusal {
        match self {
            Self::TooLarge {
                limit, found, max, ..
            } => Refusal {
                found: *found as u64,
                expected: *max as u64,
                limit: (*limit).into(),
                ..Refusal::new(Reason::TooLarge, self.to_string())
            },
            Self::Key(key::KeyError::TooLong { bytes }) => Refusal {
                found: *bytes as u64,
                expected: limits::KEY_BYTES as u64,
                limit: "key bytes".into(),
                ..Refusal::new(Reason::TooLarge, self.to_string())
            },
            _ => Refusal::new(Reason::Invalid, self.to_string()),
        }
    }
}

/// Checks a size against its limit.
pub(crate) fn check_limit(
    what: &'static str,
    limit: &'static str,
    found: usize,
    max: usize,
) -> Result<(), CommandError> {
    if found > max {
        return Err(CommandError::TooLarge {
            what,
            limit,
            found,
            max,
        });
    }
    Ok(())
}

/// Parses a key. Copies it, because the message may share a larger buffer.
pub(crate) fn parse_key(bytes: &Bytes) -> Result<Key, KeyError> {
    Key::new(bytes)
}
