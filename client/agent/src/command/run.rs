//! `kvagent run`: runs everything in the settings until a signal stops it.

use std::{process::ExitCode, sync::Arc};

use tokio::task::JoinSet;

use crate::{
    agent::Agent, arguments::Run, error::CommandError, escrow::Escrow, monitor::HttpServer,
    service::Services, settings::Settings, socket::Socket, vault::Vault,
};

pub(crate) async fn run(run: &Run) -> Result<ExitCode, CommandError> {
    let mut settings = Settings::load(&run.config)?;
    crate::enroll::if_pending(&settings, true).await?;
    let agent = match settings.follows_cluster() {
        true => Agent::new(&settings, false)?,
        false => Agent::polling(&settings)?,
    };
    let sets = std::mem::take(&mut settings.sets);
    let sets: Vec<_> = sets.into_iter().map(Arc::new).collect();
    // Before the sets, whose hooks depend on where the services run.
    let services = Services::start(&agent, &mut settings).await;
    let socket = match settings.socket.take() {
        Some(socket) => {
            let mirrors = &agent.supervisor.mirrors;
            Some(Socket::open(socket, &agent.client, mirrors)?)
        }
        None => None,
    };
    let _vault = match settings.vault.take() {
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
    let mut escrow = JoinSet::new();
    for secret in std::mem::take(&mut settings.escrow) {
        escrow.spawn(Escrow::new(&agent.client, secret, &settings).run());
    }
    agent.run_until_stopped(sets).await;
    escrow.shutdown().await;
    services.stop().await;
    if let Some(socket) = socket {
        socket.close();
    }
    Ok(ExitCode::SUCCESS)
}
