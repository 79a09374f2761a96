//! Looks at the units of a set, and runs its health check.

use std::time::SystemTime;

use holdfast_app::{AppError, Manifest, is_socket, scan};
use holdfast_plan::set::{Event, Observation, Unit};
use tokio::sync::Mutex;

use super::{
    Context, blocking,
    driver::SetMailbox,
    hook::HookContext,
    packages::changed_at,
    service_health,
    unit::{self, Tracker},
};
#[cfg(unix)]
use crate::service::UnitCensus;

pub(super) struct Observer {
    context: Context,
    /// One for each unit, and the last run that was compared with the files.
    unit: Option<Mutex<(Vec<Tracker>, Option<u64>)>>,
    #[cfg(unix)]
    census: UnitCensus,
}

impl Observer {
    pub(super) fn new(context: Context, has_unit: bool) -> Self {
        Self {
            #[cfg(unix)]
            census: UnitCensus::new(context.settings.health.as_ref()),
            context,
            unit: has_unit.then(Mutex::default),
        }
    }

    /// `installed_at` is the time of the last installation.
    pub(super) async fn observe(&self, installed_at: Option<SystemTime>, mailbox: &SetMailbox) {
        #[cfg_attr(windows, allow(unused_mut, reason = "its services have one process"))]
        let mut unit = self.unit(installed_at).await;
        let health = match &unit {
            // The state of the unit says the same.
            Some(_) if self.context.settings.is_health_of_unit() => None,
            Some(Unit::Running { .. }) | None => self.health().await,
            Some(_) => None,
        };
        #[cfg(unix)]
        if let Some(Unit::Running { run, .. }) = unit {
            let units = self.context.settings.units();
            let why = self.census.ending(&units, health == Some(Ok(()))).await;
            unit = why
                .map(|why| unit::unless_packaging(Unit::Ended { run, why }))
                .or(unit);
        }
        let state = unit.clone();
        mailbox.tell(Event::Observed(Observation { unit, health }));
        if let Some(state) = state
            && let Some(shared) = unit::shared(&self.context, &state).await
        {
            mailbox.tell(Event::Shared(shared));
        }
    }

    async fn unit(&self, installed_at: Option<SystemTime>) -> Option<Unit> {
        let (trackers, compared) = &mut *self.unit.as_ref()?.lock().await;
        let names = self.context.settings.units();
        trackers.resize_with(names.len(), Tracker::default);
        let (mut states, mut starts) = (Vec::new(), Vec::new());
        for (name, tracker) in names.into_iter().zip(trackers) {
            let (state, started_at) = tracker.observe(name).await?;
            states.push(state);
            starts.extend((!is_socket(name)).then_some(started_at));
        }
        let (mut unit, started_at) = (combine(states)?, starts.into_iter().min()?);
        if let Unit::Running {
            run,
            has_read_files,
        } = &mut unit
            && compared.replace(*run) != Some(*run)
        {
            let written_at = self.written_at().await.or(installed_at);
            *has_read_files = written_at.is_some_and(|time| time <= started_at);
        }
        Some(unit)
    }

    /// When a file of an app was last changed. The registry does not tell.
    async fn written_at(&self) -> Option<SystemTime> {
        let scope = self
            .context
            .settings
            .app
            .as_ref()
            .filter(|_| cfg!(unix))?
            .scope()
            .ok()?;
        let latest = blocking(move || {
            let paths = scan(&scope, &Manifest::default())?
                .manifest
                .entries
                .into_keys();
            Ok::<_, AppError>(
                paths
                    .filter_map(|path| changed_at(&scope.on_disk(&path)))
                    .max(),
            )
        });
        Some(latest.await.ok().flatten().unwrap_or_else(SystemTime::now))
    }

    async fn health(&self) -> Option<Result<(), String>> {
        let settings = &self.context.settings;
        let health = settings.health.as_ref()?;
        // The settings were validated when they were loaded.
        let check = health.check().ok()?;
        let context = HookContext::of_set(&settings.name, None, 0);
        let result = service_health::run(&check, &context, health.timeout.get()).await;
        Some(result.map_err(|error| error.to_string()))
    }
}

/// The worst state of the units of one service. Its run changes with the run of each.
fn combine(states: Vec<Unit>) -> Option<Unit> {
    let runs = states.iter().map(|state| match state {
        Unit::Running { run, .. } | Unit::Ended { run, .. } => *run,
        Unit::Changing | Unit::Stopped => 0,
    });
    let of_all = runs.fold(0, u64::wrapping_add);
    let mut worst = states.into_iter().max_by_key(|state| match state {
        Unit::Running { .. } => 0,
        Unit::Changing => 1,
        Unit::Stopped => 2,
        Unit::Ended { .. } => 3,
    })?;
    if let Unit::Running { run, .. } | Unit::Ended { run, .. } = &mut worst {
        *run = of_all;
    }
    Some(worst)
}
