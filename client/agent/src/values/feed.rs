//! Follows the mirrors of several prefixes and reads them at a common revision.

use std::{sync::Arc, time::Duration};

use futures::future;
use holdfast_client::{
    Entry, Mirror, MirrorChanges, MirrorView, Origin, Place, ReadError,
    certificates::{CertificateName, CertificatePart},
    internal::{LastGood, SavedState},
};

use super::{
    Item, MirrorPool, Values,
    mirrors::{SERVER_TIMEOUT, secret_of},
};
use crate::certificate::{OTHER_VERSIONS, is_for_encryption};

/// The mirrors of a set's prefixes.
pub(crate) struct Feed {
    mirrors: Vec<(String, Mirror)>,
    changes: Vec<MirrorChanges>,
    place: Place,
    reveals: bool,
    /// Whether cached values of different revisions may be used together.
    mixes_cached: bool,
    /// The number of mirrors that [`Feed::open`] has opened. The set is built also without the secrets of later ones.
    required: usize,
    /// Whether the role does not allow reading the settings of the certificate.
    are_settings_denied: bool,
}

/// Why no values are available yet.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotReady {
    /// The prefixes have different revisions; all must reach this one.
    #[error("the set's prefixes are not at the same revision yet")]
    DifferentRevisions(u64),
    /// Some prefixes are of a history that the cluster has lost, and others follow the cluster.
    #[error("{0}")]
    DifferentHistories(String),
    /// The plaintext of a secret has not arrived.
    #[error("the secret {key} has not been opened yet{why}")]
    SecretPending {
        key: String,
        /// The cluster's reason, with a leading colon, or empty.
        why: String,
    },
}

impl Feed {
    /// Opens the mirrors of the prefixes.
    pub(crate) async fn open(
        mirrors: &MirrorPool,
        prefixes: &[String],
        reveals: bool,
        place: Place,
    ) -> Result<Self, ReadError> {
        // Concurrently: while all servers are down, each waits for a timeout.
        let opening = prefixes.iter().map(async |prefix| {
            let mirror = mirrors.partial_mirror(prefix, reveals).await?;
            Ok::<_, ReadError>((prefix.clone(), mirror))
        });
        let mirrors = future::try_join_all(opening).await?;
        let changes = mirrors.iter().map(|(_, mirror)| mirror.changes());
        Ok(Self {
            changes: changes.collect(),
            required: mirrors.len(),
            mirrors,
            ..Self::without_mirrors(reveals, place)
        })
    }

    /// It provides only the values of older states.
    pub(crate) fn without_mirrors(reveals: bool, place: Place) -> Self {
        Self {
            mirrors: Vec::new(),
            changes: Vec::new(),
            place,
            reveals,
            mixes_cached: false,
            required: 0,
            are_settings_denied: false,
        }
    }

    /// Also provides values while the cached copies of the prefixes have different revisions, because each is written
    /// when its prefix changes. For values that prove themselves that they belong together, as a certificate and its
    /// key do.
    pub(crate) fn mix_cached(self) -> Self {
        Self {
            mixes_cached: true,
            ..self
        }
    }

    /// Also follows the settings of a certificate and, if it is for encryption, its other versions. What cannot be opened
    /// now is missing in the values, and tried again by the next call.
    pub(crate) async fn follow_versions(&mut self, pool: &MirrorPool, name: &CertificateName) {
        if self.are_settings_denied {
            return;
        }
        let key = name.key(CertificatePart::Settings);
        let settings = self.add(pool, &key.to_string()).await;
        self.are_settings_denied = matches!(settings, Some(Err(ReadError::Denied { .. })));
        let view = settings.and_then(Result::ok).map(|mirror| mirror.view());
        let value = view
            .as_ref()
            .and_then(|view| view.get(key.as_bytes())?.value.as_ref());
        if value.is_some_and(is_for_encryption) {
            for folder in OTHER_VERSIONS {
                self.add(pool, &format!("{}{folder}", name.prefix())).await;
            }
        }
    }

    /// `None` if there is neither a cached copy nor a server.
    async fn add(&mut self, pool: &MirrorPool, prefix: &str) -> Option<Result<Mirror, ReadError>> {
        if let Some((_, mirror)) = self.mirrors.iter().find(|(known, _)| known == prefix) {
            return Some(Ok(mirror.clone()));
        }
        let opened = if self.is_offline() {
            tokio::time::timeout(
                SERVER_TIMEOUT,
                pool.mirror_within(prefix, self.reveals, Duration::ZERO),
            )
            .await
            .ok()?
        } else {
            pool.mirror(prefix, self.reveals).await
        };
        if let Ok(mirror) = &opened {
            self.changes.push(mirror.changes());
            self.mirrors.push((prefix.to_owned(), mirror.clone()));
        }
        Some(opened)
    }

