//! Runs the tasks of one set, and tells the planner of changes in the store and on the disk.

use std::{path::Path, sync::Arc, time::Duration};

use futures::FutureExt as _;
use holdfast_client::ReadError;
use holdfast_plan::set::{self, Event, Inspection, Memory, Origin, Outcome, Purpose, Slot, Task};
use tokio::{
    sync::mpsc,
    time::{MissedTickBehavior, interval, sleep},
};
use tokio_util::sync::CancellationToken;

use super::{
    Context, app, blocking, capture,
    commands::Commands,
    driver::SetMailbox,
    edits::LocalFiles,
    installation::{self, Vetted},
    journal::Journal,
    leftovers::Leftovers,
    shelf::Shelf,
    source::{Built, Source},
    status::Details,
    summarize,
};
use crate::{
    error::chain,
    install::{self, RecordError},
};

/// An effect for the executor.
pub(super) enum Order {
    Save(Memory),
    Run(Task, CancellationToken),
}

pub(super) struct Executor {
    context: Context,
    mailbox: SetMailbox,
    journal: Journal,
    source: Source,
    shelf: Shelf,
    leftovers: Leftovers,
    commands: Commands,
    /// Why its units cannot be watched.
    unit_note: Option<String>,
    /// For an app.
    local: Option<LocalFiles>,
    /// The installed files, if this process has built them.
    installed: Option<Arc<Built>>,
    vetted: Option<Vetted>,
    details: Details,
}

/// Keeps an executor running. Another process may have the record, and a panic must not end the other sets.
pub(super) async fn supervise(
    context: Context,
    state: Arc<Path>,
    mailbox: SetMailbox,
    mut orders: mpsc::UnboundedReceiver<Order>,
) {
    loop {
        let why = match Executor::open(context.clone(), &state, mailbox.clone()).await {
            Ok(executor) => {
                let running = std::panic::AssertUnwindSafe(executor.run(&mut orders));
                if running.catch_unwind().await.is_ok() {
                    return;
                }
                "the work on the set panicked; this is a bug in kvagent".to_owned()
            }
            Err(error) => chain(&error),
        };
        mailbox.tell(Event::Closed(why));
        sleep(RESTART_DELAY).await;
        while orders.try_recv().is_ok() {}
    }
}

impl Executor {
    /// Fails if another process has the record of the set open.
    pub(super) async fn open(
        context: Context,
        state: &Path,
        mailbox: SetMailbox,
    ) -> Result<Self, RecordError> {
        let journal = Journal::open(state, &context.settings)?;
        let copies = context.copies.clone();
        if let Err(why) = blocking(move || install::migrate::copies(&copies)).await {
            tracing::warn!(set = %context.settings.name, why, "the copies still depend on the agent's identity");
        }
        let served = journal.last_run().and_then(|run| run.served.clone());
        Ok(Self {
            journal,
            source: Source::new(context.clone()),
            shelf: Shelf::open(context.clone()).await,
            leftovers: Leftovers::new(context.clone()),
            commands: Commands::new(context.clone(), served),
            unit_note: super::unit::note(&context.settings).await,
            local: LocalFiles::of(&context),
            installed: None,
            vetted: None,
            details: Details::default(),
            context,
            mailbox,
        })
    }

    /// An operator asks for the run, so files that have failed are tried again, and no other node tries them first.
    pub(super) async fn prepare_single_run(&mut self) -> Result<(), ReadError> {
        self.journal.forget_rejection();
        self.source.is_single_run = true;
        self.source.open().await
    }

    /// Runs until there are no more orders.
    pub(super) async fn run(mut self, orders: &mut mpsc::UnboundedReceiver<Order>) {
        self.describe(Some(Event::Opened(self.journal.opened())));
        let mut ticks = interval(TICK);
        ticks.set_missed_tick_behavior(MissedTickBehavior::Delay);
        loop {
            tokio::select! {
                biased;
                _ = ticks.tick() => Box::pin(self.maintain()).await,
                () = self.source.changed() => self.mailbox.tell(Event::Changed),
                order = orders.recv() => match order {
                    Some(Order::Save(memory)) => self.journal.remember(memory, self.commands.served.clone()).await,
                    Some(Order::Run(task, abort)) => {
                        let outcome = Box::pin(self.perform(task, &abort)).await;
                        self.describe(Some(Event::Done(outcome)));
                    }
                    None => return,
                },
                () = LocalFiles::touched(&mut self.local) => self.mailbox.tell(Event::Touched),
            }
        }
    }

