//! A state that is kept apart from the mirrors that delivered it.

use std::{
    collections::BTreeSet,
    sync::Arc,
    time::{Duration, SystemTime},
};

use holdfast_proto::{Key, KeyRange};

use super::CachedState;
use crate::{
    Client, Entry, MirrorView, MirroredSecret, ReadError, Reason, Report, ReportState,
    RevealOptions, Subject,
    kv::read::Purpose,
    mirror::{MirrorSnapshot, RevealedSecret, SecretSnapshot, Secrets},
};

/// The keys of one or more prefixes at one revision, with the plaintext of their secrets.
#[derive(Clone)]
pub struct SavedState {
    pub(super) view: Arc<MirrorView>,
    pub(super) secrets: Arc<Secrets>,
    pub(super) confirmed_at: Option<SystemTime>,
    /// See [`CachedState::newer`].
    pub(super) newer: Option<Box<Self>>,
}

impl SavedState {
    /// Joins views that were all current at `revision`.
    pub fn new<'a>(
        revision: u64,
        views: &[Arc<MirrorView>],
        secrets: impl Iterator<Item = &'a MirroredSecret>,
    ) -> Self {
        let entries = views.iter().flat_map(|view| view.iter().cloned());
        let secrets =
            secrets.map(|secret| (secret.entry().key.clone(), Arc::clone(&secret.revealed)));
        Self {
            view: Arc::new(MirrorView::of(entries, revision..=revision)),
            secrets: Arc::new(secrets.collect()),
            confirmed_at: None,
            newer: None,
        }
    }

    pub(crate) fn of(snapshot: &MirrorSnapshot) -> Self {
        Self {
            view: Arc::clone(&snapshot.view),
            // Only the secrets of the same versions.
            secrets: Arc::new(snapshot.secrets.of(&snapshot.view)),
            confirmed_at: snapshot.confirmed_at,
            newer: None,
        }
    }

    /// Adds a later state that is incomplete, and drops the secrets that are deleted or denied in it.
    pub(crate) fn followed_by(self, newer: &MirrorSnapshot) -> Self {
        let remains = |(key, secret): &(Key, Arc<RevealedSecret>)| {
            let now = newer.view.get(key.as_bytes());
            now.is_some_and(|now| now.created == secret.entry.created)
                && newer.secrets.has_any_version(key)
        };
        Self {
            secrets: Arc::new(
                Secrets::clone(&self.secrets)
                    .into_iter()
                    .filter(remains)
                    .collect(),
            ),
            newer: Some(Box::new(Self::of(newer))),
            ..self
        }
    }

    pub(crate) fn of_cached(cached: &CachedState) -> Self {
        Self {
            view: Arc::new(cached.view.clone()),
            secrets: Arc::new(cached.secrets.clone()),
            confirmed_at: Some(cached.confirmed_at),
            newer: None,
        }
    }

    /// Reads a state from the cluster's history. With a reason, it has the secrets that are neither denied nor destroyed.
    pub async fn read(
        client: &Client,
        prefixes: &[String],
        revision: u64,
        reason: Option<&str>,
    ) -> Result<Self, ReadError> {
        Self::read_for(Purpose::Ordinary, client, prefixes, revision, reason).await
    }

    /// Like [`Self::read`], for a revision that a report in the cluster names. A restore has not ended such a state.
    pub(super) async fn read_reported(
        client: &Client,
        prefixes: &[String],
        revision: u64,
        reason: Option<&str>,
    ) -> Result<Self, ReadError> {
        Self::read_for(Purpose::ReportedState, client, prefixes, revision, reason).await
    }

    async fn read_for(
        purpose: Purpose,
        client: &Client,
        prefixes: &[String],
        revision: u64,
        reason: Option<&str>,
    ) -> Result<Self, ReadError> {
        let mut entries = Vec::new();
        for prefix in prefixes {
            let page = client.range_at(KeyRange::prefix(prefix), revision, purpose);
            entries.extend(page.await?.entries.into_iter().map(Arc::new));
        }
        let view = MirrorView::of(entries, revision..=revision);
        let secrets = match reason {
            Some(reason) => reveal_all(client, &view, reason).await?,
            None => Secrets::new(),
        };
        Ok(Self {
            view: Arc::new(view),
            secrets: Arc::new(secrets),
            confirmed_at: None,
            newer: None,
        })
    }

    /// The newest state after revision `known` with which another instance has kept running, because it rejected a change.
    pub async fn kept_elsewhere(
        client: &Client,
        prefixes: &[String],
        known: u64,
        reason: Option<&str>,
    ) -> Option<Self> {
        let impatient = client.with_timeout(FLEET_TIMEOUT);
        let kept = Self::revisions_kept_elsewhere(&impatient, prefixes.first()?).await;
        let revision = *kept.last().filter(|revision| **revision > known)?;
        Self::read_reported(client, prefixes, revision, reason)
            .await
            .ok()
    }

    /// The revisions with which instances have kept running, because they rejected a change. Empty without an answer.
    pub(super) async fn revisions_kept_elsewhere(client: &Client, prefix: &str) -> BTreeSet<u64> {
        let Ok(fleet) = client.fleet().list(prefix.to_owned()).await else {
            return BTreeSet::new();
        };
        // A failed start reports revision 0 too, but without items.
        let is_running = |report: &Report| report.revision > 0 || !report.items.is_empty();
        let reports = fleet.entries.iter().map(|entry| &entry.report);
        reports
            .filter(|report| report.state == ReportState::Rejected && is_running(report))
            .filter(|report| report.subject == Subject::config(prefix))
            .map(|report| report.revision)
            .collect()
    }

    /// The same keys, for a reader that has no reason to reveal secrets.
    pub(crate) fn without_secrets(&self) -> Self {
        Self {
            secrets: Arc::default(),
            ..self.clone()
        }
    }

    /// The revision of all keys.
    pub fn revision(&self) -> u64 {
        self.view.revision()
    }

    /// The keys with a prefix.
    pub fn view(&self, prefix: &str) -> Arc<MirrorView> {
        let (range, revision) = (KeyRange::prefix(prefix), self.revision());
        Arc::new(MirrorView::of(
            self.view.range(&range).cloned(),
            revision..=revision,
        ))
    }

    /// The plaintext of one of its entries.
    pub fn secret(&self, entry: &Entry) -> Option<MirroredSecret> {
        Some(MirroredSecret {
            revealed: Arc::clone(self.secrets.get(&entry.key)?),
            is_newest: false,
            age: Duration::MAX,
        })
    }

    /// Whether both have the same versions of keys and secrets.
    pub(crate) fn has_same_content(&self, other: &Self) -> bool {
        self.view.iter().eq(other.view.iter()) && self.secrets.keys().eq(other.secrets.keys())
    }

    pub(crate) fn snapshot(&self) -> MirrorSnapshot {
        MirrorSnapshot {
            view: Arc::clone(&self.view),
            secrets: Arc::new(SecretSnapshot::new(Secrets::clone(&self.secrets))),
            confirmed_at: self.confirmed_at,
        }
    }

    pub(crate) fn to_cached(&self, serial: u64) -> CachedState {
        CachedState {
            serial,
            view: MirrorView::clone(&self.view),
            secrets: Secrets::clone(&self.secrets),
            confirmed_at: self.confirmed_at.unwrap_or(SystemTime::UNIX_EPOCH),
            endpoints: Vec::new(),
            administrators: Vec::new(),
            newer: self
                .newer
                .as_ref()
                .map(|newer| Box::new(newer.to_cached(serial))),
        }
    }
}

async fn reveal_all(
    client: &Client,
    view: &MirrorView,
    reason: &str,
) -> Result<Secrets, ReadError> {
    let mut secrets = Secrets::new();
    for entry in view.iter() {
        let is_needed = client
            .needs_secret
            .as_ref()
            .is_none_or(|needs| needs(&entry.key));
        if !entry.is_secret() || !is_needed {
            continue;
        }
        let options = RevealOptions {
            revision: Some(entry.modified),
            reason: reason.to_owned(),
            ..RevealOptions::default()
        };
        let secret = match client
            .secrets()
            .reveal_with(entry.key.clone(), options)
            .await
        {
            Err(
                ReadError::Denied { .. }
                | ReadError::Refused {
                    reason: Reason::Destroyed,
                    ..
                },
            ) => continue,
            revealed => revealed?.secret,
        };
        let revealed = RevealedSecret {
            entry: Arc::clone(entry),
            secret,
            needs_reason: false.into(),
        };
        secrets.insert(entry.key.clone(), Arc::new(revealed));
    }
    Ok(secrets)
}

/// It delays a start without a quorum.
const FLEET_TIMEOUT: Duration = Duration::from_secs(2);
