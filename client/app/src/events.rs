//! What has happened to an app lately.

use std::cmp::Reverse;

use holdfast_client::{
    Capability, Entry, HistoryOptions, Key, KeyRange, ReadError, Revision, Timestamp, Value,
};
use holdfast_model::{
    rollout::{Rollout, RolloutState, record_key},
    service::{ServiceState, files_in_note},
};

use crate::{App, AppError, Node};

/// Something that has happened to an app.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Event {
    /// The time of the event.
    pub at: Timestamp,
    /// The kind of event.
    pub kind: EventKind,
    /// The identity that has caused or recorded it.
    pub author: String,
    /// What has happened, and why. It may quote a note of its author.
    pub description: String,
}

/// The source of an [`Event`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum EventKind {
    /// The stored files have changed.
    Change,
    /// A change has failed its trial.
    Revert,
    /// The service has started, failed, moved or stopped, or an operator has asked for that.
    Service,
    /// A node has set a local change aside. The event ends with the conflict.
    Conflict,
}

impl EventKind {
    /// As people and JSON have it.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Change => "change",
            Self::Revert => "revert",
            Self::Service => "service",
            Self::Conflict => "conflict",
        }
    }
}

impl App {
    /// The writes of the manifest, newest first.
    pub async fn revisions(&self, limit: u64) -> Result<Vec<Entry>, AppError> {
        let options = HistoryOptions {
            limit,
            ..HistoryOptions::default()
        };
        self.versions(self.name().manifest_key(), options).await
    }

    /// The latest events that the caller may see, newest first.
    pub async fn events(&self, nodes: &[Node]) -> Result<Vec<Event>, AppError> {
        let change = |entry: &Entry| {
            let note = Some(&entry.note).filter(|note| !note.is_empty());
            let note = note.map(|note| format!(": {note}")).unwrap_or_default();
            Event::of(
                entry,
                EventKind::Change,
                format!("revision {}{note}", entry.modified),
            )
        };
        let changes = self.revisions(MAX_EVENTS as u64).await?;
        let mut events = Vec::from_iter(changes.iter().map(change));
        events.extend(self.reverts().await?);
        events.extend(self.service_events().await?);
        events.extend(nodes.iter().filter_map(|node| self.conflict(node)));
        events.sort_by_key(|event| Reverse(event.at));
        events.truncate(MAX_EVENTS);
        Ok(events)
    }

    /// Lets events of its service name files by their revision in the history. Agents note how far they have read the store.
    pub async fn name_revisions(&self, events: &mut [Entry]) -> Result<(), AppError> {
        let (set, key) = (self.name().as_str(), self.name().manifest_key());
        if !self.may(Capability::List, KeyRange::single(&key)).await? {
            return Ok(());
        }
        for event in events {
            let Some(noted) = noted_revision(event, set) else {
                continue;
            };
            let options = HistoryOptions {
                limit: 1,
                before: Revision::new(noted + 1),
                values: false,
            };
            if let Some(written) = self.versions(key.clone(), options).await?.first() {
                let listed = files_in_note(set, written.modified.get());
                event.note = event.note.replace(&files_in_note(set, noted), &listed);
            }
        }
        Ok(())
    }

    async fn reverts(&self) -> Result<Vec<Event>, AppError> {
        let key = record_key(&self.name().prefix()).expect("the name of an app is short");
        let versions = match self.versions(key, RECORDS).await {
            Err(AppError::Read(ReadError::Denied { .. })) => return Ok(Vec::new()),
            versions => versions?,
        };
        let (mut events, mut tried) = (Vec::new(), None);
        for entry in versions.iter().rev() {
            let Ok(trial) = Rollout::from_json(text(entry)) else {
                continue;
            };
            // The record of a trial is first written together with its files.
            if trial.state.is_active() {
                tried = tried.or((trial.step == 0).then_some(entry.modified));
                continue;
            }
            let what = tried
                .take()
                .map_or("a change".to_owned(), |it| format!("revision {it}"));
            if trial.state == RolloutState::Reverted {
                let description = format!("{what} was reverted: {}", trial.reason);
                events.push(Event::of(entry, EventKind::Revert, description));
            }
        }
        Ok(events)
    }

    async fn service_events(&self) -> Result<Vec<Event>, AppError> {
        let Some(service) = self.service().await? else {
            return Ok(Vec::new());
        };
        let versions = self.versions(service.name.state_key(), RECORDS).await?;
        let state = |index: usize| ServiceState::from_json(text(versions.get(index)?)).ok();
        let is_news = |index: usize| match (state(index), state(index + 1)) {
            (Some(after), Some(before)) => !after.only_notes_files(&before),
            _ => true,
        };
        let news = (0..versions.len()).filter(|index| is_news(*index));
        let mut news = Vec::from_iter(news.map(|index| versions[index].clone()));
        self.name_revisions(&mut news).await?;
        let event = |it: &Entry| Event::of(it, EventKind::Service, it.note.clone());
        Ok(news.iter().map(event).collect())
    }

    fn conflict(&self, node: &Node) -> Option<Event> {
        Some(Event {
            at: node.conflict_at?,
            kind: EventKind::Conflict,
            author: format!("client/{}", self.name().identity(&node.node)),
            description: format!(
                "the stored files have replaced a local change on {}, which is kept as a copy",
                node.node
            ),
        })
    }

    async fn versions(&self, key: Key, options: HistoryOptions) -> Result<Vec<Entry>, AppError> {
        let versions = self.client().history(key, options).await?.versions;
        let written = versions.into_iter().filter(|it| !it.deleted);
        Ok(written.map(|it| it.entry).collect())
    }
}

impl Event {
    fn of(entry: &Entry, kind: EventKind, description: String) -> Self {
        Self {
            at: entry.at,
            kind,
            author: entry.author.clone(),
            description,
        }
    }
}

/// The revision of a set that an event of a service names.
fn noted_revision(event: &Entry, set: &str) -> Option<u64> {
    let state = ServiceState::from_json(text(event)).ok()?;
    let recorded = [
        state.rejected.get(set),
        state.worked.get(set),
        state.running.get(set).map(|running| &running.revision),
    ];
    let mut recorded = recorded.into_iter().flatten().copied();
    recorded.find(|revision| event.note.contains(&files_in_note(set, *revision)))
}

fn text(entry: &Entry) -> &str {
    entry
        .value
        .as_ref()
        .and_then(Value::as_str)
        .unwrap_or_default()
}

const MAX_EVENTS: usize = 10;
/// A trial or a move writes its record about five times.
const RECORDS: HistoryOptions = HistoryOptions {
    limit: 50,
    before: None,
    values: true,
};
