//! Follows new files to the nodes, and finds out what the service has done with them.

use std::time::{Duration, Instant};

use holdfast_client::Standing;
use holdfast_model::service::Activity;

use crate::{App, AppError, Loaded, Node, Progress, publication::Listener};

/// Whether a node can try files first. Otherwise the reason why not.
pub(crate) async fn obstacle_to_trial(app: &App) -> Result<Option<&'static str>, AppError> {
    let deadline = Instant::now() + SETTLE_TIME;
    while let Some(service) = app.service().await? {
        match service.activity() {
            Activity::Moving | Activity::Starting if Instant::now() < deadline => {
                tokio::time::sleep(POLL_INTERVAL).await
            }
            activity @ (Activity::Moving | Activity::Starting) => {
                let option = app.option_advice(", or add --now");
                return Err(AppError::Invalid(format!(
                    "the service is still {activity}, so no node can try the files; nothing was published. Wait for it{option}"
                )));
            }
            // A service that is down may be waiting for these files.
            _ if !service.is_running() || service.state.is_stopped => {
                return Ok(Some("the service does not run"));
            }
            _ => break,
        }
    }
    let nodes = app.nodes().await?;
    Ok((!nodes.iter().any(Node::is_active)).then_some("no node reports a running service"))
}

/// Waits until the nodes have loaded the files, and names those that have not. Fails if one rejects the revision `untried`.
pub(crate) async fn until_delivered(
    app: &App,
    untried: Option<u64>,
    tell: Listener<'_>,
) -> Result<Vec<Node>, AppError> {
    let began = Instant::now();
    let mut deadline = Instant::now() + SETTLE_TIME;
    let rejects = |node: &&Node| untried.is_some() && node.rejected >= untried;
    let is_late = |node: &Node| node.is_behind || (node.rejected.is_some() && !rejects(&node));
    // Whoever may publish need not be allowed to see the nodes.
    let mut nodes = app.nodes().await.unwrap_or_default();
    let mut notice = Some("the files are stored; waiting for the nodes to load them");
    loop {
        if nodes.iter().any(|it| !is_late(it) && !it.is_silent()) {
            deadline = deadline.min(Instant::now() + DELIVERY_TIME);
        }
        let awaits_report = nodes.iter().any(is_late) && Instant::now() < deadline;
        let awaits_service = nodes.iter().any(|it| it.is_loading) && began.elapsed() < LOADING_TIME;
        if !awaits_report && !awaits_service {
            break;
        }
        pause(began, &mut notice, tell).await;
        nodes = app.nodes().await.unwrap_or_default();
    }
    for node in nodes.iter().filter(|it| !it.works()) {
        let state = if node.state == Standing::Applied.as_str() {
            "not healthy"
        } else {
            node.state
        };
        let name = app.name();
        tell(Progress::Warning(format!(
            "{} is {state}; see `kvctl app status {name}`",
            node.node
        )));
    }
    match nodes.iter().find(rejects) {
        Some(node) if node.is_searching => Err(AppError::Invalid(format!(
            "the files are stored, but the service has failed on {}: {}. `kvctl app status {}` will show whether they are rejected",
            node.node,
            node.problems.join("; "),
            app.name()
        ))),
        Some(node) => Err(AppError::Invalid(format!(
            "the files are stored, but {} has rejected them: {}. `kvctl app rollback {}` undoes the change",
            node.node,
            node.problems.join("; "),
            app.name()
        ))),
        None => Ok(nodes),
    }
}

/// After a revert: waits until the service works again on the nodes that have tried the files. Returns whether it does.
pub(crate) async fn until_recovered(app: &App, instances: &[String], tell: Listener<'_>) -> bool {
    let began = Instant::now();
    let mut notice = Some("the change was reverted; waiting for the service to work again");
    while began.elapsed() < LOADING_TIME {
        let nodes = app.nodes().await.unwrap_or_default();
        let mut tried = nodes.iter().filter(|it| instances.contains(&it.instance));
        let service = app.service().await.ok().flatten();
        let is_meant_to_run = service.filter(|it| !it.state.is_paused);
        if tried.all(|it| it.serves() || it.is_silent())
            && is_meant_to_run.is_none_or(|it| it.is_running())
        {
            return true;
        }
        pause(began, &mut notice, tell).await;
    }
    false
}

/// Waits for the next look. A long wait is explained once, because the person may interrupt it.
async fn pause(began: Instant, notice: &mut Option<&str>, tell: Listener<'_>) {
    if let Some(text) = notice.take_if(|_| began.elapsed() > NOTICE_TIME) {
        tell(Progress::Info(text.to_owned()));
    }
    tokio::time::sleep(POLL_INTERVAL).await;
}

/// The least that is known on a node where the service works. `None` if there is no such node, or its agent does not say.
pub(crate) fn evidence(nodes: &[Node]) -> Option<Loaded> {
    let working = nodes.iter().filter(|it| it.is_active() && it.works());
    working.map(|it| it.loaded).min()?
}

/// For a service to arrive, and for the first report.
const SETTLE_TIME: Duration = Duration::from_secs(30);
/// For the other nodes, one of which may just have been lost.
const DELIVERY_TIME: Duration = Duration::from_secs(5);
/// For a start that uses up its time, and another with earlier files.
const LOADING_TIME: Duration = Duration::from_secs(150);
const NOTICE_TIME: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);
