//! The choice of a last good state, for a handle that cannot start with the replica's.

use std::{cmp::Reverse, sync::Arc};

use futures::future::BoxFuture;

use super::{
    ReplicaCaches,
    claim::Claim,
    name::{Reader, SlotName},
    slots::Slots,
};
use crate::{
    Client, Mirror,
    cache::{CacheError, Review, SavedState},
};

/// The states that the slots of a prefix had when a handle began to open.
pub(crate) struct EarlierStates {
    slots: Arc<Slots>,
    prefix: String,
    /// The first slot of the handle's reader.
    own: SlotName,
    /// The newest first.
    states: Vec<(SlotName, SavedState)>,
}

/// Says whether a handle can start with a state.
pub(crate) type Works<'a> = &'a mut (dyn FnMut(&SavedState) -> bool + Send);

/// A state that may work.
enum Candidate<'a> {
    InSlot(&'a SavedState),
    /// Another instance runs with this revision.
    Reported(u64),
}

impl EarlierStates {
    pub(crate) fn load<'a>(
        caches: &'a ReplicaCaches,
        prefix: &'a str,
        reader: Reader,
    ) -> BoxFuture<'a, Self> {
        Box::pin(async move {
            let slots = Arc::clone(&caches.slots);
            let own = SlotName::first(prefix, reader);
            let states = slots.blocking(move |slots| read_all(slots, own.prefix));
            let mut states = states.await.unwrap_or_default();
            states.sort_by_key(|(_, state)| Reverse(state.revision()));
            Self {
                slots,
                prefix: prefix.to_owned(),
                own,
                states,
            }
        })
    }

    /// The newest state of the handle's own reader, or else of any.
    pub(crate) fn likeliest(&self) -> Option<&SavedState> {
        let own = self.own_states().next();
        own.or(self.states.first()).map(|(_, state)| state)
    }

    /// The states that the replica has yet to apply again after a loss of power. None if a majority has confirmed the mirror.
    pub(crate) fn ahead_of(&self, mirror: &Mirror) -> impl Iterator<Item = &SavedState> {
        let reached = (!mirror.is_confirmed()).then(|| mirror.revision());
        let states = self.states.iter().map(|(_, state)| state);
        states.filter(move |state| reached.is_some_and(|reached| state.view.changed() > reached))
    }

    /// Sets aside the states that a majority does not know, as after a return to older data. Their revisions would outrank newer ones.
    pub(crate) async fn forget_ended_history(&mut self, mirror: &Mirror) {
        if !mirror.is_confirmed() {
            return;
        }
        let has_ended = |(_, state): &mut (_, SavedState)| state.revision() > mirror.revision();
        let ended: Vec<_> = self.states.extract_if(.., has_ended).collect();
        for (name, state) in ended {
            self.slots
                .change(move |slots| slots.set_aside(name, &state))
                .await;
        }
    }

    /// The newest state that `works`, of those in the slots and those that other instances have kept. `mirror` has the replica's
    /// state, if that could be read. Without a `reason`, no state has secrets.
    pub(crate) fn last_good<'a>(
        &'a self,
        client: &'a Client,
        mirror: Option<&'a Mirror>,
        reason: Option<&'a str>,
        works: Works<'a>,
    ) -> BoxFuture<'a, Option<SavedState>> {
        Box::pin(async move {
            let search = Search {
                client,
                mirror,
                prefix: &self.prefix,
                reason,
            };
            let mut candidates: Vec<_> = self.usable().map(Candidate::InSlot).collect();
            if mirror.is_some_and(Mirror::is_confirmed) {
                candidates.extend(search.reported().await);
                return search.first(candidates, works).await;
            }
            // A start waits for a majority only if it would fail otherwise.
            match search.first(candidates, works).await {
                None if mirror.is_some() => search.first(search.reported().await, works).await,
                found => found,
            }
        })
    }

    /// Takes a free slot of the handle's reader, and leaves those with a newer state than `revision` to other handles.
    pub(crate) fn claim(&self, revision: u64, mirror: &Mirror) -> Claim {
        let replaceable = self
            .own_states()
            .filter(|(_, state)| state.view.changed() <= revision);
        let new = (0..).map(|number| self.own.numbered(number));
        let new = new.filter(|name| self.states.iter().all(|(taken, _)| taken != name));
        replaceable
            .map(|(name, state)| (*name, Some(state)))
            .chain(new.map(|name| (name, None)))
            .find_map(|(name, seen)| {
                Some(Claim {
                    status: self.slots.claim(name, seen, mirror)?,
                    slots: Arc::clone(&self.slots),
                    name,
                })
            })
            .expect("the numbers do not end")
    }

    fn own_states(&self) -> impl Iterator<Item = &(SlotName, SavedState)> {
        let states = self.states.iter();
        states.filter(|(name, _)| name.has_reader_of(self.own))
    }

    /// The empty state of another reader is left out if keys came later, so that a new type does not start with its defaults.
    fn usable(&self) -> impl Iterator<Item = &SavedState> {
        let mut has_later_keys = false;
        self.states.iter().filter_map(move |(name, state)| {
            has_later_keys |= !state.view.is_empty();
            let is_superseded = state.view.is_empty() && has_later_keys;
            (!is_superseded || name.has_reader_of(self.own)).then_some(state)
        })
    }
}

