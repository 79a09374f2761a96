//! The running agent: the client, mirrors and statuses that its parts share, and its shutdown.

use std::{path::Path, sync::Arc, time::Duration};

use holdfast_client::{
    Client, ClientOptions, Context, Place, default_instance, internal::MemberFile,
};
use holdfast_os::{StopSignals, modes};

use crate::{
    error::CommandError,
    monitor::{FleetReporting, Health, Notifier, Statuses},
    reconcile::{Drivers, Supervisor},
    settings::{SetSettings, Settings},
    values::MirrorPool,
};

/// The running agent.
pub(crate) struct Agent {
    pub(crate) client: Client,
    pub(crate) supervisor: Supervisor,
}

impl Agent {
    /// Does not connect yet.
    pub(crate) fn new(settings: &Settings, is_dry_run: bool) -> Result<Self, CommandError> {
        crate::logging::start();
        if !is_dry_run {
            crate::install::reset_state(&settings.state);
        }
        let client = connect(
            settings.context.as_deref(),
            Some(&settings.state),
            is_dry_run,
            ClientOptions::default(),
        )?;
        let client = if settings.disposable {
            client.with_disposable_caches()
        } else {
            client
        };
        let place = settings
            .roles
            .iter()
            .fold(Place::default(), |place, role| place.role(role));
        let supervisor = Supervisor {
            state: Arc::from(settings.state.as_path()),
            place: place
                .node(&settings.node)
                .instance(default_instance(Some(&settings.node))),
            mirrors: Arc::new(MirrorPool::new(client.clone(), &settings.state)),
            statuses: Statuses::new(),
        };
        Ok(Self { client, supervisor })
    }

    /// The health of these sets.
    pub(crate) fn health(&self, sets: &[Arc<SetSettings>]) -> Health {
        let names = sets.iter().map(|set| set.name.to_string()).collect();
        Health::new(names, self.supervisor.statuses.subscribe())
    }

    /// Runs the planners and reports the status of their sets until `end`. They still run during `last`.
    pub(crate) async fn run_until(
        &self,
        sets: &[Arc<SetSettings>],
        mut drivers: Drivers,
        end: impl Future,
        last: impl Future,
    ) -> FleetReporting {
        let _notifier = Notifier::start(self.health(sets));
        let place = self.supervisor.place.clone();
        let reporting =
            FleetReporting::start(&self.client, place, self.supervisor.statuses.subscribe());
        drivers.run_until(end).await;
        // Lets a running hook finish, within the time that systemd allows.
        if tokio::time::timeout(SHUTDOWN_TIMEOUT, drivers.finish())
            .await
            .is_err()
        {
            tracing::warn!(
                "stopping a hook that is still running; it runs again at the next start"
            );
        }
        last.await;
        drivers.close().await;
        reporting
    }
}

/// Creates a client for a context, by default the user's own. Does not connect yet.
pub(crate) fn connect(
    context: Option<&Path>,
    state: Option<&Path>,
    is_dry_run: bool,
    options: ClientOptions,
) -> Result<Client, CommandError> {
    let context = self::context(context)?;
    let options = ClientOptions {
        connections_per_endpoint: 1,
        ..options
    };
    if let Some(state) = state.filter(|_| !is_dry_run) {
        // The SDK would create it with the umask. If this fails, so does its first use, which says why.
        let _ = modes::create_public_parents(&state.join("cache"));
    }
    let client = Client::lazy(&context, options)?;
    let beside = context.file.as_ref().map(|file| file.with_file_name(""));
    let folders = state.map(Path::to_owned).into_iter().chain(beside);
    client.remember_members(MemberFile::new(&context.cluster, folders).writable(!is_dry_run));
    Ok(client)
}

/// The context in this file, or else the default one.
pub(crate) fn context(file: Option<&Path>) -> Result<Context, CommandError> {
    Ok(file.map_or_else(Context::discover, Context::load)?)
}

/// Listens for SIGTERM and SIGINT from now on. The result waits for one, and tells systemd.
pub(crate) fn stop_signal() -> impl Future<Output = ()> {
    let signals = StopSignals::listen();
    async {
        let Ok(mut signals) = signals else {
            return std::future::pending().await;
        };
        signals.received().await;
        Notifier::stopping();
    }
}

/// How long a running hook may delay the shutdown.
pub(crate) const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(30);
