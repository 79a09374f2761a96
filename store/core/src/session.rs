//! Duplicate detection: each request is applied at most once.
//!
//! The reply to each request is stored in the client's session until the client confirms that it received the
//! reply. A session's *floor* is the sequence below which replies are no longer stored; requests below it are
//! refused. Idle sessions expire by steady time, which ignores clock jumps.

use std::{collections::VecDeque, sync::Arc};

use holdfast_proto::{RequestId, SessionId, limits};
use imbl::{OrdMap, OrdSet};

use crate::{
    hash::{RollingHash, RowBuffer, RowHash},
    limits::Limits,
    reply::{Cause, Refusal, Reply},
};

/// Memory used per reply in addition to its content, in bytes.
const REPLY_OVERHEAD: u64 = 192;
/// Resolution of a session's last use, in ms, so that not every request updates it.
const SEEN_STEP_MS: u64 = 30_000;
/// Maximum number of idle sessions removed at a time.
const IDLE_BATCH: usize = 1_024;

#[derive(Clone, Default)]
pub(crate) struct Sessions {
    pub(crate) all: OrdMap<SessionId, Arc<Session>>,
    idle: OrdSet<(u64, SessionId)>,
    pub(crate) totals: Totals,
}

/// Totals over all sessions.
#[derive(Clone, Default)]
pub(crate) struct Totals {
    /// Size of all stored replies.
    pub(crate) bytes: u64,
    pub(crate) hash: RollingHash,
}

#[derive(Clone)]
pub(crate) struct Session {
    /// Replies below this sequence are not stored.
    pub(crate) floor: u64,
    /// Steady time of the last request, rounded.
    pub(crate) seen_ms: u64,
    /// Sorted by sequence.
    replies: VecDeque<(u64, Arc<StoredReply>)>,
    /// Size of the stored replies.
    bytes: u64,
    /// Row hash without the replies.
    row: RowHash,
}

pub(crate) struct StoredReply {
    /// `None`: removed because of the size limit.
    pub(crate) reply: Option<Reply>,
    pub(crate) bytes: u64,
    row: RowHash,
}

/// Whether a request must be applied.
pub(crate) enum Verdict {
    Fresh,
    /// Already applied, with this reply.
    Repeat(Reply),
    Refused(Refusal),
}

impl Sessions {
    /// Whether a request was applied, or is too old to be.
    pub(crate) fn has_ended(&self, id: &RequestId) -> bool {
        let session = self.all.get(&id.session);
        session.is_some_and(|it| id.sequence < it.floor || it.stored(id.sequence).is_some())
    }

    pub(crate) fn check(&mut self, id: &RequestId, steady_ms: u64, limits: &Limits) -> Verdict {
        let Some(session) = self.all.get(&id.session) else {
            return self.check_capacity(steady_ms, limits);
        };
        let verdict = session.check(id, limits);
        let seen_ms = session.seen_ms;
        if steady_ms >= seen_ms + SEEN_STEP_MS {
            self.update_seen(id.session, seen_ms, steady_ms);
        }
        verdict
    }

    fn check_capacity(&mut self, steady_ms: u64, limits: &Limits) -> Verdict {
        if self.all.len() >= limits.sessions {
            self.remove_idle(steady_ms);
        }
        if self.all.len() < limits.sessions {
            return Verdict::Fresh;
        }
        Verdict::Refused(Cause::TooManySessions(self.all.len(), limits.sessions).into())
    }

    fn update_seen(&mut self, id: SessionId, before: u64, steady_ms: u64) {
        self.idle.remove(&(before, id));
        self.idle.insert((steady_ms, id));
        if let Some(session) = self.all.get_mut(&id) {
            let session = Arc::make_mut(session);
            session.update(id, session.floor, steady_ms, &mut self.totals);
        }
    }

    /// Stores the reply to a request that [`Sessions::check`] found to be new.
    pub(crate) fn record(
        &mut self,
        id: &RequestId,
        reply: &Reply,
        steady_ms: u64,
        limits: &Limits,
    ) {
        let session = match self.all.get_mut(&id.session) {
            Some(session) => session,
            None => {
                self.insert_session(id.session, id.first_incomplete, steady_ms);
                let Some(session) = self.all.get_mut(&id.session) else {
                    return;
                };
                session
            }
        };
        let (session, totals) = (Arc::make_mut(session), &mut self.totals);
        session.raise_floor(id.session, id.first_incomplete, totals);
        session.insert(id.session, id.sequence, Some(reply.clone()), totals);
        // The session that writes frees the space: its oldest replies are removed first, the new one last.
        while session.bytes > limits.session_reply_bytes || totals.bytes > limits.reply_bytes {
            match session.first_sequence() {
                Some(sequence) if sequence < id.sequence => {
                    session.raise_floor(id.session, sequence + 1, totals);
                }
                // Only the fact that the new request was applied is kept.
                _ => {
                    session.remove(id.sequence, totals);
                    session.insert(id.session, id.sequence, None, totals);
                    return;
                }
            }
        }
    }

    pub(crate) fn insert_session(&mut self, id: SessionId, floor: u64, seen_ms: u64) {
        let session = Session {
            floor,
            seen_ms,
            replies: VecDeque::new(),
            bytes: 0,
            row: session_hash(id, floor, seen_ms),
        };
        self.totals.hash.add(session.row);
        self.idle.insert((seen_ms, id));
        self.all.insert(id, Arc::new(session));
    }

