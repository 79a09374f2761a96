//! Judges the writes of a history, and the settings that instances have used.
//!
//! Each write has its own note. At the end, the notes in the cluster's history tell which writes with an unknown outcome were
//! applied. The oracle then replays the applied writes on the [`model`], in the order of their revisions.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

use super::{
    model::{self, Edit},
    protocol::{Reply, Revisions},
    settings::Version,
};

#[derive(Default)]
pub(super) struct Oracle {
    /// The index is the note.
    writes: Vec<Write>,
}

struct Write {
    change: Change,
    /// The version of the instance that has got the request.
    version: Version,
    /// `None` for a `put`.
    form: Option<ShownForm>,
    reply: Reply,
    /// How many writes had begun when the reply came.
    begun_before_reply: usize,
}

#[derive(Clone, Debug)]
pub(super) enum Change {
    Edits(Vec<Edit>),
    /// To this revision.
    Undo(u64),
}

/// A form as a person has got it.
#[derive(Clone)]
pub(super) struct ShownForm {
    pub(super) settings: Json,
    pub(super) version: Version,
    /// The newest revision that was acknowledged before the person asked.
    pub(super) not_before: u64,
}

/// Settings that an instance has begun to use.
pub(super) struct Use {
    pub(super) machine: usize,
    /// Counts the kills and changes of version on that machine. Only these may take it back to older settings.
    pub(super) era: usize,
    pub(super) version: Version,
    pub(super) settings: Json,
}

/// The settings after each revision.
pub(super) struct States(BTreeMap<u64, Json>);

impl Oracle {
    /// The number and note of the next write.
    pub(super) fn next_number(&self) -> usize {
        self.writes.len()
    }

    pub(super) fn begin(&mut self, change: Change, version: Version, form: Option<ShownForm>) {
        self.writes.push(Write {
            change,
            version,
            form,
            reply: Reply::Unknown,
            begun_before_reply: usize::MAX,
        });
    }

    pub(super) fn end(&mut self, number: usize, reply: Reply) {
        self.writes[number].begun_before_reply = self.writes.len();
        self.writes[number].reply = reply;
    }

    pub(super) fn acknowledged(&self) -> Vec<u64> {
        let revisions = self.writes.iter().filter_map(|write| match write.reply {
            Reply::Written(revision) => Some(revision),
            _ => None,
        });
        revisions.collect()
    }

    /// Whether a write so far may have left settings that this version rejects.
    pub(super) fn may_have_been_invalid(&self, version: Version) -> bool {
        self.writes
            .iter()
            .any(|write| write.form.is_none() || write.version > version)
    }

    /// Checks each write against the revisions and notes of the cluster's history.
    pub(super) fn replay(&self, history: &Revisions) -> States {
        let applied = history
            .of_settings
            .iter()
            .map(|(revision, note)| (*revision, note.parse().unwrap()));
        let applied: BTreeSet<(u64, usize)> = applied.collect();
        let mut states = States(BTreeMap::from([(0, model::initial())]));
        let mut revisions = BTreeMap::new();
        for (revision, number) in applied {
            let has_changed_lock = history.of_lock.contains(&revision);
            assert!(!has_changed_lock, "write {number} has changed the lock");
            let earlier = revisions.insert(number, revision);
            assert_eq!(earlier, None, "write {number} has several revisions");
            let next = self.writes[number].apply(number, &states);
            let other = states.0.insert(revision, next);
            assert_eq!(other, None, "revision {revision} has several writes");
        }
        for (number, write) in self.writes.iter().enumerate() {
            let reply = &write.reply;
            let is_right =
                write.has_right_reply(revisions.get(&number).copied(), &revisions, &states);
            assert!(
                is_right,
                "write {number} got {reply:?}, but the revisions are {revisions:?}"
            );
        }
        states
    }
}

impl Write {
    /// The settings after this write, which the cluster has applied after all `states`.
    fn apply(&self, number: usize, states: &States) -> Json {
        let before = states.newest();
        let after = self.result(before, states);
        if let Some(form) = &self.form {
            assert_eq!(
                model::masked_view(&form.settings, form.version),
                model::masked_view(before, form.version),
                "write {number} has replaced other settings than its form showed"
            );
            assert!(
                model::is_valid(&after, self.version),
                "write {number} has saved {after}"
            );
        }
        after
    }

    fn result(&self, before: &Json, states: &States) -> Json {
        match &self.change {
            Change::Edits(edits) => {
                let mut after = before.clone();
                edits.iter().for_each(|edit| edit.apply(&mut after));
                after
            }
            Change::Undo(to) => states.at(*to).clone(),
        }
    }

    /// `revisions` has the revision of each applied write, and `applied` that of this one.
    fn has_right_reply(
        &self,
        applied: Option<u64>,
        revisions: &BTreeMap<usize, u64>,
        states: &States,
    ) -> bool {
        match (&self.reply, applied, &self.form) {
            (Reply::Unknown, ..) | (Reply::Unavailable(_), None, _) => true,
            (Reply::Written(revision), Some(applied), _) => *revision == applied,
            // An undo writes nothing if nothing differs.
            (Reply::Written(revision), None, _) => {
                matches!(self.change, Change::Undo(to) if states.at(to) == states.at(*revision))
            }
            (Reply::Conflict, None, Some(form)) => {
                let mut rivals = revisions.range(..self.begun_before_reply);
                rivals.any(|(_, revision)| *revision > form.not_before)
            }
            (Reply::Invalid(_), None, Some(form)) => {
                !model::is_valid(&self.result(&form.settings, states), self.version)
            }
            _ => false,
        }
    }
}

impl States {
    pub(super) fn newest(&self) -> &Json {
        self.at(u64::MAX)
    }

    fn at(&self, revision: u64) -> &Json {
        self.0.range(..=revision).next_back().unwrap().1
    }

    /// Instances use only the settings of one revision, only valid ones, and in the order of their revisions.
    pub(super) fn check_uses(&self, uses: impl Iterator<Item = Use>) {
        let mut reached = BTreeMap::new();
        for Use {
            machine,
            era,
            version,
            settings,
        } in uses
        {
            let reached = reached.entry((machine, era)).or_insert(0);
            let mut later = self.0.range(*reached..);
            let found = later.find(|(_, state)| {
                model::is_valid(state, version) && model::view(state, version) == settings
            });
            let Some((revision, _)) = found else {
                panic!("{machine} has used {settings}, which no revision from {reached} on has");
            };
            *reached = *revision;
        }
    }
}
