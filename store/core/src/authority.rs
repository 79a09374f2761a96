//! Certificate authorities (CAs) of the cluster, and the rotation from one to the next: planned, or after a
//! removed member may have leaked the CA key.
//!
//! Only certificates are stored here. Keys are passed between voters directly and never enter the log.
//! A rotation has four steps. Each is a command, so that a new leader can continue the rotation:
//!
//! 1. *wanted*: an operator requested the rotation. From now on both CAs are trusted, unused join tokens are
//!    void, and the client key that the next CA may certify is fixed.
//! 2. *begun*: a voter created the next CA. It can be replaced until a member has adopted it, because its
//!    key may have been lost with the voter.
//! 3. *taken*, once per member: the member has a certificate of the next CA and, if it is a voter, the
//!    CA key.
//! 4. *retired*: the old CA is no longer trusted.
//!
//! Invariants:
//! 1. Generations have no gaps, and a rotation ends before the next one begins.
//! 2. A CA is retired only after a majority of the voters hold the key of the next one.
//! 3. A retired CA is never trusted again.
//! 4. Each removed member causes at most one rotation.

use std::sync::Arc;

use bytes::Bytes;
use holdfast_proto::{NodeId, Timestamp, log::v1 as wire};
use imbl::{OrdMap, OrdSet};

use crate::{
    State,
    hash::{RollingHash, RowBuffer, RowHash},
    member::Role,
    reply::{Cause, Refusal},
    token::Tokens,
    version,
};

/// A CA. The first one is stored only when its replacement is requested.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Authority {
    /// 1 for the CA that the cluster was created with.
    pub generation: u64,
    /// Its certificate (DER). Empty: requested but not created yet.
    pub certificate: Bytes,
    /// Why it was created. `None`: together with the cluster.
    pub cause: Option<RotationCause>,
    /// Members that have a certificate issued by it.
    pub taken: OrdSet<NodeId>,
    /// When it was retired.
    pub retired: Option<Timestamp>,
}

/// Why a CA rotation was requested, and by whom.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RotationCause {
    /// The removed member that may have leaked the old CA key. `None`: the rotation was planned.
    pub member: Option<NodeId>,
    /// The identity that requested the rotation.
    pub author: Arc<str>,
    /// SubjectPublicKeyInfo (DER) of that identity. The next CA certifies this client key although only the
    /// old CA vouches for it.
    pub public_key: Bytes,
    /// Cluster time of the request.
    pub at: Timestamp,
}

/// A request to rotate the CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorityWanted {
    /// The removed member. `None`: the rotation is planned, which requires [`COMMANDS_VERSION`](crate::COMMANDS_VERSION) 1.
    pub member: Option<NodeId>,
    /// Certificate (DER) of the CA to be replaced.
    pub replaces: Bytes,
    /// As in [`RotationCause::public_key`].
    pub public_key: Bytes,
}

/// The next CA, created by a voter.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorityBegin {
    /// Its generation.
    pub generation: u64,
    /// Its certificate, DER.
    pub certificate: Bytes,
    /// Certificate of an earlier CA of this generation whose key was lost. Empty: there is none.
    pub replaces: Bytes,
}

/// A member has adopted a CA.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AuthorityTaken {
    /// Generation of the CA.
    pub generation: u64,
    /// Certificate (DER) of the CA.
    pub certificate: Bytes,
    /// The member.
    pub member: NodeId,
}

#[derive(Clone, Default)]
pub(crate) struct Authorities {
    pub(crate) all: OrdMap<u64, Arc<Authority>>,
    hash: RollingHash,
}

impl State {
    /// Certificates and tokens from before this time are of a retired CA.
    pub fn retired_before(&self) -> Option<Timestamp> {
        let retired = self.authorities().rfind(|one| one.retired.is_some())?;
        let mut later = self.authorities();
        let next = later.find(|one| one.generation > retired.generation)?;
        Some(next.cause.as_ref()?.at)
    }

    /// All CAs by generation. Empty: the CA was never rotated.
    pub fn authorities(&self) -> impl DoubleEndedIterator<Item = &Arc<Authority>> {
        self.authorities.all.values()
    }

