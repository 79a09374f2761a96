//! Runs one task per set, so that a problem with one set does not affect the others.

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_client::Place;
use tokio::{sync::watch, task::JoinSet};

use super::{Reconciler, service_health};
use crate::{
    error::chain,
    install::{Copies, RecordError, RecordFile},
    monitor::{SetStatus, Statuses},
    settings::SetSettings,
    values::MirrorPool,
};

/// Keeps all sets up to date.
pub(crate) struct Supervisor {
    pub(crate) state: Arc<Path>,
    pub(crate) place: Place,
    pub(crate) mirrors: Arc<MirrorPool>,
    pub(crate) statuses: Statuses,
}

impl Supervisor {
    /// Runs until `stop` becomes true.
    pub(crate) async fn run(self, sets: Vec<Arc<SetSettings>>, stop: watch::Receiver<bool>) {
        let this = Arc::new(self);
        let mut tasks = JoinSet::new();
        for set in sets {
            let (this, stop) = (Arc::clone(&this), stop.clone());
            tasks.spawn(async move {
                #[cfg(windows)]
                let _following = crate::windows::unit::follow(&this, &set);
                tokio::select! {
                    () = Arc::clone(&this).supervise(Arc::clone(&set), stop) => {}
                    () = service_health::watch(&set, &this.statuses) => {}
                }
            });
        }
        tasks.join_all().await;
    }

    /// Keeps one set up to date, and restarts its task after a panic.
    async fn supervise(self: Arc<Self>, set: Arc<SetSettings>, mut stop: watch::Receiver<bool>) {
        loop {
            match self.reconciler(&set) {
                Ok(reconciler) => {
                    let reconciling = tokio::spawn(reconciler.run(stop.clone()));
                    if reconciling.await.is_ok() {
                        return;
                    }
                    tracing::error!(set = %set.name, "the task of a set panicked; restarting it");
                }
                Err(error) => {
                    let why = chain(&error);
                    tracing::warn!(set = %set.name, why, "cannot keep a set up to date");
                    let status = SetStatus {
                        prefixes: set.prefixes.clone(),
                        problem: Some(why),
                        ..SetStatus::default()
                    };
                    self.statuses.publish(set.name.as_str(), status);
                }
            }
            tokio::select! {
                () = tokio::time::sleep(RESTART_DELAY) => {}
                _ = stop.wait_for(|stop| *stop) => return,
            }
        }
    }

    /// Creates the reconciler of a set. Fails if another process has the set's record open.
    pub(crate) fn reconciler(&self, set: &Arc<SetSettings>) -> Result<Reconciler, RecordError> {
        let file = RecordFile::open(&self.state, &set.name)?;
        Ok(Reconciler::new(
            Arc::clone(set),
            self.place.clone(),
            Arc::clone(&self.mirrors),
            file,
            Copies::of_set(self.mirrors.client(), &self.state, &set.name.to_file_name()),
            self.statuses.clone(),
        ))
    }
}

const RESTART_DELAY: Duration = Duration::from_secs(5);