/// The arguments of [`EarlierStates::last_good`].
struct Search<'a> {
    client: &'a Client,
    mirror: Option<&'a Mirror>,
    prefix: &'a str,
    reason: Option<&'a str>,
}

impl Search<'_> {
    async fn reported(&self) -> Vec<Candidate<'static>> {
        let revisions = SavedState::revisions_kept_elsewhere(self.client, self.prefix).await;
        revisions.into_iter().map(Candidate::Reported).collect()
    }

    async fn first(
        &self,
        mut candidates: Vec<Candidate<'_>>,
        works: Works<'_>,
    ) -> Option<SavedState> {
        candidates.sort_by_key(|candidate| Reverse(candidate.revision()));
        for candidate in candidates {
            if let Some(state) = self.read(&candidate).await
                && works(&state)
            {
                return Some(state);
            }
        }
        None
    }

    /// The state without what the cluster has withdrawn.
    async fn read(&self, candidate: &Candidate<'_>) -> Option<SavedState> {
        let state = match *candidate {
            Candidate::InSlot(state) if self.reason.is_some() => state.clone(),
            Candidate::InSlot(state) => state.without_secrets(),
            // Nothing was ever written before.
            Candidate::Reported(0) => SavedState::new(0, &[], std::iter::empty()),
            Candidate::Reported(revision) => {
                let prefixes = [self.prefix.to_owned()];
                let read =
                    SavedState::read_reported(self.client, &prefixes, revision, self.reason).await;
                if let Err(error) = &read {
                    tracing::warn!(revision, %error, "cannot read the state that another instance has kept");
                }
                read.ok()?
            }
        };
        let mirrors = self.mirror.map(std::slice::from_ref).unwrap_or_default();
        match state.review(self.client, mirrors).await {
            Review::Unchanged => Some(state),
            Review::Reduced(rest) => Some(rest),
            Review::Void => None,
        }
    }
}

impl Candidate<'_> {
    fn revision(&self) -> u64 {
        match self {
            Self::InSlot(state) => state.revision(),
            Self::Reported(revision) => *revision,
        }
    }
}

fn read_all(slots: &Slots, prefix: u64) -> Vec<(SlotName, SavedState)> {
    let mut states = Vec::new();
    for name in slots
        .names()
        .into_iter()
        .filter(|name| name.prefix == prefix)
    {
        match slots.read(name) {
            Ok(state) => states.push((name, state)),
            Err(CacheError::Missing) => {}
            Err(refused) => tracing::warn!("{refused}"),
        }
    }
    states
}