    /// The next CA during a rotation, while the previous one is still trusted.
    pub fn next_authority(&self) -> Option<&Arc<Authority>> {
        self.authorities.next()
    }

    /// The CA that was created because this member was removed.
    pub fn authority_after(&self, member: NodeId) -> Option<&Arc<Authority>> {
        let mut all = self.authorities.all.values();
        all.find(|one| {
            one.cause
                .as_ref()
                .is_some_and(|it| it.member == Some(member))
        })
    }

    pub(crate) fn want_authority(
        &mut self,
        wanted: AuthorityWanted,
        author: Arc<str>,
    ) -> Result<(), Refusal> {
        let known = match wanted.member {
            Some(member) => {
                let removed = self.member(member).is_some_and(|member| member.removed);
                if !removed {
                    return Err(Cause::MemberNotRemoved(member).into());
                }
                self.authority_after(member)
            }
            None => self.next_authority(),
        };
        if let Some(known) = known {
            return match &known.cause {
                Some(cause) if cause.public_key == wanted.public_key => Ok(()),
                _ if self.next_authority().is_none() => Ok(()),
                _ => Err(rotation_in_progress(known)),
            };
        }
        if let Some(next) = self.next_authority() {
            return Err(rotation_in_progress(next));
        }
        let newest = self.authorities.newest();
        if newest.is_some_and(|newest| newest.certificate != wanted.replaces) {
            return Err(Cause::CaOutdated.into());
        }
        let generation = newest.map_or(FIRST_GENERATION, |newest| newest.generation) + 1;
        if newest.is_none() {
            self.authorities.set(Authority {
                generation: FIRST_GENERATION,
                certificate: wanted.replaces,
                cause: None,
                taken: OrdSet::new(),
                retired: None,
            });
        }
        let at = self.clock.now;
        self.authorities.set(Authority {
            generation,
            certificate: Bytes::new(),
            cause: Some(RotationCause {
                member: wanted.member,
                author,
                public_key: wanted.public_key,
                at,
            }),
            taken: OrdSet::new(),
            retired: None,
        });
        // Tokens pin the old CA, so no node could join with them. Someone with its key may have created some.
        self.tokens = Tokens::default();
        if version::bars_secrets(self.version) {
            self.barred.await_digest();
        }
        Ok(())
    }

    pub(crate) fn begin_authority(&mut self, begin: AuthorityBegin) -> Result<(), Refusal> {
        let next = self.authorities.pending(begin.generation)?;
        if !next.taken.is_empty() || next.certificate != begin.replaces {
            return Err(Cause::CaExists(begin.generation).into());
        }
        self.authorities.set(Authority {
            certificate: begin.certificate,
            ..next
        });
        Ok(())
    }

    pub(crate) fn take_authority(&mut self, taken: &AuthorityTaken) -> Result<(), Refusal> {
        self.members.check_known(taken.member)?;
        let found = self.authorities.all.get(&taken.generation);
        let Some(found) = found.filter(|found| found.certificate == taken.certificate) else {
            return Err(Cause::CaMissing(taken.generation).into());
        };
        let mut found = Authority::clone(found);
        found.taken.insert(taken.member);
        self.authorities.set(found);
        Ok(())
    }

    pub(crate) fn retire_authority(&mut self, generation: u64) -> Result<(), Refusal> {
        let is_retired = |one: &Arc<Authority>| one.retired.is_some();
        if self
            .authorities
            .all
            .get(&generation)
            .is_some_and(is_retired)
        {
            return Ok(());
        }
        let next = self.authorities.pending(generation + 1)?;
        let votes = |member: &&Arc<crate::Member>| member.role == Role::Voter;
        let voters = || self.members.present().filter(votes);
        let (have, all) = (
            voters().filter(|one| next.taken.contains(&one.id)).count(),
            voters().count(),
        );
        if 2 * have <= all {
            return Err(Cause::CaLacksMajority(have, all, next.generation, generation).into());
        }
        if let Some(old) = self.authorities.all.get(&generation) {
            self.authorities.set(Authority {
                retired: Some(self.clock.now),
                ..Authority::clone(old)
            });
        }
        Ok(())
    }
}