    /// Restores a reply from a snapshot. Returns false if it has no session or already exists.
    pub(crate) fn restore_reply(
        &mut self,
        id: SessionId,
        sequence: u64,
        reply: Option<Reply>,
    ) -> bool {
        let session = self.all.get_mut(&id);
        session.is_some_and(|session| {
            Arc::make_mut(session).insert(id, sequence, reply, &mut self.totals)
        })
    }

    /// All stored replies, by session and sequence.
    pub(crate) fn replies(&self) -> impl Iterator<Item = (SessionId, u64, &StoredReply)> {
        self.all.iter().flat_map(|(id, session)| {
            let replies = session.replies.iter();
            replies.map(|(sequence, stored)| (*id, *sequence, &**stored))
        })
    }

    /// Removes some of the sessions that have been idle for too long.
    pub(crate) fn remove_idle(&mut self, steady_ms: u64) {
        for _ in 0..IDLE_BATCH {
            let Some(&(seen_ms, id)) = self.idle.get_min() else {
                return;
            };
            if steady_ms < seen_ms + limits::SESSION_IDLE_MS + SEEN_STEP_MS {
                return;
            }
            self.idle.remove(&(seen_ms, id));
            if let Some(session) = self.all.remove(&id) {
                self.totals.hash.remove(session.row);
                for (_, stored) in &session.replies {
                    self.totals.remove(stored);
                }
            }
        }
    }
}

impl Session {
    fn check(&self, id: &RequestId, limits: &Limits) -> Verdict {
        if id.sequence < self.floor {
            return Verdict::Refused(Cause::RequestForgotten(id.sequence).into());
        }
        if let Some(stored) = self.stored(id.sequence) {
            return match &stored.reply {
                Some(reply) => Verdict::Repeat(reply.clone()),
                None => Verdict::Refused(Cause::RequestForgotten(id.sequence).into()),
            };
        }
        let known = self.floor.max(id.first_incomplete);
        let open = id.sequence.saturating_sub(known);
        if open >= limits.session_window {
            return Verdict::Refused(Cause::TooManyRequests(open, limits.session_window).into());
        }
        Verdict::Fresh
    }

    fn find(&self, sequence: u64) -> Result<usize, usize> {
        self.replies.binary_search_by_key(&sequence, |(at, _)| *at)
    }

    fn stored(&self, sequence: u64) -> Option<&StoredReply> {
        let (_, stored) = self.replies.get(self.find(sequence).ok()?)?;
        Some(stored)
    }

    fn first_sequence(&self) -> Option<u64> {
        self.replies.front().map(|(sequence, _)| *sequence)
    }

    /// Stores a reply. Returns false if there is one already.
    fn insert(
        &mut self,
        id: SessionId,
        sequence: u64,
        reply: Option<Reply>,
        totals: &mut Totals,
    ) -> bool {
        let Err(index) = self.find(sequence) else {
            return false;
        };
        let stored = StoredReply {
            bytes: REPLY_OVERHEAD + reply.as_ref().map_or(0, Reply::bytes),
            row: reply_hash(id, sequence, reply.as_ref()),
            reply,
        };
        totals.add(&stored);
        self.bytes += stored.bytes;
        self.replies.insert(index, (sequence, Arc::new(stored)));
        true
    }

    fn remove(&mut self, sequence: u64, totals: &mut Totals) {
        if let Ok(index) = self.find(sequence)
            && let Some((_, stored)) = self.replies.remove(index)
        {
            totals.remove(&stored);
            self.bytes -= stored.bytes;
        }
    }

    /// Raises the floor, if `floor` is higher, and removes the replies below it.
    fn raise_floor(&mut self, id: SessionId, floor: u64, totals: &mut Totals) {
        let floor = floor.max(self.floor);
        while let Some(sequence) = self.first_sequence().filter(|first| *first < floor) {
            self.remove(sequence, totals);
        }
        if floor > self.floor {
            self.update(id, floor, self.seen_ms, totals);
        }
    }

    fn update(&mut self, id: SessionId, floor: u64, seen_ms: u64, totals: &mut Totals) {
        totals.hash.remove(self.row);
        self.floor = floor;
        self.seen_ms = seen_ms;
        self.row = session_hash(id, floor, seen_ms);
        totals.hash.add(self.row);
    }
}

impl Totals {
    fn add(&mut self, stored: &StoredReply) {
        self.bytes += stored.bytes;
        self.hash.add(stored.row);
    }

    fn remove(&mut self, stored: &StoredReply) {
        self.bytes -= stored.bytes;
        self.hash.remove(stored.row);
    }
}

fn session_hash(id: SessionId, floor: u64, seen_ms: u64) -> RowHash {
    RowBuffer::new(b's')
        .bytes(id.as_bytes())
        .number(floor)
        .number(seen_ms)
        .finish()
}

fn reply_hash(id: SessionId, sequence: u64, reply: Option<&Reply>) -> RowHash {
    let row = RowBuffer::new(b'a').bytes(id.as_bytes()).number(sequence);
    match reply {
        None => row.number(0),
        Some(reply) => reply.add_to_row(row.number(1)),
    }
    .finish()
}
