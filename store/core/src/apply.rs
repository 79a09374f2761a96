//! Applies one committed command to the state.
//!
//! Steps: advance cluster time; return the stored reply if the request is a duplicate; execute the command
//! or refuse it as a whole; store the reply with the request id; once a minute, clean up expired data.

use std::{collections::BTreeSet, sync::Arc};

use holdfast_proto::{Key, LeaseId, RequestId, Revision, Timestamp};

use crate::{
    State,
    access::Conditions,
    command::{Body, Command},
    commit::{Staged, Stamp, check_capacity, commit},
    entry::{RetiredValue, VersionId},
    guard::Spared,
    keyring,
    member::RemovalRecord,
    recent::Change,
    reply::{Cause, DeleteResult, Reason, Refusal, Reply, ReplyBody},
    retention,
    session::Verdict,
    token::Token,
    transaction, work,
};

/// Position of a command in the log, and the time of its proposal.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Context {
    /// Log index of the entry.
    pub index: u64,
    /// Term of the entry.
    pub term: u64,
    /// The leader's clock when it proposed the command.
    pub at: Timestamp,
}

/// The result of applying a command. The caller passes it on to the client, watches and the disk.
#[derive(Clone, Debug)]
pub struct Outcome {
    /// The reply for the client.
    pub reply: Reply,
    /// The change for watches, if the command created a revision.
    pub change: Option<Arc<Change>>,
    /// Values that left memory and must be written to the version history on disk.
    pub retired: Vec<RetiredValue>,
    /// Versions that the version history on disk may delete.
    pub pruned: Vec<VersionId>,
}

/// Side effects collected while a command is applied.
#[derive(Default)]
pub(crate) struct Effects {
    pub(crate) change: Option<Arc<Change>>,
    pub(crate) retired: Vec<RetiredValue>,
    pub(crate) pruned: Vec<VersionId>,
}

impl Effects {
    /// Drops values that one command both retired and pruned: they need not reach the disk.
    fn discard_transient(&mut self) {
        if self.retired.is_empty() {
            return;
        }
        let pruned: BTreeSet<&VersionId> = self.pruned.iter().collect();
        self.retired.retain(|retired| !pruned.contains(&retired.id));
    }
}

/// Applies one command. The same state, context and command produce the same result on every node.
pub fn apply(state: &mut State, context: Context, command: Command) -> Outcome {
    let mut effects = Effects::default();
    let last_cleanup = state.clock.now.as_millis() / CLEANUP_INTERVAL_MS;
    state.advance_time(context.at);
    let reply = apply_once(state, context, command, &mut effects);
    if state.clock.now.as_millis() / CLEANUP_INTERVAL_MS != last_cleanup {
        retention::sweep(state, &mut effects);
        effects.discard_transient();
        state.sessions.remove_idle(state.clock.steady_ms);
        state.tokens.remove_expired(state.clock.now);
        state.access.remove_old_tokens(state.settled_time());
        state.remove_old_reports();
    }
    Outcome {
        reply,
        change: effects.change,
        retired: effects.retired,
        pruned: effects.pruned,
    }
}

/// Interval of clean-ups, in ms of cluster time.
const CLEANUP_INTERVAL_MS: u64 = 60_000;

fn apply_once(
    state: &mut State,
    context: Context,
    command: Command,
    effects: &mut Effects,
) -> Reply {
    let request = command.request;
    if let Some(request) = &request {
        match state
            .sessions
            .check(request, state.clock.steady_ms, &state.limits)
        {
            Verdict::Fresh => {}
            Verdict::Repeat(reply) => return reply,
            Verdict::Refused(refusal) => return Reply::refused(state.revision, refusal),
        }
    }
    let body = perform(state, context, command, effects).unwrap_or_else(ReplyBody::Refused);
    let reply = Reply {
        revision: state.revision,
        body,
    };
    // The node seals or checks again and repeats the request with the same id, which must then be applied.
    let is_repeated =
        |refusal: &Refusal| matches!(refusal.reason, Reason::Reseal | Reason::Outdated);
    if let Some(request) = &request
        && !reply.refusal().is_some_and(is_repeated)
    {
        store_reply(state, request, &reply);
    }
    reply
}

