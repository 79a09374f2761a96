//! `Secrets.KnownTo`: whether an identity knows the present value of a secret.
//!
//! An identity knows the versions that it has revealed, and those that it has written. A copy that a node has made for it, as in a
//! rollback, has shown it nothing. It knows the present value if one of its versions has the same origin or the same plaintext.
//! Plaintexts are compared only for callers who may reveal them, since others could test guesses.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::Instant,
};

use holdfast_core::{State, ValueLocation, VersionId, VersionMeta};
use holdfast_kernel::{
    access::{Caller, Permit},
    api::{convert, history, range_write::as_secret},
    context::NodeContext,
    keyring::envelopes,
    status::invalid,
};
use holdfast_model::secret::{family, final_key};
use holdfast_proto::{
    Key, KeyRange, Revision, ValueKind, limits,
    v1::{self, Knowledge},
};
use holdfast_seal::SecretBytes;
use tonic::Status;

/// The revisions of one key that the audit log has for the identity.
#[derive(Default)]
struct Seen {
    revealed: BTreeSet<u64>,
    written: BTreeSet<u64>,
}

/// The answer to one request. Its methods may read the disk.
struct Inquiry<'a> {
    context: &'a NodeContext,
    state: &'a State,
    permit: Permit,
    identity: &'a str,
}

pub(super) async fn read(
    context: &Arc<NodeContext>,
    request: v1::KnownToRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::KnownToResponse, Status> {
    if request.keys.len() > limits::TRANSACTION_OPERATIONS {
        return Err(invalid("too many keys; use several requests"));
    }
    context.barrier(deadline).await?;
    let (context, caller) = (context.clone(), caller.clone());
    history::on_blocking_thread(move || {
        let state = context.replica.store().view();
        let inquiry = Inquiry {
            context: &context,
            state: &state,
            permit: caller.permit(&state),
            identity: &request.identity,
        };
        let mut families = by_family(request.seen)?;
        let mut knowledge = Vec::new();
        for key in request.keys {
            let key = convert::key(key)?;
            let seen = families.entry(family(&key)).or_default();
            // Its history names authors, also for plaintext and for the time before the audit log.
            seen.entry(key.clone()).or_default();
            knowledge.push(inquiry.about(&key, seen)?.into());
        }
        Ok(v1::KnownToResponse {
            header: context.header(state.revision()),
            knowledge,
        })
    })
    .await
}

fn by_family(all: Vec<v1::SeenVersions>) -> Result<BTreeMap<Vec<u8>, Family>, Status> {
    let mut families: BTreeMap<_, Family> = BTreeMap::new();
    for versions in all {
        let key = convert::key(versions.key)?;
        let seen = families
            .entry(family(&key))
            .or_default()
            .entry(key)
            .or_default();
        seen.revealed.extend(versions.revealed);
        seen.written.extend(versions.written);
    }
    Ok(families)
}

type Family = BTreeMap<Key, Seen>;

impl Inquiry<'_> {
    fn about(&self, key: &Key, family: &Family) -> Result<Knowledge, Status> {
        self.permit.list(&KeyRange::single(key))?;
        let current = self.state.get(key.as_bytes()).map(|entry| &entry.meta);
        let Some(current) = current.filter(|meta| meta.kind == Some(ValueKind::Sealed)) else {
            return Ok(Knowledge::None);
        };
        let present = VersionId {
            key: key.clone(),
            revision: current.revision,
        };
        let mut knowledge = Knowledge::None;
        for (other, seen) in family {
            for revision in self.known_revisions(other, seen) {
                let known = VersionId {
                    key: other.clone(),
                    revision,
                };
                knowledge = knowledge.max(self.compare(&present, &known)?);
                if knowledge == Knowledge::Certain {
                    return Ok(knowledge);
                }
            }
        }
        Ok(knowledge)
    }

    /// Newest first. Some may no longer be kept.
    fn known_revisions(&self, key: &Key, seen: &Seen) -> impl Iterator<Item = Revision> {
        let history = self.state.history(key.as_bytes());
        let is_own = |meta: &&VersionMeta| !meta.is_deletion() && *meta.author == *self.identity;
        let authored = history.iter().filter(is_own).map(|meta| meta.revision);
        let recorded = seen.written.iter().copied().filter_map(Revision::new);
        let is_original = |revision: &Revision| {
            let meta = self.state.secret_meta(key.as_bytes(), *revision);
            meta.origin.is_none()
        };
        let mut known = BTreeSet::from_iter(recorded.chain(authored).filter(is_original));
        known.extend(seen.revealed.iter().copied().filter_map(Revision::new));
        known.into_iter().rev()
    }

    fn compare(&self, present: &VersionId, known: &VersionId) -> Result<Knowledge, Status> {
        let origin = |id: &VersionId| {
            let meta = self.state.secret_meta(id.key.as_bytes(), id.revision);
            meta.origin.unwrap_or(id.revision)
        };
        let is_same_key = final_key(present.key.as_bytes()) == final_key(known.key.as_bytes());
        if is_same_key && origin(present) == origin(known) {
            return Ok(Knowledge::Certain);
        }
        if !self.is_readable(known) {
            // With its data key, a version loses its origin.
            let may_be_copy =
                is_same_key && (origin(present)..present.revision).contains(&known.revision);
            return Ok(if may_be_copy {
                Knowledge::Possible
            } else {
                Knowledge::None
            });
        }
        let may_reveal = |id: &VersionId| self.permit.reveal(id.key.as_bytes(), "").is_ok();
        if !may_reveal(present) || !may_reveal(known) {
            return Ok(Knowledge::NotCompared);
        }
        Ok(match (self.open(present)?, self.open(known)?) {
            // `echo` adds a newline, and it is still the same password.
            (Some(one), Some(other))
                if one.expose().trim_ascii_end() == other.expose().trim_ascii_end() =>
            {
                Knowledge::Certain
            }
            _ => Knowledge::None,
        })
    }

    /// Whether a version is kept, and was not destroyed.
    fn is_readable(&self, id: &VersionId) -> bool {
        match self.state.sealed_version(id.key.as_bytes(), id.revision) {
            Some(_) => self.state.wrap(id.key.as_bytes(), id.revision).is_some(),
            None => self.state.locate(id).is_some(),
        }
    }

    /// The value of a version, which may be from before its key became a secret.
    fn open(&self, id: &VersionId) -> Result<Option<SecretBytes>, Status> {
        let store = self.context.replica.store();
        if let Some(secret) = envelopes::open_stored(&self.context.keys, store, self.state, id)? {
            return Ok(Some(secret));
        }
        Ok(match self.state.locate(id) {
            Some(ValueLocation::Memory(entry)) => Some(as_secret(&entry.value)),
            Some(ValueLocation::Disk(id)) => Some(as_secret(&history::value(store, &id)?)),
            None => None,
        })
    }
}