impl Authorities {
    pub(crate) fn hash(&self) -> RollingHash {
        self.hash
    }

    /// The members that had the key of the next CA may be lost. If nobody adopts it again, it is replaced.
    pub(crate) fn forget_adoptions(&mut self) {
        if let Some(next) = self.next() {
            self.set(Authority {
                taken: OrdSet::new(),
                ..Authority::clone(next)
            });
        }
    }

    /// Moves requests and retirements from the future to this time.
    pub(crate) fn correct_time(&mut self, to: Timestamp) {
        for authority in self.all.clone().values() {
            let mut authority = Authority::clone(authority);
            authority.retired = authority.retired.map(|at| at.min(to));
            if let Some(cause) = &mut authority.cause {
                cause.at = cause.at.min(to);
            }
            self.set(authority);
        }
    }

    fn newest(&self) -> Option<&Arc<Authority>> {
        self.all.get_max().map(|(_, newest)| newest)
    }

    fn next(&self) -> Option<&Arc<Authority>> {
        let newest = self.newest()?;
        let before = self.all.get(&newest.generation.checked_sub(1)?)?;
        before.retired.is_none().then_some(newest)
    }

    /// The next CA, if it has this generation.
    fn pending(&self, generation: u64) -> Result<Authority, Refusal> {
        match self.next() {
            Some(next) if next.generation == generation => Ok(Authority::clone(next)),
            _ => Err(Cause::CaNotRequested(generation).into()),
        }
    }

    /// Adds or replaces a CA.
    pub(crate) fn set(&mut self, authority: Authority) {
        self.hash.add(row_hash(&authority));
        let before = self.all.insert(authority.generation, Arc::new(authority));
        if let Some(before) = before {
            self.hash.remove(row_hash(&before));
        }
    }
}

impl Authority {
    pub(crate) fn to_row(&self) -> wire::AuthorityRow {
        wire::AuthorityRow {
            generation: self.generation,
            certificate: self.certificate.clone(),
            cause: self.cause.as_ref().map(|cause| wire::AuthorityCause {
                member: cause.member.map_or(0, |member| member.0),
                author: cause.author.to_string(),
                public_key: cause.public_key.clone(),
                at_ms: cause.at.as_millis(),
            }),
            taken: self.taken.iter().map(|member| member.0).collect(),
            retired_at_ms: self.retired.map_or(0, Timestamp::as_millis),
        }
    }

    pub(crate) fn from_row(row: &wire::AuthorityRow) -> Self {
        Self {
            generation: row.generation,
            certificate: Bytes::copy_from_slice(&row.certificate),
            cause: row.cause.as_ref().map(|cause| RotationCause {
                member: (cause.member != 0).then_some(NodeId(cause.member)),
                author: cause.author.as_str().into(),
                public_key: Bytes::copy_from_slice(&cause.public_key),
                at: Timestamp::from_millis(cause.at_ms),
            }),
            taken: row.taken.iter().copied().map(NodeId).collect(),
            retired: (row.retired_at_ms != 0).then(|| Timestamp::from_millis(row.retired_at_ms)),
        }
    }
}

fn rotation_in_progress(next: &Authority) -> Refusal {
    let cause = next.cause.as_ref();
    let author = cause.map_or("nobody", |cause| &*cause.author);
    match cause.and_then(|cause| cause.member) {
        Some(member) => Cause::CaRotatingAfterRemoval(member, author).into(),
        None => Cause::CaRotating(author).into(),
    }
}

fn row_hash(authority: &Authority) -> RowHash {
    let row = RowBuffer::new(b'c')
        .number(authority.generation)
        .bytes(&authority.certificate)
        .number(authority.retired.map_or(0, Timestamp::as_millis));
    let row = match &authority.cause {
        None => row.number(0),
        Some(cause) => row
            .number(cause.member.map_or(0, |member| member.0))
            .bytes(cause.author.as_bytes())
            .bytes(&cause.public_key)
            .number(cause.at.as_millis()),
    };
    let taken = authority.taken.iter();
    taken.fold(row, |row, member| row.number(member.0)).finish()
}

const FIRST_GENERATION: u64 = 1;