    /// Waits for a change. Returns `false` if the mirrors have stopped.
    pub(crate) async fn changed(&mut self) -> bool {
        let next = self
            .changes
            .iter_mut()
            .map(|changes| Box::pin(changes.changed()));
        let (changed, ..) = future::select_all(next).await;
        changed.is_some()
    }

    /// Waits until there are no changes for the given time, at most ten times as long.
    pub(crate) async fn until_quiet(&mut self, quiet: Duration) {
        let quiet_once =
            async { while let Ok(true) = tokio::time::timeout(quiet, self.changed()).await {} };
        // If changes never stop, use the values at the limit.
        let _ = tokio::time::timeout(quiet * 10, quiet_once).await;
    }

    /// Why the mirrors cannot follow the cluster, if the cluster gave a reason.
    pub(crate) fn problem(&self) -> Option<String> {
        // A refused secret is reported by the file that uses it, except for the other versions of a certificate.
        let (required, versions) = self.mirrors.split_at(self.required);
        let failure = required.iter().find_map(|(_, mirror)| mirror.failure());
        failure.or_else(|| versions.iter().find_map(|(_, mirror)| mirror.problem()))
    }

    /// The problem of a mirror whose history the cluster has lost.
    pub(crate) fn reverted(&self) -> Option<String> {
        let mut mirrors = self.mirrors.iter().map(|(_, mirror)| mirror);
        mirrors.find(|mirror| mirror.is_reverted())?.problem()
    }

    /// How long ago the cluster last confirmed the values; `Duration::MAX` if it never did.
    pub(crate) fn age(&self) -> Duration {
        let ages = self.mirrors.iter().map(|(_, mirror)| mirror.age());
        ages.max().unwrap_or(Duration::MAX)
    }

    /// Whether values come from the cache because no server has responded since the agent started.
    pub(crate) fn is_offline(&self) -> bool {
        let mut mirrors = self.mirrors.iter();
        mirrors.any(|(_, mirror)| mirror.origin() == Origin::Disk)
    }

    /// Whether a quorum has confirmed the values within the last minute. An isolated node cannot do that, and
    /// cached values do not count.
    pub(crate) fn is_confirmed(&self) -> bool {
        let mut mirrors = self.mirrors.iter();
        mirrors.all(|(_, mirror)| mirror.is_confirmed()) && self.age() < CONFIRMATION_MAX_AGE
    }

