//! A contender: the position of one call in the queue for a lock.

use std::{
    sync::Arc,
    time::{Duration, Instant},
};

use holdfast_core::{State, lock};
use holdfast_proto::{
    Key, KeyRange, LeaseId,
    log::v1::reply,
    v1::{self, compare, operation::Operation as Kind},
};
use tokio_util::task::task_tracker::TaskTrackerToken;
use tonic::{Code, Status};

use crate::{
    access::Caller,
    admission::{Actor, Change, Write},
    api::transaction::{delete, has, step},
    context::{NodeContext, deadline},
    status::{Reason, invalid},
};

/// A contender that is removed when dropped, unless it is kept.
pub(crate) struct Contender {
    context: Arc<NodeContext>,
    key: Key,
    name: Key,
    lease: LeaseId,
    value: Option<v1::Value>,
    author: String,
    place: Place,
    kept: bool,
    /// Set if the caller is the program that embeds this node.
    own: Option<TaskTrackerToken>,
}

/// The position in the queue.
#[derive(Clone, Copy)]
struct Place {
    /// The revision that created the contender, which is the fencing token.
    created: u64,
    /// The revision that this call wrote.
    modified: u64,
}

impl Contender {
    /// Joins the queue, or takes over the existing contender of the lease.
    pub(crate) async fn enter(
        context: &Arc<NodeContext>,
        name: &Key,
        lease: LeaseId,
        value: Option<v1::Value>,
        caller: &Caller,
        deadline: Instant,
    ) -> Result<Self, Status> {
        let own = caller.is_embedded().then(|| context.own_waiters.register());
        if own.is_some() && context.own_waiters.are_dismissed() {
            return Err(dismissed());
        }
        let mut contender = Self {
            context: Arc::clone(context),
            key: key(name, lease)?,
            name: name.clone(),
            lease,
            value,
            author: caller.author().to_string(),
            own,
            place: Place {
                created: 0,
                modified: 0,
            },
            // There is nothing to remove yet.
            kept: true,
        };
        contender.contend(deadline).await?;
        contender.kept = false;
        Ok(contender)
    }

    /// The fencing token.
    pub(crate) fn token(&self) -> u64 {
        self.place.created
    }

    pub(crate) fn key(&self) -> &Key {
        &self.key
    }

    /// Leaves the contender in the queue when the call ends.
    pub(crate) fn keep(&mut self) {
        self.kept = true;
    }

    /// Returns whether this contender holds the lock.
    pub(crate) async fn is_first(&self, deadline: Instant) -> Result<bool, Status> {
        self.context.barrier(deadline).await?;
        Ok(self.context.read(|state| self.standing(state)) == Some(true))
    }

    /// Waits until this contender holds the lock.
    pub(crate) async fn wait(&mut self, deadline: Option<Instant>) -> Result<(), Status> {
        let (context, is_own) = (Arc::clone(&self.context), self.own.is_some());
        tokio::select! {
            biased;
            () = context.own_waiters.until_dismissed(), if is_own => Err(dismissed()),
            result = self.wait_for_turn(deadline) => result,
        }
    }

    async fn wait_for_turn(&mut self, deadline: Option<Instant>) -> Result<(), Status> {
        loop {
            let is_not_behind = |state: &State| (self.standing(state) != Some(false)).then_some(());
            self.context.wait_for(deadline, is_not_behind).await?;
            let step = Instant::now() + BARRIER_TIMEOUT;
            let step = deadline.map_or(step, |deadline| deadline.min(step));
            // A follower may not even have applied this contender yet, and one with a full disk never will.
            self.context.barrier(step).await?;
            match self.context.read(|state| self.standing(state)) {
                Some(true) => return Ok(()),
                Some(false) => {}
                // The contender was deleted, perhaps by the cleanup of an earlier call.
                None => self.contend(step).await?,
            }
            if deadline.is_some_and(|deadline| Instant::now() >= deadline) {
                return Err(deadline::too_late());
            }
        }
    }