fn store_reply(state: &mut State, request: &RequestId, reply: &Reply) {
    state
        .sessions
        .record(request, reply, state.clock.steady_ms, &state.limits);
}

fn perform(
    state: &mut State,
    context: Context,
    command: Command,
    effects: &mut Effects,
) -> Result<ReplyBody, Refusal> {
    let spared = match command.guard {
        Some(guard) => {
            guard.check(state)?;
            guard.into_spared()
        }
        None => Spared::default(),
    };
    work::check(state, &command.body, &spared)?;
    let (now, limits) = (state.clock.now, state.limits.at_version(state.version));
    let stamp = Stamp {
        revision: Revision::after(Revision::new(state.revision)),
        author: state.authors.intern(command.author),
        note: command.note,
        at: now,
    };
    match command.body {
        Body::Put(put) => {
            let (result, staged) = transaction::put(state, &stamp, put)?;
            check_capacity(state, &staged)?;
            commit(state, &stamp, staged, effects);
            Ok(ReplyBody::Put(result))
        }
        Body::Delete(delete) => {
            let (result, staged) = transaction::delete(state, &delete, &spared)?;
            commit(state, &stamp, staged, effects);
            Ok(ReplyBody::Delete(result))
        }
        Body::Transact(transaction) => {
            let (result, staged) = transaction::transact(state, &stamp, transaction, &spared)?;
            check_capacity(state, &staged)?;
            commit(state, &stamp, staged, effects);
            Ok(ReplyBody::Transact(result))
        }
        Body::Compact(revision) => {
            retention::compact(state, revision, effects)?;
            Ok(ReplyBody::Done)
        }
        Body::CompactForEtcd(revision) => {
            retention::check_compaction(state, state.compacted_for_etcd(), revision)?;
            state.etcd_compacted = revision;
            Ok(ReplyBody::Done)
        }
        Body::ClusterVersion { version, members } => {
            state.raise_version(version, &members)?;
            Ok(ReplyBody::Done)
        }
        Body::SetRetention { prefix, retention } => {
            state.policies.set(prefix, retention)?;
            Ok(ReplyBody::Done)
        }
        Body::ForgetPlain(keys) => {
            for key in &keys {
                retention::forget_plain(state, key, effects);
            }
            Ok(ReplyBody::Done)
        }
        Body::LeaseGrant { lease, ttl_ms } => {
            state.leases.grant(lease, ttl_ms, now, &state.limits)?;
            Ok(ReplyBody::LeaseGranted { lease, ttl_ms })
        }
        Body::LeaseRevoke(lease) => {
            state.leases.check(lease)?;
            Ok(end_leases(state, &stamp, &[lease], effects))
        }
        Body::LeaseExpire { term, leases } => {
            if term != context.term {
                return Err(Cause::ExpiryOfOldTerm(term, context.term).into());
            }
            let leases = state.leases.expired(&leases);
            Ok(end_leases(state, &stamp, &leases, effects))
        }
        Body::TokenCreate {
            digest,
            role,
            expires,
            name,
        } => {
            state.tokens.create(
                digest,
                Token {
                    role,
                    expires,
                    name,
                },
                now,
            )?;
            Ok(ReplyBody::Done)
        }
        Body::MemberAdmit {
            token,
            name,
            address,
            public_key,
        } => {
            let role = state.tokens.check(token, &name, now)?;
            state.members.check_capacity(&name)?;
            state.tokens.remove(token);
            let id = state.members.admit(name, address, public_key, role, now);
            Ok(ReplyBody::Admitted { id, role })
        }
        Body::MemberUpdate { id, address, role } => {
            state.members.update(id, address, role)?;
            if role.is_some_and(|role| !role.holds_keys()) {
                state.keyring.remove_member(id);
            }
            Ok(ReplyBody::Done)
        }
        Body::MemberRemove { id, last_heard } => {
            let removal = RemovalRecord {
                at: now,
                revision: state.revision,
                last_heard,
            };
            state.members.remove(id, removal)?;
            state.keyring.remove_member(id);
            Ok(ReplyBody::Done)
        }
        Body::AuthorityWanted(wanted) => {
            state.want_authority(wanted, stamp.author)?;
            Ok(ReplyBody::Done)
        }
        Body::AuthorityBegin(begin) => {
            state.begin_authority(begin)?;
            Ok(ReplyBody::Done)
        }
        Body::AuthorityTaken(taken) => {
            state.take_authority(&taken)?;
            Ok(ReplyBody::Done)
        }
        Body::AuthorityRetire(generation) => {
            state.retire_authority(generation)?;
            if let Some(before) = state.retired_before() {
                let has_leaked = (state.authorities().filter_map(|one| one.cause.as_ref()))
                    .any(|cause| cause.at >= before && cause.member.is_some());
                if has_leaked {
                    state.access.revoke_tokens(before, now)
                } else {
                    state.access.revoke_machine_tokens(before, now)
                }
            }
            Ok(ReplyBody::Done)
        }
        Body::SecretBar(digest) => {
            state.barred.insert(digest);
            Ok(ReplyBody::Done)
        }
        Body::ClusterInit(init) => {
            state.members.init(*init, now)?;
            Ok(ReplyBody::Done)
        }
        Body::RoleSet(role) => {
            state.access.set_role(role, now)?;
            Ok(ReplyBody::Done)
        }
        Body::RoleCreate(role) => {
            state.access.create_role(role, now)?;
            Ok(ReplyBody::Done)
        }
        Body::RoleChange(change) => {
            state.access.change_role(change, now)?;
            Ok(ReplyBody::Done)
        }
        Body::RoleRemove(name) => {
            state.access.remove_role(&name, now)?;
            Ok(ReplyBody::Done)
        }
        Body::GrantChange(grant) => {
            state.access.change_grant(grant, now, &limits)?;
            Ok(ReplyBody::Done)
        }
        Body::IdentityIssued { identity, expires } => {
            state.access.issue(&identity, expires, now, &limits)?;
            Ok(ReplyBody::Done)
        }
        Body::IdentityRevoke(identity) => {
            state.access.revoke(&identity, now, &limits)?;
            Ok(ReplyBody::Done)
        }
        Body::IdentityChange(change) => {
            let conditions = Conditions {
                now,
                settled: state.settled_time(),
                version: state.version,
                limits,
            };
            state.access.perform(*change, &conditions)?;
            Ok(ReplyBody::Done)
        }
        Body::AuditAnchor {
            member,
            sequence,
            hash,
        } => {
            state.members.check_known(member)?;
            state.anchors.add(member, sequence, hash, now)?;
            Ok(ReplyBody::Done)
        }
        Body::FleetReports(reports) => {
            let version = state.cluster_version();
            let refused = state.fleet.store(reports, now, &limits, version);
            Ok(ReplyBody::FleetTaken { refused })
        }
        Body::FleetForget(keys) => Ok(ReplyBody::Delete(DeleteResult {
            deleted: state.fleet.forget(&keys),
            previous: Vec::new(),
        })),
        Body::Tick => Ok(ReplyBody::Done),
        Body::TimeCorrect(to) => {
            state.correct_time(to)?;
            Ok(ReplyBody::Done)
        }
        body => keyring::perform(state, &stamp, body, effects),
    }
}

/// Ends leases and deletes their keys in one revision. Missing leases are ignored.
fn end_leases(
    state: &mut State,
    stamp: &Stamp,
    ids: &[LeaseId],
    effects: &mut Effects,
) -> ReplyBody {
    let mut keys: Vec<Key> = Vec::new();
    for &id in ids {
        if let Some(lease) = state.leases.end(id) {
            keys.extend(lease.keys);
        }
    }
    keys.sort_unstable();
    let deleted = keys.len() as u64;
    commit(
        state,
        stamp,
        Staged {
            writes: keys.into_iter().map(|key| (key, None)).collect(),
            ..Staged::default()
        },
        effects,
    );
    ReplyBody::Delete(DeleteResult {
        deleted,
        previous: Vec::new(),
    })
}
