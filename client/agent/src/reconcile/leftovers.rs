//! Removes the files of a set that no service is meant to read any more, because they may contain secrets.

use std::{collections::BTreeSet, path::Path, time::Duration};

use holdfast_client::ReadError;
use tokio::time::Instant;

use super::{Context, blocking, journal::Journal, source::Source};
use crate::{install, settings::Target};

pub(super) struct Leftovers {
    context: Context,
    review_at: Instant,
}

impl Leftovers {
    pub(super) fn new(context: Context) -> Self {
        Self {
            context,
            review_at: Instant::now(),
        }
    }

    /// Does its work every few seconds. What fails is repeated then.
    pub(super) async fn maintain(&mut self, source: &Source, journal: &mut Journal) {
        if Instant::now() < self.review_at {
            return;
        }
        let folder = match self.context.settings.target() {
            Target::Folder(folder) => Some(folder),
            Target::SingleFiles | Target::App(_) => None,
        };
        let mut result = self.follow_watched(folder, journal).await;
        if let Some(folder) = folder {
            result = result.and(self.follow_destructions(folder, source, journal).await);
        }
        if let Err(why) = result {
            tracing::warn!(set = %self.context.settings.name, why, "cannot remove older files yet");
        }
        self.review_at = Instant::now() + REVIEW_INTERVAL;
    }

    /// Removes the folder `watched` when the settings no longer ask for it there.
    async fn follow_watched(
        &self,
        folder: Option<&Path>,
        journal: &mut Journal,
    ) -> Result<(), String> {
        let wanted = folder.filter(|_| self.context.settings.watched);
        if journal.record.watched_in.as_deref() == wanted {
            return Ok(());
        }
        if let Some(earlier) = journal.record.watched_in.clone() {
            let installed = journal.record.installed.clone();
            let copies = self.context.copies.clone();
            blocking(move || install::remove_watched(&earlier, installed.as_ref(), &copies))
                .await?;
        }
        journal.record.watched_in = wanted.map(Path::to_owned);
        journal.try_save().await;
        Ok(())
    }

    /// Removes the older versions up to the last one with a destroyed secret. The record may not know the secrets of the first.
    async fn follow_destructions(
        &self,
        folder: &Path,
        source: &Source,
        journal: &mut Journal,
    ) -> Result<(), String> {
        if journal.record.secrets.is_empty() || source.is_offline() {
            return Ok(());
        }
        let Ok(mut names) = install::version_names(folder) else {
            return Ok(());
        };
        journal
            .record
            .secrets
            .retain(|name, _| names.contains(name));
        if names.len() < 2 {
            return Ok(());
        }
        // Without an answer, nothing counts as destroyed.
        let Ok(Some(last)) = self.last_with_destroyed(&names, source, journal).await else {
            return Ok(());
        };
        names.truncate(last + 1);
        tracing::info!(set = %self.context.settings.name, "removing older versions with a destroyed secret");
        let folder = folder.to_owned();
        blocking(move || install::remove_versions(&folder, &names)).await
    }

    async fn last_with_destroyed(
        &self,
        names: &[String],
        source: &Source,
        journal: &Journal,
    ) -> Result<Option<usize>, ReadError> {
        let client = self.context.mirrors.client().with_timeout(TIMEOUT);
        let current = source
            .newest()
            .into_iter()
            .flat_map(|it| &it.desired.secrets);
        let mut intact = BTreeSet::from_iter(current);
        for (index, name) in names.iter().enumerate().rev() {
            for (key, revision) in journal.record.secrets.get(name).into_iter().flatten() {
                if intact.insert((key, revision)) && client.is_destroyed(key, *revision).await? {
                    return Ok(Some(index));
                }
            }
        }
        Ok(None)
    }
}

const REVIEW_INTERVAL: Duration = Duration::from_secs(5);
const TIMEOUT: Duration = Duration::from_secs(2);