    /// Removes the contender.
    pub(crate) async fn leave(&mut self, deadline: Instant) -> Result<(), Status> {
        self.kept = true;
        take_away(
            &self.context,
            &self.key,
            self.place,
            self.author.clone(),
            deadline,
        )
        .await
    }

    /// Returns whether the contender is first, or `None` if it no longer exists.
    fn standing(&self, state: &State) -> Option<bool> {
        let own = state.get(self.key.as_bytes())?;
        if own.meta.created.get() != self.place.created {
            return None;
        }
        let (first, _) = lock::holder(state, &self.name)?;
        Some(*first == self.key)
    }

    /// Writes the key and attaches it to the lease. An existing key keeps its creation revision.
    async fn contend(&mut self, deadline: Instant) -> Result<(), Status> {
        let value = self.value.clone().unwrap_or_else(|| v1::Value {
            kind: Some(v1::value::Kind::Text(String::new())),
        });
        let put = Kind::Put(v1::PutOperation {
            key: self.key.to_bytes(),
            value: Some(value),
            lease: self.lease.get(),
            ..v1::PutOperation::default()
        });
        let read = Kind::Range(v1::RangeOperation {
            range: Some(KeyRange::single(&self.key).into()),
            keys_only: true,
            ..v1::RangeOperation::default()
        });
        let transaction = v1::Transaction {
            compare: Vec::new(),
            then: vec![step(put), step(read)],
            otherwise: Vec::new(),
        };
        let write = Write::new(
            Actor::Contender(self.author.clone()),
            Change::Transact(transaction),
        );
        let reply = self.context.write(write, deadline).await?.into_wire();
        self.place = own_place(&reply).ok_or_else(|| {
            Reason::Internal.status("the store did not return the position of the contender")
        })?;
        Ok(())
    }
}

impl Drop for Contender {
    fn drop(&mut self) {
        if self.kept || self.context.closing.is_cancelled() {
            // When a node stops, the client repeats the call at another node and keeps its position.
            return;
        }
        let (context, key, place) = (self.context.clone(), self.key.clone(), self.place);
        let author = std::mem::take(&mut self.author);
        let own = self.own.take();
        tokio::spawn(async move {
            let deadline = Instant::now() + CLEANUP_TIMEOUT;
            if let Err(status) = take_away(&context, &key, place, author, deadline).await {
                tracing::debug!(%key, %status, "could not remove a contender; it stays until its lease expires");
            }
            drop(own);
        });
    }
}

/// The program has no other node, so the code rules out another attempt.
fn dismissed() -> Status {
    let message = "this node is stopping, so its program no longer waits for locks";
    let metadata = Reason::Stopped.status(message).metadata().clone();
    Status::with_metadata(Code::FailedPrecondition, message, metadata)
}

/// Deletes the contender if this call wrote it last.
async fn take_away(
    context: &Arc<NodeContext>,
    key: &Key,
    place: Place,
    author: String,
    deadline: Instant,
) -> Result<(), Status> {
    let change = Change::Transact(v1::Transaction {
        compare: vec![has(key, compare::Target::Modified(place.modified))],
        then: vec![step(delete(key))],
        otherwise: Vec::new(),
    });
    context
        .write(Write::new(Actor::Contender(author), change), deadline)
        .await?;
    Ok(())
}

/// The read after the put.
fn own_place(reply: &holdfast_proto::log::v1::Reply) -> Option<Place> {
    use v1::operation_result::Result as Done;
    let Some(reply::Body::Transact(result)) = &reply.body else {
        return None;
    };
    result
        .results
        .iter()
        .find_map(|result| match &result.result {
            Some(Done::Range(range)) => range.entries.first().map(|entry| Place {
                created: entry.created,
                modified: entry.modified,
            }),
            _ => None,
        })
}

/// Returns the key of a contender.
pub(crate) fn key(name: &Key, lease: LeaseId) -> Result<Key, Status> {
    lock::contender_key(name, lease).map_err(|_| {
        invalid("the name of the lock is too long; with '/' and 16 characters it must fit a key")
    })
}

const BARRIER_TIMEOUT: Duration = Duration::from_secs(5);
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);