    /// Returns values that are at least as new as the mirrors at the call; waits briefly if some are still being transferred.
    pub(crate) async fn values(&self) -> Result<Values, NotReady> {
        let deadline = tokio::time::Instant::now() + TRANSFER_TIMEOUT;
        let at_call: Vec<_> = self
            .mirrors
            .iter()
            .map(|(_, mirror)| mirror.view())
            .collect();
        loop {
            let not_ready = match self.read(&at_call) {
                Err(
                    not_ready @ (NotReady::DifferentRevisions(_) | NotReady::SecretPending { .. }),
                ) => not_ready,
                other => return other,
            };
            if tokio::time::Instant::now() >= deadline || self.problem().is_some() {
                return Err(not_ready);
            }
            if let NotReady::DifferentRevisions(revision) = not_ready {
                let reached = self
                    .mirrors
                    .iter()
                    .map(|(_, mirror)| mirror.wait_for(revision, TRANSFER_TIMEOUT));
                future::join_all(reached).await;
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    pub(crate) fn prefixes(&self) -> Vec<String> {
        let mirrors = self.mirrors.iter();
        mirrors.map(|(prefix, _)| prefix.clone()).collect()
    }

    /// Its mirrors of these prefixes.
    pub(crate) fn mirrors(&self, prefixes: &[String]) -> Vec<Mirror> {
        let mirrors = self.mirrors.iter();
        let wanted = mirrors.filter(|(prefix, _)| prefixes.contains(prefix));
        wanted.map(|(_, mirror)| mirror.clone()).collect()
    }

    /// The values of the last good state, which has these prefixes, without what the cluster has withdrawn.
    pub(crate) async fn last_good(
        &self,
        last_good: &mut LastGood,
        prefixes: &[String],
    ) -> Option<Values> {
        let state = last_good.state(&self.mirrors(prefixes)).await?;
        Some(self.values_under(&state, prefixes))
    }

    /// The values of an older state.
    pub(crate) fn values_of(&self, state: &SavedState) -> Values {
        self.values_under(state, &self.prefixes())
    }

    fn values_under(&self, state: &SavedState, prefixes: &[String]) -> Values {
        let mut values = Values::new(self.place.clone(), state.revision(), false);
        for prefix in prefixes {
            let Ok(()) = values.add::<!>(prefix, state.view(prefix), |entry| {
                Ok(match state.secret(entry) {
                    _ if !self.reveals => Item::Sealed,
                    Some(secret) => Item::Revealed(secret),
                    None => Item::Refused("it was destroyed or denied".to_owned()),
                })
            });
        }
        values
    }

    /// The state at a revision, from the mirrors or else from the cluster's history.
    pub(crate) async fn state_at(
        &self,
        pool: &MirrorPool,
        revision: u64,
    ) -> Result<SavedState, ReadError> {
        let views: Vec<_> = self
            .mirrors
            .iter()
            .map(|(_, mirror)| mirror.view())
            .collect();
        if let Ok(values) = self.read(&views)
            && values.are_of(revision)
        {
            return Ok(values.to_state(revision));
        }
        let prefixes = self.prefixes();
        let state = pool.state_at(&prefixes, self.reveals, revision).await?;
        Ok(self.values_of(&state).to_state(revision))
    }

    fn read(&self, at_call: &[Arc<MirrorView>]) -> Result<Values, NotReady> {
        let reverted = self.reverted();
        let views = self.mirrors.iter().zip(at_call);
        let views: Vec<_> = views
            .map(|((_, mirror), at_call)| view_since(mirror, at_call))
            .collect();
        // Checked before and after the views were read, since mirrors change their history one by one.
        if let Some(why) = reverted.or_else(|| self.reverted())
            && !self.mirrors.iter().all(|(_, mirror)| mirror.is_reverted())
        {
            return Err(NotReady::DifferentHistories(why));
        }
        // Each view is valid from its last change to its revision; a common revision must be in all ranges.
        let revision = views.iter().map(|view| view.revision()).min().unwrap_or(0);
        let since = views.iter().map(|view| view.changed()).max().unwrap_or(0);
        if since > revision && !(self.mixes_cached && self.is_offline()) {
            return Err(NotReady::DifferentRevisions(since));
        }
        let is_confirmed = self.is_confirmed();
        let mut values = Values::new(self.place.clone(), revision, is_confirmed);
        for (place, ((prefix, mirror), view)) in self.mirrors.iter().zip(views).enumerate() {
            values.add(prefix, view, |entry| match self.secret(mirror, entry) {
                Err(_) if place >= self.required && mirror.problem().is_some() => Ok(Item::Sealed),
                item => item,
            })?;
        }
        Ok(values)
    }

    fn secret(&self, mirror: &Mirror, entry: &Entry) -> Result<Item, NotReady> {
        if !self.reveals {
            return Ok(Item::Sealed);
        }
        secret_of(mirror, entry)
            .map(Item::Revealed)
            .or_else(|| Some(Item::Refused(mirror.refusal_of(entry)?.to_string())))
            .or_else(|| {
                let why = "it was deleted or denied before the agent's last start";
                (mirror.origin() == Origin::Disk).then(|| Item::Refused(why.to_owned()))
            })
            .ok_or_else(|| NotReady::SecretPending {
                key: entry.key.to_string(),
                why: mirror
                    .failure()
                    .map(|why| format!(": {why}"))
                    .unwrap_or_default(),
            })
    }
}

/// Prefers the last complete view: while secrets keep changing, the current one always lacks one.
fn view_since(mirror: &Mirror, since: &MirrorView) -> Arc<MirrorView> {
    let (complete, now) = (mirror.complete_view(), mirror.view());
    match complete {
        // Without a server, no secret arrives.
        Some((complete, _)) if mirror.origin() == Origin::Disk => complete,
        Some((complete, _)) if complete.continues(since) && now.continues(&complete) => complete,
        _ => now,
    }
}

/// How long changes may take to arrive in all mirrors before it is reported as a problem. Longer than a failover.
const TRANSFER_TIMEOUT: Duration = Duration::from_secs(6);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
const CONFIRMATION_MAX_AGE: Duration = Duration::from_secs(60);
