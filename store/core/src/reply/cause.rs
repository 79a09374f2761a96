//! Every cause for which a command is refused, with its stored text.
//!
//! Invariant: a refusal is stored with its request and is part of the state hash, so every release must produce the same
//! bytes. **No text or number in this file may change**, not even a typo. To improve a text, add it to `wording`.

use holdfast_proto::{Key, LeaseId, NodeId, NodeName, Revision, access::Rule, limits};

use super::{Reason, Refusal, wording};
use crate::access::short_name;

/// Why a command is refused. `Display` gives the stored text.
#[derive(Clone, Copy, Debug, thiserror::Error)]
pub(crate) enum Cause<'a> {
    // Roles and grants
    #[error("the role {0} exists; nothing was changed, use `kvctl role change`")]
    RoleExists(&'a str),
    #[error("there is no role {0}; nothing was changed; see `kvctl role list`")]
    RoleMissing(&'a str),
    #[error("{0} is built in and cannot be changed; make a role of your own")]
    RoleBuiltIn(&'a str),
    #[error("{0} is granted {1}; nothing was changed; take it away first with `kvctl grant remove {short} {1}`", short = short_name(.0))]
    RoleGranted(&'a str, &'a str),
    #[error(
        "a token grants {0}; nothing was changed; revoke it first with `kvctl identity token revoke {1:016x}`"
    )]
    RoleInToken(&'a str, u64),
    #[error("nothing was changed: the role has no rule `{0}`; `kvctl role list` shows its rules")]
    RuleMissing(&'a Rule),
    #[error(
        "nothing was changed: a role needs at least one rule; `kvctl role remove` deletes the whole role"
    )]
    LastRule,
    #[error("nothing was changed: a role has at most {most} rules; split it into two roles", most = limits::ROLE_RULES)]
    TooManyRules,
    #[error("{0} was revoked, and stays so; nothing was granted; issue another name")]
    GrantToRevoked(&'a str),
    #[error(
        "after this nobody who holds a certificate could change roles and grants any more; nothing was changed; \
         give somebody else a certificate and the role admin first: `kvctl identity issue NAME`, `kvctl grant add \
         NAME admin`"
    )]
    LastAdmin,
    #[error("there are {0} roles already, which is the most there can be")]
    TooManyRoles(usize),
    #[error("there are {0} roles of this identity already, which is the most there can be")]
    TooManyRolesOfIdentity(usize),
    #[error("there are {0} identities with roles already, which is the most there can be")]
    TooManyGrants(usize),
    #[error("there are {0} identities already, which is the most there can be")]
    TooManyIdentities(usize),
    #[error("there are {0} usable tokens already, which is the most there can be")]
    TooManyUsableTokens(usize),
    #[error("there are {0} others waiting for this name already, which is the most there can be")]
    TooManyRivals(usize),
    #[error("there are {0} waiting machines already, which is the most there can be")]
    TooManyWaitingMachines(usize),

    // Identities
    #[error("this identity has {most} revoked certificates, which is the most; make room with `kvctl identity revoke \
         NAME --certificate all`", most = limits::IDENTITY_CERTIFICATES)]
    TooManyRevoked,
    #[error("{0} has no such certificate; nothing was changed; see `kvctl identity certificates {short}`", short = short_name(.0))]
    CertificateMissing(&'a str),
    #[error("{0} was revoked, and stays so; issue another name")]
    IssueToRevoked(&'a str),
    #[error(
        "{0} is who calls from within a node, and has no certificate; nothing was issued; choose another name"
    )]
    IssueToLocal(&'a str),
    #[error("a certificate with this key was revoked; nothing was issued, use a new key")]
    KeyRevoked,

    // Enrolment
    #[error(
        "this cluster does not know the token, or it ended long ago; ask an administrator for a new one"
    )]
    EnrolmentUnknown,
    #[error("the token was revoked; ask an administrator for a new one")]
    EnrolmentRevoked,
    #[error("the token has expired; ask an administrator for a new one")]
    EnrolmentExpired,
    #[error("the token is for a console, not for machines; ask an administrator for a new one")]
    EnrolmentForConsole,
    #[error("the token is used up; ask an administrator for a new one")]
    EnrolmentUsedUp,
    #[error("the token is for {0}, not for {1}; ask an administrator for a new one")]
    EnrolmentForOther(&'a str, &'a str),
    #[error("{0} was revoked, and stays so; choose another name")]
    EnrolmentOfRevoked(&'a str),
    #[error("there is no token with this id; see `kvctl identity token list`")]
    EnrolmentIdMissing,
    #[error("{0} exists already; choose another name, or ask an administrator for a token for this one (`kvctl \
         identity token --name {short}`)", short = short_name(.0))]
    IdentityExists(&'a str),
    #[error(
        "the token that it has shown was revoked; nothing was changed; let it try again with a new token, or \
         reject it"
    )]
    WaitingTokenRevoked,
    #[error(
        "no machine with this key waits for {0}; nothing was changed; see `kvctl identity waiting`"
    )]
    NotWaiting(&'a str),

    // Sign-ins
    #[error(
        "the token was not created with `kvctl identity token --sign-in`; ask an administrator for a new one"
    )]
    NoSignInToken,
    #[error("a sign-in needs a name in lower case that begins with sso., and a subject of 1 to {most} bytes", most = limits::SUBJECT_BYTES)]
    SignInMalformed,
    #[error(
        "the console's token cannot grant the role {0}; create one that can with `kvctl identity token --sign-in`"
    )]
    SignInRoleDenied(&'a str),
    #[error("{0} was revoked, and stays so; this account needs another name")]
    SignInOfRevoked(&'a str),
    #[error("{0} exists, and was not created by a sign-in; this account needs another name")]
    SignInOfOther(&'a str),
    #[error("{0} has roles that no sign-in gave it; an administrator takes them away with `kvctl grant remove {short} \
         ROLE`", short = short_name(.0))]
    SignInHasRoles(&'a str),
    #[error("{0} has just been taken by another account; sign in again")]
    SignInOvertaken(&'a str),
    #[error(
        "the role {0} allows admin:policy, with which a console could grant itself everything; use other roles \
         for sign-ins"
    )]
    SignInWithPolicy(&'a str),
    #[error(
        "the sign-in token {0:016x} grants {1}, so this role cannot allow admin:policy; nothing was changed; use \
         another role"
    )]
    PolicyForSignIn(u64, &'a str),
    #[error("{0} is reserved for a person who signs in at a console; choose another name")]
    ReservedForSignIn(&'a str),

    // The cluster CA
    #[error("member {0} was not removed; remove it first")]
    MemberNotRemoved(NodeId),
    #[error(
        "the node that was asked has not taken the newest authority yet; nothing was changed: ask again in a \
         moment"
    )]
    CaOutdated,
    #[error("authority {0} was made already; nothing was changed")]
    CaExists(u64),
    #[error("there is no authority {0} with that certificate; nothing was changed")]
    CaMissing(u64),
    #[error("authority {0} is not wanted; nothing was changed")]
    CaNotRequested(u64),
    #[error(
        "{0} of {1} voters have taken authority {2}; authority {3} is trusted until most of them have"
    )]
    CaLacksMajority(usize, usize, u64, u64),
    #[error(
        "the authority is being replaced already, as {0} asked with another key; whoever began it has to end it; \
         nothing was changed"
    )]
    CaRotating(&'a str),
    #[error(
        "the authority is being replaced already, because of member {0}, as {1} asked with another key; whoever \
         began it has to end it; nothing was changed"
    )]
    CaRotatingAfterRemoval(NodeId, &'a str),

    // The keyring
    #[error(
        "this cluster has no keyring yet, so it takes no secrets; make its recovery shares with `kvctl keyring \
         init-recovery`"
    )]
    NoKeyringForSecrets,
    #[error(
        "no secret is taken until the recovery shares were shown to work; do that with `kvctl keyring \
         verify-recovery`"
    )]
    SharesUnverified,
    #[error("epoch {0} cannot follow epoch {1}; nothing was changed: make one that does")]
    EpochOutOfOrder(u64, u64),
    #[error(
        "the epoch is wrapped for another recovery key than the cluster's; nothing was changed: make it anew"
    )]
    EpochForOtherRecovery,
    #[error("each epoch but the first brings the key of the one before; nothing was changed")]
    EpochLacksPrevious,
    /// With the newest epoch.
    #[error("the keyring has {most} epochs, the most there can be; nothing was changed", most = limits::EPOCHS)]
    TooManyEpochs(u64),
    #[error(
        "the members that hold keys are others than those that the epoch is wrapped for; nothing was changed: \
         make it anew for those that are there now"
    )]
    EpochForOtherMembers,
    #[error("epoch {0} is not the newest, {1}; nothing was changed")]
    WrapOfOldEpoch(u64, u64),
    #[error("member {0} holds no keys, or has another node key by now; nothing was changed")]
    WrapForOtherKey(NodeId),
    #[error(
        "there is no keyring yet; it begins with its recovery shares: `kvctl keyring init-recovery`"
    )]
    NoKeyringForEpoch,
    #[error("this command is not known here; update this node")]
    UnknownCommand,
    #[error("member {0} is a witness, which never holds a key")]
    KeyForWitness(NodeId),
    #[error("{0} has no secret of revision {1} that could be opened; nothing was destroyed")]
    NoSecretAt(&'a Key, Revision),
    #[error("{0} has no secret that could be opened; nothing was destroyed")]
    NoSecret(&'a Key),
    #[error(
        "there is a recovery key already; nothing was changed. To replace it, and make its shares worthless, name \
         its set (see `kvctl keyring status`)"
    )]
    RecoveryExists,
    #[error(
        "the recovery key is of another set than the one to be replaced; nothing was changed: look at `kvctl \
         keyring status`"
    )]
    RecoveryOfOtherSet,
    #[error("there is no recovery key to replace; nothing was changed")]
    NoRecoveryToReplace,
    #[error("there is no recovery key yet; make one with `kvctl keyring init-recovery`")]
    NoRecoveryToVerify,
    #[error("these shares are not of the recovery key that the cluster has now")]
    SharesOfOtherRecovery,
    #[error("a sealed value comes with its seal")]
    SealMissing(&'a Key),
    #[error("only a sealed value has a seal")]
    SealOfPlainValue(&'a Key),
    #[error(
        "{0} was sealed as version {1} under epoch {2}, but becomes version {3} under epoch {4}; nothing was \
         written: seal it again"
    )]
    SealOutdated(&'a Key, u64, u64, u64, u64),
    #[error("epoch {0} is not the newest, {1}; nothing was rewrapped")]
    RewrapForOldEpoch(u64, u64),

    // Leases
    #[error("a lease lives {least} to {most} ms, not {0}", least = limits::LEASE_TTL_MS.start(), most = limits::LEASE_TTL_MS.end())]
    LeaseTtl(u64),
    #[error("lease {0} exists already; take another id")]
    LeaseExists(LeaseId),
    /// Then the limit.
    #[error("there are {0} leases, the most there can be; revoke some")]
    TooManyLeases(usize, usize),
    #[error("there is no lease {0}: it ran out or was revoked; grant a new one")]
    LeaseMissing(LeaseId),
    #[error("lease {0} has {1} keys, and the limit is {2}; use another lease")]
    LeaseFull(LeaseId, usize, usize),
    #[error("leases were to end in term {0}, but the log is at term {1}; nothing ended")]
    ExpiryOfOldTerm(u64, u64),

    // Members and their tokens
    #[error("this cluster was founded as {0:?} already; start a new one in an empty folder")]
    ClusterExists(&'a str),
    #[error("member {0} is called {1} already; take another name, or remove that member first")]
    MemberNameTaken(NodeId, &'a NodeName),
    #[error("the cluster has {0} members, the most there can be; remove one first")]
    TooManyMembers(usize),
    #[error(
        "a member cannot become a witness, nor a witness anything else; remove {0} and join it anew"
    )]
    WitnessChange(&'a NodeName),
    #[error("the last member cannot be removed; stop the node instead")]
    LastMember,
    #[error("witnesses alone would be left; let another node in first")]
    OnlyWitnesses,
    #[error("member {0} was removed; its id is never used again")]
    MemberRemoved(NodeId),
    #[error("there is no member {0}; list the members to see who there is")]
    MemberMissing(NodeId),
    #[error("{0} has just joined, and its version is unknown; repeat the request")]
    VersionUnknown(&'a NodeName),
    #[error("a correction of the time needs cluster version 3; update every node first")]
    TimeNeedsVersion,
    #[error(
        "the audit log of member {0} is anchored up to record {1} already, and {2} is not after it; if that node \
         lost records, see `kvctl audit verify`"
    )]
    AnchorOutOfOrder(NodeId, u64, u64),
    /// With its time to live.
    #[error("a token must run out within {most} ms from now, and not before now", most = limits::TOKEN_TTL_MS)]
    TokenTtl(u64),
    #[error("there is such a token already; make a new one")]
    TokenExists,
    #[error("{0} tokens are unused; use one, or wait until one runs out")]
    TooManyTokens(usize),
    #[error("the token is unknown, was used, or ran out; ask an operator for a new one")]
    TokenUnknown,
    #[error("the token ran out; ask an operator for a new one")]
    TokenExpired,
    #[error("the token is for a node called {0}, not {1}")]
    TokenForOther(&'a NodeName, &'a NodeName),

    // History
    #[error("{0} prefixes have a retention of their own; take one away first")]
    TooManyRetentions(u64),
    /// Then the requested revision.
    #[error("revision {0} is compacted already")]
    CompactedAlready(u64, u64),
    /// Then the requested revision.
    #[error("the newest revision is {0}; compact up to that")]
    CompactionOfFuture(u64, u64),
    /// Then the requested revision.
    #[error("that revision is no longer known in whole; the oldest readable here is {0}")]
    ReadOfCompacted(u64, u64),
    /// Then the requested revision.
    #[error("that revision is not there yet; the newest is {0}")]
    ReadOfFuture(u64, u64),

    // Sessions
    /// Then the limit.
    #[error(
        "{0} clients are writing, the most there can be; use fewer, or wait until some are idle"
    )]
    TooManySessions(usize, usize),
    /// Then the limit.
    #[error("the session has {0} requests without an answer; wait for some of them")]
    TooManyRequests(u64, u64),
    #[error(
        "request {0} of this session is not applied again, and its answer is no longer kept; read the keys to see \
         what it did"
    )]
    RequestForgotten(u64),

    // Keys
    #[error(
        "the store holds {0} of {1} bytes and has no room for this; delete keys, or keep less history"
    )]
    StateFull(u64, u64),
    #[error("keys have changed since the request was checked; repeat it")]
    GuardOutdated,
    #[error("an expected revision goes with one key; delete a range without it")]
    ExpectedOfRange,
    #[error(
        "{0} does not exist, but was expected at revision {1}; nothing was written: read it again, then decide"
    )]
    KeyAbsent(&'a Key, u64),
    #[error("{0} exists already, at revision {1}; nothing was written: read it again, then decide")]
    KeyExists(&'a Key, u64),
    #[error("{0} is at revision {1}, not {2}; nothing was written: read it again, then decide")]
    KeyChanged(&'a Key, u64, u64),
    #[error("{0} does not exist, so there is nothing to keep; put a value")]
    NothingToKeep(&'a Key),
    #[error(
        "{0} is a secret, and a plain value in its place is there for all to read; nothing was written: put it as \
         a secret, or say that the secret is to be replaced"
    )]
    PlainOverSecret(&'a Key),
    #[error(
        "{0} is a secret, sealed for the version that it is; nothing was written: put the secret again"
    )]
    SecretKept(&'a Key),
    #[error("the transaction writes {0} more than once; write it once")]
    DuplicateKey(&'a Key),
    /// With its size first.
    #[error("the answer would have more than {1} bytes; read less at once")]
    ReplyTooLarge(u64, u64),
    #[error(
        "one request may delete {0} keys, or read and compare {1}; nothing was changed: split it into smaller \
         ranges"
    )]
    TooMuchWork(usize, usize),
}

impl Cause<'_> {
    fn reason(self) -> Reason {
        match self {
            Self::LastAdmin => Reason::LastAdmin,
            Self::TooManyRoles(..)
            | Self::TooManyRolesOfIdentity(..)
            | Self::TooManyGrants(..)
            | Self::TooManyIdentities(..)
            | Self::TooManyUsableTokens(..)
            | Self::TooManyRivals(..)
            | Self::TooManyWaitingMachines(..)
            | Self::TooManyRevoked
            | Self::TooManyEpochs(..)
            | Self::TooManyLeases(..)
            | Self::TooManyMembers(..)
            | Self::TooManyTokens(..)
            | Self::TooManyRetentions(..)
            | Self::TooManyRequests(..) => Reason::TooMany,
            Self::KeyRevoked
            | Self::SignInRoleDenied(..)
            | Self::SignInWithPolicy(..)
            | Self::KeyForWitness(..)
            | Self::WitnessChange(..) => Reason::NotAllowed,
            Self::EnrolmentUnknown
            | Self::EnrolmentRevoked
            | Self::EnrolmentExpired
            | Self::EnrolmentForConsole
            | Self::EnrolmentUsedUp
            | Self::EnrolmentForOther(..)
            | Self::WaitingTokenRevoked
            | Self::NoSignInToken
            | Self::TokenExists
            | Self::TokenUnknown
            | Self::TokenExpired
            | Self::TokenForOther(..) => Reason::TokenInvalid,
            Self::EnrolmentOfRevoked(..)
            | Self::IdentityExists(..)
            | Self::SignInOfRevoked(..)
            | Self::SignInOfOther(..)
            | Self::SignInHasRoles(..)
            | Self::SignInOvertaken(..)
            | Self::ReservedForSignIn(..)
            | Self::ClusterExists(..)
            | Self::MemberNameTaken(..) => Reason::NameTaken,
            Self::MemberNotRemoved(..) | Self::MemberRemoved(..) | Self::MemberMissing(..) => {
                Reason::MemberMissing
            }
            Self::CaOutdated
            | Self::CaExists(..)
            | Self::CaMissing(..)
            | Self::CaNotRequested(..)
            | Self::CaLacksMajority(..)
            | Self::CaRotating(..)
            | Self::CaRotatingAfterRemoval(..)
            | Self::RecoveryExists
            | Self::RecoveryOfOtherSet
            | Self::NoRecoveryToReplace
            | Self::SharesOfOtherRecovery
            | Self::KeyAbsent(..)
            | Self::KeyExists(..)
            | Self::KeyChanged(..) => Reason::Conflict,
            Self::NoKeyringForSecrets
            | Self::SharesUnverified
            | Self::NoKeyringForEpoch
            | Self::NoRecoveryToVerify => Reason::NoKeyring,
            Self::EpochOutOfOrder(..)
            | Self::EpochForOtherRecovery
            | Self::EpochForOtherMembers
            | Self::WrapOfOldEpoch(..)
            | Self::WrapForOtherKey(..)
            | Self::SealOutdated(..)
            | Self::RewrapForOldEpoch(..) => Reason::Reseal,
            Self::NoSecretAt(..) | Self::NoSecret(..) | Self::NothingToKeep(..) => {
                Reason::KeyMissing
            }
            Self::LeaseExists(..) => Reason::LeaseExists,
            Self::LeaseMissing(..) => Reason::LeaseMissing,
            Self::LeaseFull(..) | Self::ReplyTooLarge(..) | Self::TooMuchWork(..) => {
                Reason::TooLarge
            }
            Self::ExpiryOfOldTerm(..) => Reason::StaleTerm,
            Self::CompactedAlready(..) | Self::ReadOfCompacted(..) => Reason::Compacted,
            Self::CompactionOfFuture(..) | Self::ReadOfFuture(..) => Reason::FutureRevision,
            Self::TooManySessions(..) => Reason::TooManySessions,
            Self::RequestForgotten(..) => Reason::RequestForgotten,
            Self::StateFull(..) => Reason::StateFull,
            Self::GuardOutdated => Reason::Outdated,
            Self::PlainOverSecret(..) => Reason::IsSecret,
            Self::DuplicateKey(..) => Reason::DuplicateKey,
            _ => Reason::Invalid,
        }
    }

    fn key(self) -> Option<Key> {
        match self {
            Self::NoSecretAt(key, ..)
            | Self::NoSecret(key)
            | Self::SealMissing(key)
            | Self::SealOfPlainValue(key)
            | Self::SealOutdated(key, ..)
            | Self::KeyAbsent(key, ..)
            | Self::KeyExists(key, ..)
            | Self::KeyChanged(key, ..)
            | Self::NothingToKeep(key)
            | Self::PlainOverSecret(key)
            | Self::SecretKept(key)
            | Self::DuplicateKey(key) => Some(key.clone()),
            _ => None,
        }
    }

    /// The actual and the expected number.
    fn numbers(self) -> (u64, u64) {
        match self {
            Self::CaLacksMajority(found, expected, _, _)
            | Self::TooManyLeases(found, expected)
            | Self::LeaseFull(_, found, expected)
            | Self::TooManySessions(found, expected) => (found as u64, expected as u64),
            Self::EpochOutOfOrder(expected, found)
            | Self::WrapOfOldEpoch(expected, found)
            | Self::SealOutdated(_, expected, _, found, _)
            | Self::RewrapForOldEpoch(expected, found)
            | Self::ExpiryOfOldTerm(expected, found)
            | Self::AnchorOutOfOrder(_, found, expected)
            | Self::CompactedAlready(found, expected)
            | Self::CompactionOfFuture(found, expected)
            | Self::ReadOfCompacted(found, expected)
            | Self::ReadOfFuture(found, expected)
            | Self::TooManyRequests(found, expected)
            | Self::StateFull(found, expected)
            | Self::KeyChanged(_, found, expected)
            | Self::ReplyTooLarge(found, expected) => (found, expected),
            Self::TooManyEpochs(found) => (found, limits::EPOCHS as u64),
            Self::LeaseTtl(found) => (found, *limits::LEASE_TTL_MS.end()),
            Self::TooManyMembers(found) => (found as u64, limits::MEMBERS as u64),
            Self::TokenTtl(found) => (found, limits::TOKEN_TTL_MS),
            Self::TooManyTokens(found) => (found as u64, limits::TOKENS as u64),
            Self::TooManyRetentions(found) => (found, limits::RETENTION_PREFIXES as u64),
            Self::KeyAbsent(_, expected) => (0, expected),
            Self::KeyExists(_, found) => (found, 0),
            _ => (0, 0),
        }
    }

    fn limit(self) -> &'static str {
        match self {
            Self::TooManyEpochs(..) => "epochs",
            Self::TooManyLeases(..) => "leases",
            Self::LeaseFull(..) => "keys of a lease",
            Self::TooManyMembers(..) => "members",
            Self::TooManyTokens(..) => "unused tokens",
            Self::TooManyRetentions(..) => "retention prefixes",
            Self::TooManySessions(..) => "sessions",
            Self::TooManyRequests(..) => "requests a session",
            Self::StateFull(..) => "state bytes",
            Self::ReplyTooLarge(..) => REPLY_BYTES,
            Self::TooMuchWork(..) => KEYS_OF_A_REQUEST,
            _ => "",
        }
    }
}

impl From<Cause<'_>> for Refusal {
    fn from(cause: Cause<'_>) -> Self {
        let (found, expected) = cause.numbers();
        Self {
            reason: cause.reason(),
            message: cause.to_string().into(),
            key: cause.key(),
            found,
            expected,
            limit: cause.limit().into(),
            wording: wording::of(cause),
        }
    }
}

pub(super) const REPLY_BYTES: &str = "answer bytes";
pub(super) const KEYS_OF_A_REQUEST: &str = "keys of a request";

#[cfg(test)]
mod tests;