    async fn perform(&mut self, task: Task, abort: &CancellationToken) -> Outcome {
        let outcome = match task {
            Task::Build => Box::pin(self.build(abort)).await,
            Task::Inspect => Ok(Outcome::Inspected(self.inspect().await)),
            Task::Vet(source) => Box::pin(self.vet(source, abort)).await,
            Task::Install(source, purpose) => Box::pin(self.install(source, purpose)).await,
            Task::Remove => self.remove().await,
            Task::Reinstall => Box::pin(self.reinstall()).await,
            Task::Keep(slot, origin) => Box::pin(self.keep(slot, origin)).await,
            Task::Discard(slot) => {
                self.shelf.discard(slot, &mut self.journal).await;
                self.mailbox.tell(self.shelf.event());
                Ok(Outcome::Succeeded)
            }
            Task::Identify(revision, templates) => {
                let built = self.files_at(revision, templates).await;
                built
                    .map(|built| Outcome::Identified(built.files.digest))
                    .map_err(Outcome::Failed)
            }
            Task::Publish(publication) => {
                let publishing = capture::publish(
                    &self.context,
                    self.local.as_ref(),
                    &self.source,
                    &publication,
                );
                Ok(abort
                    .run_until_cancelled(Box::pin(publishing))
                    .await
                    .unwrap_or(Outcome::Aborted))
            }
            Task::SetAside(paths) => {
                let installed = self.installed_files().await;
                app::set_aside(&self.context, &mut self.journal, installed, paths).await
            }
            Task::BringBack => app::bring_back(&self.context, &mut self.journal).await,
            Task::Check { .. } | Task::Reload | Task::Stop | Task::Start | Task::Probe => {
                let running = self.commands.run(&task, &mut self.journal, &self.source);
                Ok(abort
                    .run_until_cancelled(Box::pin(running))
                    .await
                    .unwrap_or(Outcome::Aborted))
            }
        };
        outcome.unwrap_or_else(|outcome| outcome)
    }

    /// Here and below, an error is an outcome that ends the task early.
    async fn build(&mut self, abort: &CancellationToken) -> Result<Outcome, Outcome> {
        let was_open = self.source.feed().is_some();
        let opened = abort.run_until_cancelled(self.source.open()).await;
        if let Err(error) = opened.ok_or(Outcome::Aborted)? {
            let is_denied = matches!(error, ReadError::Denied { .. });
            self.shelf
                .load_without_feed(&self.source, &mut self.journal, is_denied)
                .await;
            self.mailbox.tell(self.shelf.event());
            return Ok(Outcome::Built(Source::unavailable(chain(&error))));
        }
        let offer = self.source.build(&mut self.journal, abort).await;
        if !was_open || self.source.take_key_change() {
            self.shelf.load(&self.source, &self.journal.record).await;
            self.mailbox.tell(self.shelf.event());
        }
        if let Some(newest) = self
            .source
            .newest()
            .filter(|it| self.journal.has_installed(&it.desired))
        {
            self.journal.note_same_files(&newest.desired);
            self.installed = Some(Arc::clone(newest));
        }
        offer.map(Outcome::Built).ok_or(Outcome::Aborted)
    }

    async fn inspect(&mut self) -> Inspection {
        let Some(installed) = self.journal.record.installed.clone() else {
            return Inspection::default();
        };
        let inspection = match &mut self.local {
            Some(local) => local.inspect(installed, &self.mailbox).await,
            None => {
                let settings = Arc::clone(&self.context.settings);
                let drift = blocking(move || install::find_drift(&settings, &installed)).await;
                let differences = drift.unwrap_or_else(|why| vec![why]);
                Inspection {
                    damage: (!differences.is_empty()).then(|| summarize(&differences)),
                    ..Inspection::default()
                }
            }
        };
        self.details
            .note_damage(&self.context.settings, inspection.damage.as_deref());
        inspection
    }

    async fn files(&mut self, source: set::Source) -> Result<Arc<Built>, Outcome> {
        let set::Source::Kept(slot) = source else {
            return self.source.newest().cloned().ok_or(Outcome::Aborted);
        };
        let before = self.shelf.digest(slot);
        let built = self
            .shelf
            .build(slot, &self.source, &self.journal.record)
            .await;
        self.mailbox.tell(self.shelf.event());
        // Otherwise the planner has asked for files that are no longer there.
        built
            .filter(|built| Some(built.files.digest) == before)
            .ok_or(Outcome::Aborted)
    }

    async fn vet(
        &mut self,
        source: set::Source,
        abort: &CancellationToken,
    ) -> Result<Outcome, Outcome> {
        let built = self.files(source).await?;
        self.vetted =
            Some(installation::vet(&self.context, &mut self.journal, &built, abort).await?);
        Ok(Outcome::Succeeded)
    }

