//! Waits until an app works on the machine that has just attached it.

use std::time::{Duration, Instant};

use holdfast_app::{App, Attachment};
use holdfast_client::{FleetEntry, ReportState};
use holdfast_model::{report::ItemKind, service::Phase};

use super::units;
use crate::{error::CommandError, session::Session};

/// Waits for a report of the agent from after `began`.
pub(super) async fn until_installed(
    app: &App,
    attachment: &Attachment,
    began: holdfast_client::Timestamp,
) -> Result<(), CommandError> {
    let (name, deadline) = (app.name(), Instant::now() + START_TIMEOUT);
    let mut problem = "it has not reported the stored files".to_owned();
    while Instant::now() < deadline {
        let reports = app.reports().await?;
        let is_own = |it: &&FleetEntry| {
            it.report.node.as_ref() == Some(&attachment.node) && it.heard_at >= began
        };
        // The earlier agent may have reported once more, and the new one begins with its cache.

        let is_of_earlier_agent = |item: &holdfast_client::ReportItem| {
            ItemKind::OtherDefinition(name).matches(item) || ItemKind::Stopped.matches(item)
        };
        let is_current = |it: &&FleetEntry| {
            let is_behind =
                it.report.state == ReportState::Applied && it.report.revision < it.newest;
            !is_behind && !it.report.items.iter().any(is_of_earlier_agent)
        };
        let own = reports.iter().find(is_own).filter(is_current);
        if let Some(report) = own.map(|entry| &entry.report) {
            let failed = report
                .items
                .iter()
                .find(|item| item.failed || ItemKind::HookNotRun.matches(*item));
            match failed.filter(|item| ItemKind::Hook.matches(*item)) {
                Some(item) => problem.clone_from(&item.result),
                None if report.state == ReportState::Applied && report.revision > 0 => {
                    let Some(certificates) = app.certificate_reports().await else {
                        return Ok(());
                    };
                    match certificates.iter().find(is_own).map(|it| &it.report) {
                        Some(it) if it.state != ReportState::Rejected && it.revision > 0 => {
                            return Ok(());
                        }
                        Some(it) => problem = format!("its certificate: {}", it.detail),
                        None => "it has not reported its certificate".clone_into(&mut problem),
                    }
                }
                None => problem.clone_from(&report.detail),
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    Err(does_not_work(app, &problem))
}

/// With failover, `attach` has stopped the service. If this is its only node, waits until it runs again. A slow start is no error.
pub(super) async fn until_started(
    session: &Session,
    app: &App,
    node: &str,
) -> Result<(), CommandError> {
    let deadline = Instant::now() + START_TIMEOUT;
    let mut problem = None;
    while Instant::now() < deadline {
        if let Some(service) = app.service().await? {
            let has_others = service.nodes.keys().any(|other| other != node);
            if has_others || service.state.is_paused || service.state.phase == Phase::Running {
                return Ok(());
            }
            let readiness = service.readiness(node).filter(|_| service.holder.is_none());
            problem = readiness
                .and_then(|it| it.problem.clone())
                .or(service.state.problem);
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
    if let Some(problem) = problem {
        return Err(does_not_work(app, &problem));
    }
    let name = app.name();
    session.output.warn(format_args!(
        "the service has not started yet; `kvctl app status {name}` shows when it runs"
    ));
    Ok(())
}

fn does_not_work(app: &App, problem: &str) -> CommandError {
    let name = app.name();
    CommandError::failed(format!(
        "the agent runs and keeps trying, but {name} does not work here: {problem}; see {}",
        units::log(name)
    ))
}

const START_TIMEOUT: Duration = Duration::from_secs(45);
const POLL_INTERVAL: Duration = Duration::from_millis(200);
