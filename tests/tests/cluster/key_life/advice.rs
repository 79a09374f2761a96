//! An operator who starts all services, and does what the findings say until the status is green.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use holdfast_client::{Finding, Standing, limits::FLEET_STALE_MS};
use holdfast_model::lost_key::LossState;

use super::{
    checks, eventually,
    history::{Kind, SERVICES},
    model::Right,
    retirement,
    service::is_from,
    world::World,
};

pub(super) fn follow(world: &mut World) {
    for service in 0..SERVICES {
        world.wake(service);
        match world.model.records.rights[service] {
            Right::Granted => {}
            Right::Denied => world.set_right(service, Right::Granted).unwrap(),
            Right::Revoked => world.forget(service),
        }
    }
    if world.model.sealed.is_some() {
        // It cannot encrypt if the whole certificate is lost.
        drop(world.seal());
    }
    let is_entitled = |it: &usize| world.model.has_right(*it) && !world.services[*it].must_join();
    let entitled = Vec::from_iter((0..SERVICES).filter(is_entitled));
    // A named key returns by itself, but a certificate must be issued first.
    let has_copy = entitled
        .iter()
        .any(|it| !world.model.holders[*it].must_have.is_empty());
    if world.model.stored.active.is_none() && !(world.kind == Kind::NamedKey && has_copy) {
        world.rotate();
    }
    eventually(|| {
        entitled.iter().try_for_each(|it| world.start(*it))?;
        checks::all(world)?;
        let findings = world.operator().findings();
        // Losses come first, because a restart ends the copies that are only in memory.
        let mut urgent = Vec::from_iter(findings.iter().filter(|it| it.id == "key-lost"));
        if urgent.is_empty() {
            // That finding only shows the effect of another one.
            urgent.extend(findings.iter().find(|it| it.id != "certificate-not-served"));
        }
        for finding in urgent {
            println!("\t{}: {}", finding.id, finding.solution);
            answer(world, finding)?;
        }
        ensure!(
            findings.is_empty(),
            "the status does not become green: {findings:?}"
        );
        ensure!(
            !world.model.is_active_superseded(),
            "the status is green, but new data gets a version that had been replaced"
        );
        entitled
            .iter()
            .try_for_each(|it| decrypts_everything(world, *it))
    });
}

fn decrypts_everything(world: &World, service: usize) -> Result<()> {
    let model = &world.model;
    let mut copies = model.stored.all.clone();
    for holder in world.working() {
        copies.extend(&model.holders[holder].must_have);
    }
    for data in model
        .needed_data()
        .filter(|it| copies.contains(&it.version))
    {
        let decrypted = world.services[service].decrypt(&data.ciphertext);
        decrypted.with_context(|| format!("the status is green without #{}", data.version))?;
    }
    world.services[service].encrypt("probe").map(drop)
}

/// Findings without an answer here must end by themselves.
fn answer(world: &mut World, finding: &Finding) -> Result<()> {
    match finding.id.as_str() {
        "key-lost" => return answer_loss(world, finding),
        "key-superseded" if finding.solution.starts_with("kvctl certificate import") => {
            world.import()
        }
        "certificate-expiring" | "certificate-not-renewed" => world.rotate(),
        // The node remembers the attempts of a revoked service for this long.
        "client-refused" => world.pass(Duration::from_millis(FLEET_STALE_MS)),
        // After a jump of the clock, a restart saves the minute until the next report.
        "client-silent" => {
            let mut silent = world.operator().reports();
            silent.retain(|it| it.standing() == Standing::Stale);
            for service in world.working() {
                if silent
                    .iter()
                    .any(|it| is_from(it, &world.services[service].name))
                {
                    world.stop(service);
                    world.start(service)?;
                }
            }
        }
        _ => {}
    }
    Ok(())
}

fn answer_loss(world: &mut World, finding: &Finding) -> Result<()> {
    let versions = &world.model.versions;
    let version = world.model.lost_in(finding);
    let version = version.context("the lost version never existed")?;
    let lost = &versions[version];
    let id = lost.id.clone();
    let collides = world
        .model
        .stored
        .all
        .iter()
        .any(|it| versions[*it].collides_with(lost));
    let holder = world.working().into_iter().find(|it| {
        world.model.holders[*it].must_have.contains(&version)
            || world.services[*it].decrypt(&lost.probe).is_ok()
    });
    match holder {
        Some(_) if !collides => return world.operator().decide(&id, LossState::Wanted),
        Some(holder) => retirement::rewrap(world, holder, &[version].into())?,
        // The service that has reported it was revoked, had it only in memory, or only encrypts.
        None => {}
    }
    world.discard(version)
}
