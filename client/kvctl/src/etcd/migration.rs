//! The steps of a migration: check, copy and follow.

use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_client::{Client, Key, ReadError};
use indicatif::ProgressFinish;

use super::{
    comparison::Comparison,
    error::MigrationError,
    feed::{Changes, Feed},
    pages::Pages,
    rules::{Decision, Rules, refusal},
    source::Source,
    summary::Summary,
    writer::Writer,
};
use crate::{convert::text::count, progress, prompt, session::Session, signals::StopSignals};

pub(super) struct Migration<'a> {
    pub(super) session: &'a Session,
    pub(super) source: Source,
    pub(super) client: Client,
    pub(super) rules: Rules,
    pub(super) writer: Writer,
}

/// What a pass over all keys does with the differences.
#[derive(Clone, Copy)]
enum Pass {
    Count,
    Warn,
    Write,
}

impl Migration<'_> {
    /// Compares the latest revision without writing. Fails if a key cannot be copied.
    pub(super) async fn check(&mut self) -> Result<Comparison, MigrationError> {
        let revision = self.source.latest_revision().await?;
        let comparison = self.compare(revision, Pass::Warn).await?;
        match comparison.refused {
            0 => Ok(comparison),
            refused => Err(refusal(format_args!("the {} above", count(refused, "key"))).into()),
        }
    }

    /// Makes Holdfast equal to the latest revision. Starts again if etcd compacts that revision meanwhile.
    pub(super) async fn copy(&mut self, may_delete: bool) -> Result<Comparison, MigrationError> {
        for _ in 0..MAX_COPY_ATTEMPTS {
            match self.copy_once(may_delete).await {
                Err(MigrationError::Compacted) => self.writer.flush().await?,
                result => return result,
            }
        }
        Err(MigrationError::Compacted)
    }

    async fn copy_once(&mut self, may_delete: bool) -> Result<Comparison, MigrationError> {
        let checked = self.check().await?;
        if checked.is_equal() {
            return Ok(checked);
        }
        // etcd derives the cluster id from its settings, so an empty or unrelated cluster can have the same id.
        if checked.differences.deleted > 0 {
            let question = format!("Delete {}?", count(checked.differences.deleted, "key"));
            prompt::confirm_unless(may_delete, &question)?;
        }
        let copied = self.compare(checked.revision, Pass::Write).await?;
        self.writer.flush().await?;
        Ok(copied)
    }

    /// Applies the changes after `revision` until a signal arrives. A signal never interrupts a write.
    pub(super) async fn follow(
        &mut self,
        revision: i64,
        signals: &mut StopSignals,
    ) -> Result<(), MigrationError> {
        let output = &self.session.output;
        output.info(format_args!(
            "copied etcd revision {revision}; following changes. To switch, stop the clients of etcd and press Ctrl-C"
        ));
        let mut feed = Feed::after(revision);
        loop {
            let changes = tokio::select! {
                biased;
                _ = signals.received() => return Ok(()),
                changes = feed.next(&mut self.source, output) => changes,
            };
            match changes {
                Ok(changes) => self.apply(changes).await?,
                Err(MigrationError::Compacted | MigrationError::TooLarge) => {
                    // An unread watch would block the connection.
                    drop(feed);
                    output.warn("the next changes of etcd are compacted or too large; comparing all keys instead");
                    feed = Feed::after(self.copy(true).await?.revision);
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// Determines whether the copy is still current.
    pub(super) async fn summarize(
        &mut self,
        copied: Comparison,
    ) -> Result<Summary, MigrationError> {
        let latest = self.source.latest_revision().await?;
        // The revision also rises with keys that are not copied.
        let up_to_date =
            latest == copied.revision || self.compare(latest, Pass::Count).await?.is_equal();
        Ok(Summary {
            comparison: copied,
            writes: self.writer.written,
            up_to_date,
            dry_run: false,
        })
    }

    async fn compare(&mut self, revision: i64, pass: Pass) -> Result<Comparison, MigrationError> {
        let bar = progress::bar(self.session, None, "keys").with_finish(ProgressFinish::AndClear);
        bar.set_message(match pass {
            Pass::Count | Pass::Warn => "comparing",
            Pass::Write => "copying",
        });
        let mut comparison = Comparison {
            revision,
            ..Comparison::default()
        };
        let mut pages = Pages::new(&mut self.source, &self.client, revision);
        while let Some((pair, entry)) = pages.next().await? {
            let decision = self.rules.decide(pair.as_ref(), entry.as_ref());
            comparison.record(pair.as_ref(), &decision);
            match (pass, decision) {
                (Pass::Write, Decision::Write(write) | Decision::Overwrite(write)) => {
                    self.writer.push(write).await?
                }
                (Pass::Write, Decision::Refuse(problem)) => return Err(refusal(problem).into()),
                (Pass::Warn, decision) => {
                    if let Some(warning) = warning(decision) {
                        bar.suspend(|| self.session.output.warn(warning));
                    }
                }
                _ => {}
            }
            bar.set_length(pages.total);
            bar.inc(u64::from(pair.is_some()));
        }
        Ok(comparison)
    }

    async fn apply(&mut self, changes: Changes) -> Result<(), MigrationError> {
        let (client, rules) = (&self.client, &self.rules);
        let decisions = stream::iter(changes).map(|(key, pair)| async move {
            let entry = match Key::new(key) {
                Ok(key) => client.get(key).await?.map(|found| found.entry),
                Err(_) => None,
            };
            Ok::<_, ReadError>(rules.decide(pair.as_ref(), entry.as_ref()))
        });
        let decisions: Vec<Decision> = decisions.buffered(CONCURRENT_READS).try_collect().await?;
        for decision in decisions {
            match decision {
                Decision::Write(write) | Decision::Overwrite(write) => self.writer.push(write).await?,
                Decision::Refuse(problem) => return Err(refusal(problem).into()),
                Decision::Keep(key) => self.session.output.warn(format_args!(
                    "{key}: deleted or leased in etcd, but kept because another client wrote it in Holdfast"
                )),
                Decision::Excluded | Decision::Unchanged => {}
            }
        }
        Ok(self.writer.flush().await?)
    }
}

fn warning(decision: Decision) -> Option<String> {
    match decision {
        Decision::Refuse(problem) => Some(problem),
        Decision::Overwrite(write) => Some(format!(
            "{}: the import replaces the version of another client",
            write.key
        )),
        Decision::Write(write) if write.value.is_none() => Some(format!(
            "{}: deleted or leased in etcd, so the import deletes its copy",
            write.key
        )),
        _ => None,
    }
}

const MAX_COPY_ATTEMPTS: usize = 5;
const CONCURRENT_READS: usize = 32;
