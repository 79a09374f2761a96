//! What must become true without the help of an operator. An error says what is not true yet.

use std::time::SystemTime;

use anyhow::{Context as _, Result, ensure};
use holdfast_client::{FleetEntry, ReportState, Standing};

use super::{
    DAY,
    history::{Kind, SERVICES, WITHOUT_CACHE},
    model::Right,
    service::is_from,
    world::World,
};

pub(super) fn all(world: &mut World) -> Result<()> {
    world.observe();
    let before = world.model.stored.clone();
    if world.server.is_running() {
        if let Some(active) = before.active {
            let reports = world.operator().reports();
            renewal_is_not_due(world, before.waiting.unwrap_or(active))?;
            nothing_waits_in_vain(world, &reports)?;
            for service in world.working() {
                follows_the_cluster(world, service, active, &reports)?;
            }
        }
        losses_are_reported(world)?;
        superseded_version_is_reported(world)?;
    }
    for service in 0..SERVICES {
        if !world.services[service].is_running() || world.services[service].is_stalled() {
            continue;
        }
        if world.model.has_right(service) {
            decrypts_with_its_versions(world, service)?;
        } else {
            refuses(world, service)?;
        }
    }
    world.observe();
    ensure!(world.model.stored == before, "the versions keep changing");
    Ok(())
}

/// The reports of the services that cannot keep up. The node of an embedded service does so also without open keys.
pub(super) fn absent_holders<'a>(
    world: &'a World,
    reports: &'a [FleetEntry],
) -> impl Iterator<Item = (usize, &'a FleetEntry)> {
    reports.iter().filter_map(|report| {
        let index = world
            .services
            .iter()
            .position(|it| is_from(report, &it.name))?;
        let keeps_up = world.working().contains(&index) || world.services[index].is_closed();
        (!keeps_up).then_some((index, report))
    })
}

fn renewal_is_not_due(world: &World, newest: usize) -> Result<()> {
    // The cluster leaves a rollback alone for a while, and renews no version that waits.
    let is_renewed = world.is_issued(newest)
        && !world.model.chosen.contains(&newest)
        && world.model.stored.waiting.is_none();
    let is_due = world.model.versions[newest].is_expired_at(SystemTime::now() + 21 * DAY);
    ensure!(!(is_renewed && is_due), "#{newest} is not renewed");
    Ok(())
}

fn nothing_waits_in_vain(world: &World, reports: &[FleetEntry]) -> Result<()> {
    let (Some(active), Some(waiting)) = (world.model.stored.active, world.model.stored.waiting)
    else {
        return Ok(());
    };
    let may_delay = |(service, report): (usize, &FleetEntry)| {
        let has_ended = service == WITHOUT_CACHE && report.standing() == Standing::Stale;
        !has_ended && world.model.records.rights[service] != Right::Revoked
    };
    let may_wait = absent_holders(world, reports).any(may_delay)
        && !world.model.versions[active].is_near_its_end();
    ensure!(may_wait, "#{waiting} waits without a reason: {reports:?}");
    Ok(())
}

/// The service has reported the newest state, encrypts with the active version, and has all others.
fn follows_the_cluster(
    world: &mut World,
    index: usize,
    active: usize,
    reports: &[FleetEntry],
) -> Result<()> {
    let (service, model) = (&mut world.services[index], &mut world.model);
    if service.lacks_encryptor() {
        service.start()?;
    }
    let own = Vec::from_iter(reports.iter().filter(|it| is_from(it, &service.name)));
    let is_current = |it: &&FleetEntry| {
        let is_applied = it.report.state == ReportState::Applied;
        is_applied && it.report.revision >= it.newest
    };
    // An encryptor and a decryptor have a report each.
    let expected = if world.kind == Kind::NamedKey { 1 } else { 2 };
    ensure!(
        own.len() == expected && own.iter().all(is_current),
        "{} is behind: {own:?}",
        service.name
    );
    if !model.versions[active].is_expired_at(SystemTime::now()) {
        let uses_active = model.versions[active].has_encrypted(&service.encrypt("probe")?);
        ensure!(uses_active, "{} does not use #{active}", service.name);
    }
    for &version in &model.stored.all {
        let decrypted = service.decrypt(&model.versions[version].probe);
        decrypted.with_context(|| format!("#{version} does not arrive"))?;
    }
    // A report from before a restore does not prove that the cache has the present versions.
    if own
        .iter()
        .any(|it| it.report.revision >= model.restored_revision)
    {
        model.holders[index].must_have.extend(&model.stored.all);
        model.holders[index].starts_offline = index != WITHOUT_CACHE;
    }
    model.records.known.insert(index);
    Ok(())
}

/// The cluster cannot know of a version that only stopped or refused services have.
fn losses_are_reported(world: &World) -> Result<()> {
    let model = &world.model;
    for service in world.working() {
        for version in &model.holders[service].must_have - &model.stored.all {
            let findings = world.operator().findings();
            ensure!(
                findings.iter().any(|it| model.lost_in(it) == Some(version)),
                "the cluster lacks #{version}, which service {service} must keep (it decrypts: {}), but the findings are {findings:?}",
                world.services[service]
                    .decrypt(&model.versions[version].probe)
                    .is_ok()
            );
        }
    }
    Ok(())
}

fn superseded_version_is_reported(world: &World) -> Result<()> {
    if world.model.is_active_superseded() {
        let findings = world.operator().findings();
        let is_reported = findings.iter().any(|it| it.id.starts_with("key-"));
        ensure!(
            is_reported,
            "a replaced version encrypts, but the findings are {findings:?}"
        );
    }
    Ok(())
}

fn decrypts_with_its_versions(world: &World, service: usize) -> Result<()> {
    let model = &world.model;
    for &version in &model.holders[service].must_have {
        let data = model.needed_data().filter(|it| it.version == version);
        for ciphertext in data
            .map(|it| &it.ciphertext)
            .chain([&model.versions[version].probe])
        {
            let decrypted = world.services[service].decrypt(ciphertext);
            decrypted.with_context(|| format!("{} of #{version}", ciphertext.plaintext))?;
        }
    }
    Ok(())
}

/// A service notices the loss of its right while the node runs, and does not forget it during an outage.
fn refuses(world: &mut World, index: usize) -> Result<()> {
    let (service, holder) = (&world.services[index], &mut world.model.holders[index]);
    if !world.server.is_running() && !holder.knows_of_denial {
        return Ok(());
    }
    let encrypts = service.encrypt("probe").is_ok();
    let mut versions = holder.may_have.iter().map(|it| &world.model.versions[*it]);
    let decrypts = versions.any(|it| service.decrypt(&it.probe).is_ok());
    if encrypts || decrypts {
        let problem = format!(
            "{} lacks the right; it encrypts: {encrypts}, it decrypts: {decrypts}",
            service.name
        );
        assert!(!holder.knows_of_denial, "after a refusal: {problem}");
        anyhow::bail!(problem);
    }
    holder.knows_of_denial = true;
    Ok(())
}
