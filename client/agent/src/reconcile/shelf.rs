//! Keeps the values, settings and templates of earlier files, encrypted, so that they can be built again without servers.

use std::sync::Arc;

use holdfast_client::internal::LastGood;
use holdfast_plan::set::{Digest, Event, SLOTS, Slot, Stored};

use super::{
    Context,
    journal::Journal,
    source::{Built, Source},
};
use crate::{
    install::{Recipe, Record},
    values::{Feed, MirrorPool, Templates},
};

pub(super) struct Shelf {
    context: Context,
    /// One for each slot.
    states: Vec<LastGood>,
    stored: [Stored; SLOTS],
}

/// Deletes all that was kept for a set.
pub(crate) async fn discard_all(mirrors: &MirrorPool, set: &str) {
    for slot in 0..SLOTS {
        open(mirrors, set, slot).await.discard().await;
    }
}

impl Shelf {
    pub(super) async fn open(context: Context) -> Self {
        let mut states = Vec::new();
        for slot in 0..SLOTS {
            states.push(open(&context.mirrors, context.settings.name.as_str(), slot).await);
        }
        Self {
            context,
            states,
            stored: Default::default(),
        }
    }

    pub(super) fn event(&self) -> Event {
        Event::Shelved(Box::new(self.stored))
    }

    pub(super) fn digest(&self, slot: Slot) -> Option<Digest> {
        match self.stored[slot] {
            Stored::Files(files) => Some(files.digest),
            Stored::Empty | Stored::Unusable => None,
        }
    }

    pub(super) fn slot_of(&self, digest: Digest) -> Option<Slot> {
        (0..SLOTS).find(|slot| self.digest(*slot) == Some(digest))
    }

    /// Finds out which files each slot gives.
    pub(super) async fn load(&mut self, source: &Source, record: &Record) {
        for slot in 0..SLOTS {
            self.build(slot, source, record).await;
        }
    }

    /// The prefixes cannot be read. If they are new, that may be a mistake in the settings, so files of others are of use.
    pub(super) async fn load_without_feed(
        &mut self,
        source: &Source,
        journal: &mut Journal,
        is_denied: bool,
    ) {
        for slot in 0..SLOTS {
            let layout = journal.record.recipe(slot).layout.as_ref();
            if layout.is_some_and(|it| it.prefixes != self.context.settings.prefixes) {
                self.build(slot, source, &journal.record).await;
            } else if is_denied {
                self.discard(slot, journal).await;
            }
        }
    }

    /// The files of a slot, without what the cluster has withdrawn.
    pub(super) async fn build(
        &mut self,
        slot: Slot,
        source: &Source,
        record: &Record,
    ) -> Option<Arc<Built>> {
        let Context {
            settings, place, ..
        } = &self.context;
        let unopened = Feed::without_mirrors(settings.secrets, place.clone());
        let feed = source.feed().unwrap_or(&unopened);
        let recipe = record.recipe(slot).clone();
        let state = &mut self.states[slot];
        let built = match feed.last_good(state, &prefixes(&recipe, feed)).await {
            Some(values) => Some(
                source
                    .render_earlier(values, recipe.templates, recipe.layout, record)
                    .await,
            ),
            None => None,
        };
        self.stored[slot] = match &built {
            Some(Ok(built)) => Stored::Files(built.files),
            Some(Err(_)) => Stored::Unusable,
            None => Stored::Empty,
        };
        built?.ok()
    }

    pub(super) async fn keep(&mut self, slot: Slot, built: &Built, journal: &mut Journal) {
        let state = built.values.to_state(built.files.revision);
        self.states[slot].keep(state).await;
        self.stored[slot] = Stored::Files(built.files);
        let recipe = Recipe {
            templates: built.values.templates.templates(),
            layout: built.layout.clone(),
        };
        note_recipe(journal, slot, recipe).await;
    }

    pub(super) async fn discard(&mut self, slot: Slot, journal: &mut Journal) {
        self.states[slot].discard().await;
        self.stored[slot] = Stored::Empty;
        // The layout stays, since the slot will need it again.
        let layout = journal.record.recipe(slot).layout.clone();
        let templates = Templates::default();
        note_recipe(journal, slot, Recipe { templates, layout }).await;
    }

    /// The templates with this digest, if this node has had them. Otherwise none, so that those on the disk are used.
    pub(super) fn templates(
        &self,
        digest: Option<u64>,
        source: &Source,
        record: &Record,
    ) -> Templates {
        let newest = source
            .newest()
            .map(|built| built.values.templates.templates());
        let kept = (0..SLOTS).map(|slot| record.recipe(slot).templates.clone());
        let mut known = newest.into_iter().chain(kept);
        known.find(|it| it.digest() == digest).unwrap_or_default()
    }

    /// Follows withdrawals, and repeats failed writes. Returns whether a slot has lost something.
    pub(super) async fn maintain(&mut self, source: &Source, record: &Record) -> bool {
        let Some(feed) = source.feed() else {
            return false;
        };
        let mut has_lost = false;
        for slot in 0..SLOTS {
            let state = &mut self.states[slot];
            let before = (state.is_intact(), state.revision());
            state
                .maintain(&feed.mirrors(&prefixes(record.recipe(slot), feed)))
                .await;
            if (state.is_intact(), state.revision()) != before {
                self.build(slot, source, record).await;
                has_lost = true;
            }
        }
        has_lost
    }
}

/// The first slot is the place in which earlier releases keep their last good state.
async fn open(mirrors: &MirrorPool, set: &str, slot: Slot) -> LastGood {
    match slot {
        0 => mirrors.last_good(set).await,
        _ => mirrors.last_good(&format!("{set}\0{slot}")).await,
    }
}

fn prefixes(recipe: &Recipe, feed: &Feed) -> Vec<String> {
    let layout = recipe.layout.as_ref();
    layout.map_or_else(|| feed.prefixes(), |layout| layout.prefixes.clone())
}

async fn note_recipe(journal: &mut Journal, slot: Slot, recipe: Recipe) {
    if *journal.record.recipe(slot) != recipe {
        *journal.record.recipe_mut(slot) = recipe;
        journal.try_save().await;
    }
}
