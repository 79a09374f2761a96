//! An operator who rewraps data and retires versions.

use std::collections::{BTreeMap, BTreeSet};

use anyhow::{Context as _, Result, ensure};

use super::{checks, coverage::Situation, eventually, history::Kind, world::World};

/// Rewraps each text that has one of these versions. The old ciphertexts remain needed until their version is retired.
pub(super) fn rewrap(world: &mut World, service: usize, versions: &BTreeSet<usize>) -> Result<()> {
    world.start(service)?;
    let mut rows = BTreeMap::new();
    for data in world.model.needed_data() {
        if versions.contains(&data.version) {
            rows.insert(data.ciphertext.plaintext.clone(), data.ciphertext.clone());
        }
    }
    // A certificate has no call for this, and its encryptor promises nothing.
    let is_named = world.kind == Kind::NamedKey;
    let mut outlasts = world.model.stored.replaced();
    outlasts.retain(|_| is_named);
    let was_stalled = world.services[service].is_stalled();
    let is_outage = !world.server.is_running();
    let mut outcome = Ok(());
    for result in world.services[service].rewrap(rows.values()) {
        match result {
            Ok(ciphertext) => {
                assert!(!(is_named && is_outage), "it rewraps without a majority");
                world.add_data(service, ciphertext, outlasts.clone());
                if is_named && was_stalled {
                    world.coverage.count(Situation::RewrapWhileStalled);
                }
            }
            Err(error) => outcome = Err(error),
        }
    }
    if is_named && is_outage && outcome.is_err() {
        world.coverage.count(Situation::RewrapRefusedInOutage);
    }
    outcome
}

/// Rewraps the data of all replaced versions that the service can have.
pub(super) fn rewrap_all(world: &mut World, service: usize) -> Result<()> {
    let model = &world.model;
    let lost = &model.holders[service].must_have - &model.stored.all;
    let versions = &model.stored.replaced() | &lost;
    let has_data = model.needed_data().any(|it| versions.contains(&it.version));
    ensure!(has_data, "no data has an older version");
    rewrap(world, service, &versions)
}

/// Tries at once, and judges the answer. If no absent holder explains a refusal, that must end when the others have caught up.
pub(super) fn retire(world: &mut World, choice: usize) -> Result<()> {
    let Err(refusal) = attempt(world, choice)? else {
        return Ok(());
    };
    if world.model.outdated_holder().is_some() {
        world.coverage.count(Situation::RetirementRefusedForHolder);
    }
    world.settle();
    let reports = world.operator().reports();
    let stored = &world.model.stored;
    let has_reason = stored.active.is_none()
        || stored.waiting.is_some()
        || checks::absent_holders(world, &reports).next().is_some();
    if has_reason {
        return Err(refusal);
    }
    eventually(|| attempt(world, choice)?);
    Ok(())
}

pub(super) fn retire_all(world: &mut World) -> Result<()> {
    retire(world, 0)?;
    while world.model.stored.older(0).is_some() {
        retire(world, 0)?;
    }
    Ok(())
}

/// The inner error is the cluster's refusal.
fn attempt(world: &mut World, choice: usize) -> Result<Result<()>> {
    let version = world.model.stored.older(choice).context("no version")?;
    let answer = world.operator().retire(&world.model.versions[version].id);
    if answer.is_ok() {
        let is_outlasted = |outlasts: &BTreeSet<usize>| outlasts.contains(&version);
        if world
            .model
            .needed_data()
            .any(|it| is_outlasted(&it.outlasts))
        {
            world.coverage.count(Situation::RetirementAfterRewrap);
        }
        world.model.retire(version);
        // A waiting version may have become active just before the retirement, or just after it.
        let before = world.model.outdated_holder();
        world.observe();
        if let Some(service) = before.and(world.model.outdated_holder()) {
            panic!("#{version} was retired, but service {service} cannot know the active version");
        }
    }
    Ok(answer)
}
