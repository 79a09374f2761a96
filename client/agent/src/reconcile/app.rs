//! Writes the files of an app to their real paths.

use std::{collections::BTreeSet, sync::Arc, time::Duration};

use futures::{StreamExt as _, stream};
use holdfast_app::{App, AppError, Changes, Entry, Kind, Manifest, Scope};
use holdfast_plan::set::{Outcome, Purpose, Written};

use super::{Context, blocking, journal::Journal, source::Built};
use crate::install::{
    DesiredSet, Record,
    app::{self, AppFiles, Lost},
};

pub(super) async fn install(
    context: &Context,
    journal: &mut Journal,
    built: &Arc<Built>,
    purpose: Purpose,
    is_offline: bool,
) -> Result<Written, Outcome> {
    let scope = scope(context)?;
    let files = files_of(built)?.clone();
    let before = journal.record.installed.clone();
    let base = before.as_ref().and_then(|it| it.manifest.clone());
    let mut lost = lost_contents(context, base.as_ref(), &files, is_offline).await;
    // What the service has saved becomes a copy, although the store has it.
    if purpose == Purpose::Return {
        lost.certainly.extend(saves(context, base.as_ref()));
    }
    // What the service saves during a search builds on other files, so it must not take the place of a captured file.
    let follows_store = matches!(purpose, Purpose::Change | Purpose::Follow);
    // The files that a service finds at first, and those that it has saved itself, can be on the disk already.
    let can_be_in_place = match &base {
        None => journal.record.serial == 0,
        Some(base) => {
            follows_store && context.settings.captures() && !has_pushed_files(base, &files.manifest)
        }
    };
    let was_whole = before.iter().all(|it| it.interrupted.is_empty());
    journal.record.serial += 1;
    journal.record.note_change(
        base.as_ref(),
        &files.manifest,
        node(context),
        can_be_in_place,
    );
    journal
        .begin(&built.desired, None)
        .await
        .map_err(Outcome::Failed)?;
    let earlier_digest = before.as_ref().map(|it| it.digest.clone());
    let own = context.clone();
    let written = blocking(move || {
        files.install(
            &scope,
            before.as_ref(),
            follows_store.then(|| node(&own)),
            &lost,
            &own.copies,
        )
    })
    .await;
    crate::fault::crash_at("installed");
    let mut written = written.map_err(|why| {
        journal.resolve_pending_installation();
        Outcome::Interrupted(why)
    })?;
    journal.record.own.append(&mut written.own);
    if purpose == Purpose::Search {
        journal.record.note_aside(written.replaced.clone());
    }
    match purpose {
        Purpose::Change | Purpose::Advance => journal
            .record
            .note_replaced(earlier_digest.unwrap_or_default(), written.replaced),
        Purpose::Retry => {}
        Purpose::Search | Purpose::Return | Purpose::Follow => written
            .edits
            .extend(restore_replaced(context, journal, built).await),
    }
    // An edit is no part of a change that a restart would write again.
    journal
        .record
        .changed
        .retain(|path, _| !written.edits.contains(path));
    journal.commit().await;
    let echoes = written
        .changes
        .values()
        .flatten()
        .map(|it| it.echoes.unwrap_or(0));
    Ok(Written {
        was_in_place: was_whole && can_be_in_place && written.changes.is_empty(),
        leaves_edits: !written.edits.is_empty(),
        asks_restart: journal.record.asks_restart(),
        echoes: echoes.min().filter(|_| was_whole).unwrap_or(0),
    })
}

/// The files as they were just before a change include the edits that it has replaced, and the node's own files at the paths
/// that were added since. Returns their paths.
async fn restore_replaced(
    context: &Context,
    journal: &mut Journal,
    kept: &Built,
) -> BTreeSet<String> {
    let replaced = journal
        .record
        .replaced
        .take_if(|(digest, _)| *digest == kept.desired.digest);
    let (Some(files), Ok(scope)) = (&kept.desired.app, scope(context)) else {
        return BTreeSet::new();
    };
    let mut edits = app::at_later_paths(&scope, &files.manifest, &journal.record.own);
    edits.extend(replaced.into_iter().flat_map(|(_, edits)| edits));
    if edits.is_empty() {
        return BTreeSet::new();
    }
    // After a failure, they are still reported as copies.
    restore(context, files.manifest.clone(), edits)
        .await
        .unwrap_or_default()
}

/// Whether the files differ from the installed ones only by what the service has saved. A deletion does not say who has made it.
pub(super) fn is_save(record: &Record, built: &Built) -> bool {
    let (Some(base), Some(next)) = (record.manifest(), &built.desired.app) else {
        return false;
    };
    let has_written = base
        .changes_to(&next.manifest)
        .values()
        .any(Option::is_some);
    has_written && base.restart == next.manifest.restart && !has_pushed_files(base, &next.manifest)
}

/// Going back removes no captured file. The result keeps the digest of the kept files.
pub(super) fn with_captured_files(
    context: &Context,
    record: &Record,
    kept: &Arc<Built>,
    installed: Option<&Built>,
) -> Arc<Built> {
    let base = record
        .installed
        .as_ref()
        .and_then(|it| it.manifest.as_ref());
    let (Some(base), Some(files)) = (base, kept.desired.app.clone()) else {
        return Arc::clone(kept);
    };
    let files = files.with_captured(base, installed.and_then(|it| it.desired.app.as_ref()));
    Arc::new(Built {
        files: kept.files,
        desired: DesiredSet {
            digest: kept.desired.digest.clone(),
            ..DesiredSet::of_app(&context.settings, files, &kept.values)
        },
        values: Arc::clone(&kept.values),
        layout: kept.layout.clone(),
    })
}

