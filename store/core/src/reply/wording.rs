//! The texts of refusals as people read them, where those differ from the stored ones. They may change at any time.

use std::sync::Arc;

use holdfast_proto::limits;

use super::Cause;
use crate::access::short_name;

/// A better text than the stored one. It is neither stored nor compared, so a refusal from the disk has none.
#[derive(Clone, Debug, Default)]
pub(crate) struct Wording(pub(super) Option<Arc<str>>);

impl PartialEq for Wording {
    fn eq(&self, _: &Self) -> bool {
        true
    }
}

pub(super) fn of(cause: Cause<'_>) -> Wording {
    let text: &str = match cause {
        Cause::RoleBuiltIn(role) => {
            &format!("{role} is built in and cannot be changed; create another role")
        }
        Cause::RoleGranted(identity, role) => &format!(
            "{identity} has the role {role}; nothing was changed; first remove the grant with `kvctl grant remove \
             {short} {role}`",
            short = short_name(identity)
        ),
        Cause::GrantToRevoked(identity) => {
            &format!("{identity} was revoked permanently; nothing was granted; issue another name")
        }
        Cause::LastAdmin => {
            "no identity with a certificate could change roles and grants afterwards; nothing was changed; first \
             create another administrator (`kvctl identity issue NAME`, `kvctl grant add NAME admin`)"
        }
        Cause::TooManyRoles(count) => {
            &format!("the limit of {count} roles is reached; remove one first")
        }
        Cause::TooManyRolesOfIdentity(count) => {
            &format!("the limit of {count} roles of this identity is reached; remove one first")
        }
        Cause::TooManyGrants(count) => {
            &format!("the limit of {count} identities with roles is reached; remove one first")
        }
        Cause::TooManyIdentities(count) => {
            &format!("the limit of {count} identities is reached; remove one first")
        }
        Cause::TooManyUsableTokens(count) => {
            &format!("the limit of {count} usable tokens is reached; remove one first")
        }
        Cause::TooManyRivals(count) => &format!(
            "the limit of {count} others waiting for this name is reached; remove one first"
        ),
        Cause::TooManyWaitingMachines(count) => {
            &format!("the limit of {count} waiting machines is reached; remove one first")
        }
        Cause::IssueToRevoked(identity) => {
            &format!("{identity} was revoked permanently; issue another name")
        }
        Cause::IssueToLocal(identity) => &format!(
            "{identity} is reserved for calls from within a node; nothing was issued; choose another name"
        ),
        Cause::EnrolmentOfRevoked(identity) => {
            &format!("{identity} was revoked permanently; choose another name")
        }
        Cause::NoSignInToken => {
            "the token is not for sign-ins; ask an administrator for a new one (`kvctl identity token --sign-in`)"
        }
        Cause::SignInOfRevoked(identity) => {
            &format!("{identity} was revoked permanently; this account needs another name")
        }
        Cause::CaOutdated => {
            "this node has not installed the newest CA yet; nothing was changed; try again"
        }
        Cause::CaExists(generation) => {
            &format!("CA {generation} already exists; nothing was changed")
        }
        Cause::CaMissing(generation) => {
            &format!("there is no CA {generation} with that certificate; nothing was changed")
        }
        Cause::CaNotRequested(generation) => {
            &format!("CA {generation} was not requested; nothing was changed")
        }
        Cause::CaLacksMajority(have, all, new, old) => &format!(
            "{have} of {all} voters have installed CA {new}; CA {old} stays trusted until a majority has"
        ),
        Cause::CaRotating(author) => &format!(
            "the cluster CA is already being replaced; {author} started this with another key and must complete \
             it; nothing was changed"
        ),
        Cause::CaRotatingAfterRemoval(member, author) => &format!(
            "the cluster CA is already being replaced, because of member {member}; {author} started this with \
             another key and must complete it; nothing was changed"
        ),
        Cause::NoKeyringForSecrets => {
            "this cluster has no keyring yet and cannot store secrets; create recovery shares with `kvctl keyring \
             init-recovery`"
        }
        Cause::SharesUnverified => {
            "secrets are refused until the recovery shares are verified; verify them with `kvctl keyring verify-recovery`"
        }
        Cause::EpochOutOfOrder(epoch, newest) => &format!(
            "epoch {epoch} cannot follow epoch {newest}; nothing was changed; repeat the rotation"
        ),
        Cause::EpochForOtherRecovery => {
            "the epoch is not wrapped for the current recovery key; nothing was changed; try again"
        }
        Cause::EpochLacksPrevious => {
            "every epoch except the first must contain the previous key; nothing was changed"
        }
        Cause::TooManyEpochs(_) => &format!(
            "the keyring has reached its limit of {most} epochs; nothing was changed",
            most = limits::EPOCHS
        ),
        Cause::EpochForOtherMembers => {
            "the members have changed since the epoch was wrapped; nothing was changed; repeat it for the current \
             members"
        }
        Cause::WrapForOtherKey(member) => &format!(
            "member {member} holds no keys, or its node key has changed; nothing was changed"
        ),
        Cause::NoKeyringForEpoch => {
            "there is no keyring yet; create it with `kvctl keyring init-recovery`"
        }
        Cause::UnknownCommand => "this node does not support the command; update it",
        Cause::NoSecretAt(key, revision) => {
            &format!("{key} has no readable secret at revision {revision}; nothing was destroyed")
        }
        Cause::NoSecret(key) => &format!("{key} has no readable secret; nothing was destroyed"),
        Cause::RecoveryExists => {
            "a recovery key already exists; nothing was changed. To replace it and invalidate its shares, name \
             its set (see `kvctl keyring status`)"
        }
        Cause::RecoveryOfOtherSet => {
            "the named set is not that of the current recovery key; nothing was changed; see `kvctl keyring \
             status`"
        }
        Cause::SharesOfOtherRecovery => "these shares do not belong to the current recovery key",
        Cause::SealMissing(_) => "a sealed value requires a seal",
        Cause::LeaseTtl(ttl) => &format!(
            "the TTL of a lease must be {least} to {most} ms, not {ttl}",
            least = limits::LEASE_TTL_MS.start(),
            most = limits::LEASE_TTL_MS.end()
        ),
        Cause::LeaseExists(lease) => &format!("lease {lease} already exists; choose another id"),
        Cause::TooManyLeases(count, _) => {
            &format!("the limit of {count} leases is reached; revoke some")
        }
        Cause::LeaseMissing(lease) => {
            &format!("there is no lease {lease}: it expired or was revoked; grant a new one")
        }
        Cause::ExpiryOfOldTerm(term, current) => &format!(
            "the expiry was proposed in term {term}, but the current term is {current}; no lease expired"
        ),
        Cause::ClusterExists(name) => &format!(
            "this cluster is already initialized as {name:?}; start a new one in an empty folder"
        ),
        Cause::MemberNameTaken(member, name) => &format!(
            "member {member} already has the name {name}; choose another name, or remove that member first"
        ),
        Cause::TooManyMembers(count) => {
            &format!("the cluster has reached its limit of {count} members; remove one first")
        }
        Cause::WitnessChange(name) => {
            &format!("a role cannot change to or from witness; remove {name} and join it again")
        }
        Cause::OnlyWitnesses => "only witnesses would remain; add another node first",
        Cause::MemberMissing(member) => {
            &format!("there is no member {member}; see `kvctl member list`")
        }
        Cause::TokenTtl(_) => &format!(
            "a token must expire within the next {most} ms",
            most = limits::TOKEN_TTL_MS
        ),
        Cause::TokenExists => "this token already exists; create a new one",
        Cause::TooManyTokens(count) => &format!(
            "the limit of {count} unused tokens is reached; use one, or wait until one expires"
        ),
        Cause::TokenUnknown => {
            "the token is unknown, was used, or has expired; ask an operator for a new one"
        }
        Cause::TokenExpired => "the token has expired; ask an operator for a new one",
        Cause::TooManyRetentions(count) => &format!(
            "the limit of {count} prefixes with their own retention is reached; remove one first"
        ),
        Cause::ReadOfCompacted(oldest, _) => {
            &format!("that revision was compacted; the oldest readable revision is {oldest}")
        }
        Cause::ReadOfFuture(newest, _) => {
            &format!("that revision does not exist yet; the newest is {newest}")
        }
        Cause::TooManySessions(count, _) => &format!(
            "the limit of {count} writing clients is reached; use fewer, or wait until some are idle"
        ),
        Cause::RequestForgotten(sequence) => &format!(
            "the response to request {sequence} of this session is no longer stored, and the request is not \
             applied again; read the keys to check its outcome"
        ),
        Cause::StateFull(used, most) => &format!(
            "the store is full ({used} of {most} bytes are used); delete keys, or keep less history"
        ),
        Cause::ExpectedOfRange => {
            "an expected revision requires a single key; omit it to delete a range"
        }
        Cause::KeyAbsent(key, expected) => &format!(
            "{key} does not exist, but was expected at revision {expected}; nothing was written; read it again \
             before you retry"
        ),
        Cause::KeyExists(key, found) => &format!(
            "{key} exists already, at revision {found}; nothing was written; read it again before you retry"
        ),
        Cause::KeyChanged(key, found, expected) => &format!(
            "{key} is at revision {found}, not {expected}; nothing was written; read it again before you retry"
        ),
        Cause::PlainOverSecret(key) => &format!(
            "{key} is a secret, and a plain value would not be encrypted; nothing was written; put it as a \
             secret, or replace the secret explicitly"
        ),
        Cause::SecretKept(key) => &format!(
            "{key} is a secret, and its value cannot be kept for a new version; nothing was written; put the \
             secret again"
        ),
        Cause::ReplyTooLarge(_, most) => {
            &format!("the response would exceed {most} bytes; read fewer keys at once")
        }
        _ => return Wording(None),
    };
    Wording(Some(text.into()))
}
