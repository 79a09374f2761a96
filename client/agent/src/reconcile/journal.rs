//! The record of a set, as the executor writes it and the planner reads it.
//!
//! Invariant: the record announces an installation before it starts, and the hook's success after the hook has run. After a crash,
//! a hook may therefore run twice, but is never skipped.

use std::{path::Path, sync::Arc};

use holdfast_plan::set::{Digest, EditKind, Evidence, Files, Load, Memory, Opened, Search};

use super::blocking;
use crate::{
    certificate::CertificateSummary,
    install::{self, DesiredSet, HookRun, Installed, Record, RecordError, RecordFile},
    settings::SetSettings,
};

pub(super) struct Journal {
    settings: Arc<SetSettings>,
    file: Arc<RecordFile>,
    pub(super) record: Record,
    /// Why the memory of the planner could not be saved.
    pub(super) problem: Option<String>,
}

impl Journal {
    pub(super) fn open(state: &Path, settings: &Arc<SetSettings>) -> Result<Self, RecordError> {
        let file = RecordFile::open(state, &settings.name)?;
        let mut this = Self {
            settings: Arc::clone(settings),
            record: file.load(),
            file: Arc::new(file),
            problem: None,
        };
        this.resolve_pending_installation();
        Ok(this)
    }

    pub(super) fn opened(&self) -> Opened {
        let record = &self.record;
        let load = match (&record.memory.load, self.last_run()) {
            (Load::Restarting, _) => Load::Restarting,
            (_, None) => Load::Pending,
            (
                _,
                Some(HookRun {
                    attempts,
                    failure: Some(why),
                    ..
                }),
            ) => Load::Failed {
                attempts: *attempts,
                why: why.clone(),
            },
            (Load::Done(evidence), Some(_)) => Load::Done(*evidence),
            // An earlier release has run the hook.
            (_, Some(_)) => Load::Done(Evidence::Signalled),
        };
        Opened {
            memory: Memory {
                load,
                ..record.memory.clone()
            },
            installed: self.installed(),
            asks_restart: record.asks_restart(),
        }
    }

    /// The last run of the hook, if it was for the installed files.
    pub(super) fn last_run(&self) -> Option<&HookRun> {
        let serial = self.record.installed.as_ref()?.serial;
        self.record
            .hook_run
            .as_ref()
            .filter(|run| run.serial == serial)
    }

    pub(super) fn installed(&self) -> Option<Files> {
        let installed = self.record.installed.as_ref()?;
        Some(Files {
            digest: digest_of(&installed.digest),
            since: installed.revision,
            revision: installed.revision,
            ..Files::default()
        })
    }

    /// Whether the installed set has the same contents.
    pub(super) fn has_installed(&self, desired: &DesiredSet) -> bool {
        let installed = self.record.installed.as_ref();
        installed.is_some_and(|installed| installed.digest == desired.digest)
    }

    /// A later revision gives the installed files.
    pub(super) fn note_same_files(&mut self, desired: &DesiredSet) {
        if let Some(installed) = &mut self.record.installed {
            // Another certificate of a bundle may be the next one that expires.
            installed.certificate = desired.certificate.clone();
            // The same files may have been captured meanwhile.
            installed.manifest = desired.app.as_ref().map(|app| app.manifest.clone());
            let version = installed.version.clone();
            self.record.note_secrets(version.as_deref(), desired);
        }
    }

    pub(super) fn forget_rejection(&mut self) {
        self.record.memory.search = Search::Settled;
    }

    /// Saves the memory of the planner. `served` is what the last probe has found.
    pub(super) async fn remember(&mut self, memory: Memory, served: Option<CertificateSummary>) {
        let record = &mut self.record;
        let (attempts, failure) = match &memory.load {
            Load::Failed { attempts, why } => (*attempts, Some(why.clone())),
            _ => (1, None),
        };
        let has_run = matches!(memory.load, Load::Failed { .. } | Load::Done(_));
        let installed = record.installed.as_ref().filter(|_| has_run);
        record.hook_run = installed.map(|installed| HookRun {
            serial: installed.serial,
            attempts,
            failure,
            at_ms: install::now_ms(),
            served,
        });
        if let Load::Done(evidence) = memory.load {
            record.note_load(evidence.is_acceptance());
        }
        let kind = &memory.edits.kind;
        record.aside.retain(|path, _| kind.returns(path));
        // A draft that a change has replaced must not return to the service if that change fails.
        if record.memory.edits.kind == EditKind::Drafts && *kind != EditKind::Drafts {
            record.replaced = None;
        }
        record.memory = memory;
        self.problem = self.save().await.err();
    }

    /// Announces the installation of a set.
    pub(super) async fn begin(
        &mut self,
        desired: &DesiredSet,
        version: Option<&str>,
    ) -> Result<(), String> {
        let mut pending = Installed::new(desired, self.record.serial, version);
        if let Some(installed) = self
            .record
            .installed
            .as_ref()
            .filter(|_| self.has_installed(desired))
        {
            // Restored from the cache, which may not know the latest revision with these contents.
            pending.revision = pending.revision.max(installed.revision);
        }
        self.record.pending = Some(pending);
        self.record.note_secrets(version, desired);
        let saved = self.save().await;
        if saved.is_err() {
            self.record.pending = None;
        }
        crate::fault::crash_at("intended");
        saved
    }

    /// The files are in place, whether or not the record can say so.
    pub(super) async fn commit(&mut self) {
        self.record.installed = self.record.pending.take();
        self.problem = self.save().await.err();
        crate::fault::crash_at("recorded");
    }

    /// Decides by the disk whether an interrupted installation took place. If single files were replaced only in
    /// part, it counts as installed, and the inspection finds the remaining files.
    pub(super) fn resolve_pending_installation(&mut self) {
        let Some(pending) = self.record.pending.take() else {
            return;
        };
        // The files of an app are then neither the old nor the new ones, so that any revision is installed again.
        if let (Some(manifest), Some(installed)) = (&pending.manifest, &mut self.record.installed) {
            installed.digest.clear();
            installed.interrupted.push(manifest.clone());
            installed
                .interrupted
                .dedup_by(|one, other| one.entries == other.entries);
        }
        // An unreadable disk is reported by the next installation.
        if install::is_in_use(&self.settings, &pending).unwrap_or(false) {
            self.record.installed = Some(pending);
        }
    }

    pub(super) async fn save(&self) -> Result<(), String> {
        let file = Arc::clone(&self.file);
        let record = self.record.clone();
        blocking(move || file.save(&record)).await
    }

    /// For changes that are written with the next one otherwise.
    pub(super) async fn try_save(&mut self) {
        self.problem = self.save().await.err();
    }
}

/// The default digest stands for files that are not whole.
pub(super) fn digest_of(text: &str) -> Digest {
    text.parse().unwrap_or_default()
}
