//! The role of an app's agents. It loses a right only when no node has a definition that needs it.

use std::time::{Duration, Instant};

use holdfast_app::{App, Definition};
use holdfast_client::{Operation, Rule, Transaction, certificates::CertificateName};
use holdfast_model::service::ServiceName;

use crate::error::CommandError;

/// Fails if a role with that name has another purpose.
pub(super) async fn check_is_free(app: &App) -> Result<(), CommandError> {
    let name = app.name();
    let is_for_app = |rules: Vec<Rule>| rules.iter().any(|it| *it.prefix() == name.prefix());
    if rules(app).await?.is_none_or(is_for_app) {
        Ok(())
    } else {
        Err(CommandError::failed(format!(
            "the role {} has another purpose; nothing was changed, choose another name for the app",
            name.role()
        )))
    }
}

/// Gives the role the rules of the stored definition. Its other rules stay while a node has an earlier definition.
pub(super) async fn update(app: &App) -> Result<(), CommandError> {
    // In this order, a change in between only makes rules stay.
    let present = rules(app).await?.unwrap_or_default();
    let definition = app.definition().await?;
    let nodes = app.nodes().await?;
    let is_settled = nodes.iter().all(holdfast_app::Node::has_stored_definition);

    let mut wanted = definition.rules(app.name());
    for rule in present.iter().filter(|_| !is_settled) {
        if !wanted.contains(rule) && !reveals_ca(app, rule).await? {
            wanted.push(rule.clone());
        }
    }
    if wanted.len() == present.len() && wanted.iter().all(|it| present.contains(it)) {
        return Ok(());
    }
    let access = app.client().access();
    access.set_role(app.name().role(), wanted.clone()).await?;
    let service: Option<ServiceName> = app.name().as_str().parse().ok();
    match service.filter(|it| has_failover(&present, it) && !has_failover(&wanted, it)) {
        Some(service) => forget_service(app, &service).await,
        None => Ok(()),
    }
}

async fn rules(app: &App) -> Result<Option<Vec<Rule>>, CommandError> {
    let mut roles = app.client().access().roles().await?.into_iter();
    Ok(roles
        .find(|it| it.name == app.name().role())
        .map(|it| it.rules))
}

/// Earlier releases could give an app the key of a CA.
async fn reveals_ca(app: &App, rule: &Rule) -> Result<bool, CommandError> {
    let prefix = String::from_utf8_lossy(rule.prefix());
    let name = prefix.strip_prefix("certificates/");
    let Some(Ok(name)) = name.map(|it| it.trim_end_matches('/').parse::<CertificateName>()) else {
        return Ok(false);
    };
    let found = app.client().certificates().get(&name).await?;
    Ok(super::certificate::check(&Definition::default(), &name, found.as_ref()).is_err())
}

fn has_failover(rules: &[Rule], service: &ServiceName) -> bool {
    let prefix = format!("holdfast/services/{service}/");
    rules.iter().any(|it| *it.prefix() == prefix)
}

/// Without agents, its records would say that the service is down. The cluster refuses this until the last lease has expired.
async fn forget_service(app: &App, service: &ServiceName) -> Result<(), CommandError> {
    let deadline = Instant::now() + LEASE_TIMEOUT;
    loop {
        let deletion = Transaction::new().then(Operation::delete_range(service.range()));
        match app
            .client()
            .transact(deletion, "the app has no failover")
            .await
        {
            Ok(_) => return Ok(()),
            Err(error) if Instant::now() > deadline => {
                return Err(CommandError::from(error).context(format_args!(
                    "the app is changed, but the records of its failover stay; run `kvctl delete --prefix holdfast/services/{service}/` later"
                )));
            }
            Err(_) => tokio::time::sleep(RETRY_DELAY).await,
        }
    }
}

const LEASE_TIMEOUT: Duration = Duration::from_secs(30);
const RETRY_DELAY: Duration = Duration::from_millis(500);
