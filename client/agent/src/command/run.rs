//! `kvagent run`: runs everything in the settings until a signal stops it.

use std::{process::ExitCode, sync::Arc};

use tokio::task::JoinSet;

use crate::{
    agent::Agent,
    arguments::Run,
    disposal,
    error::CommandError,
    escrow,
    monitor::{HttpServer, OwnReport, withdraw_removed},
    preflight,
    reload::{self, Control},
    service::Services,
    settings::Settings,
    vault::Vault,
};

pub(crate) async fn run(run: &Run) -> Result<ExitCode, CommandError> {
    let settings = Settings::load(&run.config)?;
    crate::enroll::if_pending(&settings, true).await?;
    let settings = reload::supervise(settings, serve).await?;
    if settings.disposable {
        disposal::dispose(&settings).await;
    }
    Ok(ExitCode::SUCCESS)
}

/// Runs with one version of the settings. Fails only before it has started.
async fn serve(mut settings: Settings, control: Control) -> Result<(), CommandError> {
    let agent = Agent::new(&settings, false)?;
    // Dropping the set ends the task.
    let mut enrolling = JoinSet::new();
    enrolling.spawn(crate::enroll::when_expired(&agent.client, &settings));
    let _claims = preflight::claim_addresses(&settings);
    let own_report = OwnReport::new(&agent, &settings);
    let withdrawing = withdraw_removed(&agent, &settings);
    let sets = std::mem::take(&mut settings.sets);
    let sets: Vec<_> = sets.into_iter().map(Arc::new).collect();
    let (drivers, links) = agent.supervisor.drivers(&sets, &settings.services);
    let has_failover = !settings.services.is_empty();
    // Before the sets, whose hooks depend on where the services run.
    let services = Services::start(&agent, &mut settings, links).await?;
    #[cfg(unix)]
    let socket = match settings.socket.take() {
        Some(socket) => {
            let mirrors = &agent.supervisor.mirrors;
            Some(crate::socket::Socket::open(socket, &agent.client, mirrors)?)
        }
        None => None,
    };
    let vault = match settings.vault.take() {
        Some(vault) => Some(Vault::open(vault, &agent).await?),
        None => None,
    };
    let _http_server = match &settings.http {
        Some(http) => {
            let mirrors = Arc::clone(&agent.supervisor.mirrors);
            Some(
                HttpServer::start(http, agent.health(&sets), mirrors, services.activities())
                    .await?,
            )
        }
        None => None,
    };
    let mut escrow = escrow::start(&agent.client, &mut settings);
    tokio::spawn(withdrawing);
    let health = agent.health(&sets);
    let problems = || {
        let of_sets = health.sets().into_iter().flat_map(|(_, set)| set.notes);
        let of_vault = vault.iter().flat_map(Vault::problems);
        of_vault.chain(control.problem()).chain(of_sets).collect()
    };
    let reporting = tokio::select! {
        // The sets publish the last changes of a service that is handed over.
        reporting = agent.run_until(&sets, drivers, control.running(), services.stop()) => reporting,
        never = own_report.run(problems) => never,
    };
    // The next agent must renew the lease of a service soon, and the end of that lease says enough.
    if has_failover {
        drop(reporting)
    } else {
        reporting.report_stop().await
    }
    escrow.shutdown().await;
    #[cfg(unix)]
    if let Some(socket) = socket {
        socket.close();
    }
    Ok(())
}