    async fn install(&mut self, source: set::Source, purpose: Purpose) -> Result<Outcome, Outcome> {
        let mut built = self.files(source).await?;
        let written = match &mut self.local {
            Some(_) => {
                if source != set::Source::Newest {
                    built = app::with_captured_files(
                        &self.context,
                        &self.journal.record,
                        &built,
                        self.installed.as_deref(),
                    );
                }
                let is_offline = self.source.is_offline();
                app::install(
                    &self.context,
                    &mut self.journal,
                    &built,
                    purpose,
                    is_offline,
                )
                .await?
            }
            None => {
                let has_retired_key = self.source.has_retired_key();
                installation::install(
                    &self.context,
                    &mut self.journal,
                    &built,
                    self.vetted.take(),
                    has_retired_key,
                )
                .await?;
                set::Written::default()
            }
        };
        let name = &self.context.settings.name;
        tracing::info!(set = %name, revision = built.files.revision, "installed a set");
        for warning in &built.desired.warnings {
            tracing::warn!(set = %name, "{warning}");
        }
        self.installed = Some(built);
        self.commands.served = None;
        self.details.note_installation();
        Ok(Outcome::Installed(written))
    }

    async fn remove(&mut self) -> Result<Outcome, Outcome> {
        installation::remove(&self.context, &mut self.journal).await?;
        self.installed = None;
        Ok(Outcome::Succeeded)
    }

    async fn reinstall(&mut self) -> Result<Outcome, Outcome> {
        let installed = self.installed_files().await;
        let result = match installed {
            _ if self.local.is_some() => {
                app::reinstall(&self.context, &self.journal.record, installed).await
            }
            Some(built) if self.inspect().await.damage.is_some() => {
                installation::install(&self.context, &mut self.journal, &built, None, false).await
            }
            _ => Ok(()),
        };
        if let Err(Outcome::Failed(why) | Outcome::Interrupted(why)) = &result {
            let name = &self.context.settings.name;
            tracing::warn!(set = %name, why, "cannot write the change again after the service has stopped");
        }
        result.map(|()| Outcome::Succeeded)
    }

    /// After a restart of the agent, they may be only on the shelf or in the history.
    async fn installed_files(&mut self) -> Option<Arc<Built>> {
        let (digest, revision) = self
            .journal
            .installed()
            .map(|it| (it.digest, it.revision))?;
        if self.installed.is_none() {
            let record = &self.journal.record;
            let built = match self.shelf.slot_of(digest) {
                Some(slot) => self.shelf.build(slot, &self.source, record).await,
                None => self.source.at(revision, None, record).await.ok(),
            };
            self.installed = built.filter(|built| built.files.digest == digest);
        }
        self.installed
            .clone()
            .filter(|built| built.files.digest == digest)
    }

    /// The files that another node has built from a revision, and from the templates with this digest.
    async fn files_at(
        &mut self,
        revision: u64,
        templates: Option<u64>,
    ) -> Result<Arc<Built>, String> {
        let record = &self.journal.record;
        let templates = self.shelf.templates(templates, &self.source, record);
        let built = self.source.at(revision, Some(templates), record).await;
        let name = &self.context.settings.name;
        built.inspect_err(
            |why| tracing::warn!(set = %name, why, "cannot read the files that another node uses"),
        )
    }

    async fn keep(&mut self, slot: Slot, origin: Origin) -> Result<Outcome, Outcome> {
        let built = match origin {
            Origin::Installed => self.installed_files().await,
            Origin::History(revision, templates) => self.files_at(revision, templates).await.ok(),
        };
        // Files that hold something back could not be built again from their values alone.
        let built = built.filter(|built| built.desired.held_back.is_empty());
        if let Some(built) = &built {
            self.shelf.keep(slot, built, &mut self.journal).await;
        }
        self.mailbox.tell(self.shelf.event());
        built
            .map(|_| Outcome::Succeeded)
            .ok_or(Outcome::Failed(String::new()))
    }

    /// Follows what the cluster withdraws, and what a person does with the copies. Repeats a save that has failed.
    async fn maintain(&mut self) {
        if self.journal.problem.is_some() {
            self.journal.try_save().await;
            self.describe(None);
        }
        if self.source.review_keys().await {
            self.mailbox.tell(Event::Changed);
        }
        if self
            .shelf
            .maintain(&self.source, &self.journal.record)
            .await
        {
            self.mailbox.tell(self.shelf.event());
        }
        self.leftovers
            .maintain(&self.source, &mut self.journal)
            .await;
        if self.notes() != self.details.notes {
            self.describe(None);
        }
    }

    fn notes(&self) -> Vec<String> {
        let of_files = self.local.iter().flat_map(LocalFiles::notes);
        let of_settings = [self.source.note(), self.unit_note.clone()];
        of_settings.into_iter().flatten().chain(of_files).collect()
    }

    fn describe(&mut self, event: Option<Event>) {
        self.details.notes = self.notes();
        let installed = self.installed.as_ref();
        self.details.is_incomplete = installed.is_some_and(|it| !it.desired.held_back.is_empty());
        let copies = self.local.as_ref().map(|_| &self.context.copies);
        self.details.conflict_at = copies.and_then(|it| it.last_conflict_at());
        self.details.update(
            &self.context.settings,
            &self.journal,
            &self.source,
            &self.commands,
        );
        self.mailbox.describe(self.details.clone(), event);
    }
}

const TICK: Duration = Duration::from_secs(1);
const RESTART_DELAY: Duration = Duration::from_secs(5);