/// Writes the paths again that have changed since the service last accepted its files.
pub(super) async fn reinstall(
    context: &Context,
    record: &Record,
    installed: Option<Arc<Built>>,
) -> Result<(), Outcome> {
    if record.changed.is_empty() {
        return Ok(());
    }
    let scope = scope(context)?;
    let copies = context.copies.clone();
    let earlier = record.changed.clone();
    let files = installed_files(record, installed)?;
    let paths = earlier.keys().cloned().collect();
    // A service that writes back what it had before the change has lost nothing.
    let is_conflict =
        move |path: &str, kind: &Kind| earlier[path].as_ref().is_none_or(|it| it.kind != *kind);
    let undone = blocking(move || files.undo_edits(&scope, &paths, &copies, is_conflict)).await;
    undone.map(drop).map_err(Outcome::Failed)
}

pub(super) async fn set_aside(
    context: &Context,
    journal: &mut Journal,
    installed: Option<Arc<Built>>,
    paths: Vec<String>,
) -> Result<Outcome, Outcome> {
    let scope = scope(context)?;
    let copies = context.copies.clone();
    let files = installed_files(&journal.record, installed)?;
    let undone = blocking(move || {
        files.undo_edits(&scope, &BTreeSet::from_iter(paths), &copies, |_, _| true)
    })
    .await;
    journal
        .record
        .note_aside(undone.map_err(|why| failure(context, why))?);
    journal.try_save().await;
    Ok(Outcome::Succeeded)
}

pub(super) async fn bring_back(
    context: &Context,
    journal: &mut Journal,
) -> Result<Outcome, Outcome> {
    let aside = std::mem::take(&mut journal.record.aside);
    let installed = journal.record.installed.as_ref();
    let base = installed.and_then(|it| it.manifest.clone());
    let edits = restore(context, base.unwrap_or_default(), aside).await?;
    // Otherwise the next restart would write over them.
    journal
        .record
        .changed
        .retain(|path, _| !edits.contains(path));
    Ok(Outcome::Succeeded)
}

async fn restore(
    context: &Context,
    base: Manifest,
    edits: Changes,
) -> Result<BTreeSet<String>, Outcome> {
    let scope = scope(context)?;
    let copies = context.copies.clone();
    let restored = blocking(move || app::restore_edits(&scope, &base, edits, &copies)).await;
    restored.map_err(|why| failure(context, why))
}

fn failure(context: &Context, why: String) -> Outcome {
    tracing::warn!(set = %context.settings.name, why, "cannot move local changes");
    Outcome::Failed(why)
}

fn scope(context: &Context) -> Result<Scope, Outcome> {
    let app = context.settings.app.as_ref().ok_or(Outcome::Aborted)?;
    app.scope()
        .map_err(|error: AppError| Outcome::Failed(error.to_string()))
}

fn node(context: &Context) -> &str {
    context.place.node_name().unwrap_or_default()
}

fn files_of(built: &Built) -> Result<&AppFiles, Outcome> {
    built.desired.app.as_ref().ok_or(Outcome::Aborted)
}

/// With the manifest of the record, which has the captured files that going back has left in place.
fn installed_files(record: &Record, installed: Option<Arc<Built>>) -> Result<AppFiles, Outcome> {
    let manifest = record.installed.as_ref().and_then(|it| it.manifest.clone());
    let (Some(manifest), Some(built)) = (manifest, installed) else {
        return Err(Outcome::Failed(
            "the installed files cannot be built".to_owned(),
        ));
    };
    let mut files = files_of(&built)?.clone();
    files.manifest = manifest;
    Ok(files)
}

/// Whether a person has changed files, and not the service.
fn has_pushed_files(base: &Manifest, next: &Manifest) -> bool {
    let mut changed = base.changes_to(next).into_values().flatten();
    changed.any(|entry| entry.captured_by.is_none())
}

/// The digests of the installed files that the service has saved. Without failover, each node has a service of its own.
fn saves(context: &Context, base: Option<&Manifest>) -> Vec<String> {
    let is_saved = |entry: &&Entry| {
        let by = entry.captured_by.as_deref();
        by.is_some_and(|by| context.has_failover || by == node(context))
    };
    let saved = base
        .iter()
        .flat_map(|it| it.entries.values())
        .filter(is_saved);
    saved
        .filter_map(|entry| Some(entry.kind.digest()?.to_owned()))
        .collect()
}

/// Asks the store about the installed contents that `next` does not have.
async fn lost_contents(
    context: &Context,
    base: Option<&Manifest>,
    next: &AppFiles,
    is_offline: bool,
) -> Lost {
    let (Some(base), Some(settings)) = (base, &context.settings.app) else {
        return Lost::default();
    };
    let mut replaced = base.contents.clone();
    replaced.retain(|digest, _| !next.manifest.contents.contains_key(digest));
    let mut lost = Lost {
        perhaps: replaced.keys().cloned().collect(),
        ..Lost::default()
    };
    if is_offline {
        return lost;
    }
    let client = context.mirrors.client().with_timeout(HISTORY_TIMEOUT);
    let app = &App::new(&client, &settings.name, "");
    let ask =
        |(digest, name): (String, String)| async move { (app.remembers(&name).await, digest) };
    let mut answers = stream::iter(replaced)
        .map(ask)
        .buffer_unordered(HISTORY_REQUESTS);
    while let Some((Ok(is_remembered), digest)) = answers.next().await {
        lost.perhaps.remove(&digest);
        lost.certainly.extend((!is_remembered).then_some(digest));
    }
    lost
}

/// It delays going back without a quorum.
const HISTORY_TIMEOUT: Duration = Duration::from_secs(5);
const HISTORY_REQUESTS: usize = 16;
