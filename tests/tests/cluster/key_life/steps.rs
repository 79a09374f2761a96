//! Takes the steps of a history.

use std::time::Duration;

use anyhow::{Context as _, Result, ensure};
use holdfast_client::limits::FLEET_STALE_MS;

use super::{
    DAY, advice, history::Step, model::Right, retirement, service::is_from,
    version::certificate_id, world::World,
};

/// An error means that the step is not possible now. A violated property panics.
pub(super) fn take(world: &mut World, step: Step) -> Result<()> {
    world.clock.advance(Duration::from_secs(1)).unwrap();
    if !step.works_offline() && !world.server.is_running() {
        world.server.start();
    }
    world.observe();
    match step {
        Step::Start(service) => {
            ensure!(!world.services[service].is_running(), "it runs");
            world.start(service)?;
        }
        Step::Stop(service) => {
            let stopped = &world.services[service];
            ensure!(stopped.is_running() || stopped.is_closed(), "it is stopped");
            world.stop(service);
        }
        Step::Stall(service) => {
            ensure!(world.working().contains(&service), "it does not work");
            world.services[service].stall();
        }
        Step::Close(service) => {
            ensure!(world.services[service].is_running(), "it is closed");
            world.close(service);
        }
        Step::Encrypt(service) => world.encrypt_new_data(service)?,
        Step::Job(service) => {
            world.stop(service);
            let result = world.encrypt_new_data(service);
            world.stop(service);
            result?;
        }
        Step::Seal => world.seal()?,
        Step::Rewrap(service) => retirement::rewrap_all(world, service)?,
        Step::Rotate => world.rotate(),
        Step::RotateNow => {
            let active = world.model.stored.active.context("there is no key")?;
            world
                .operator()
                .replace_at_once(&world.model.versions[active].id)?;
            world.model.records.withdrawn.insert(active);
        }
        Step::Import => world.import(),
        Step::ImportAgain(choice) => {
            let mut imports = world.imports.iter().rev().cycle();
            let certificate = imports.nth(choice).context("there is no import")?;
            world.operator().import(certificate)?;
            let id = certificate_id(certificate.chain());
            let version = world.model.versions.iter().position(|it| it.id == id);
            world.model.chosen.extend(version);
        }
        Step::RollBack(choice) => {
            let version = world.model.stored.older(choice).context("no version")?;
            world
                .operator()
                .roll_back(&world.model.versions[version].id)?;
            world.model.chosen.insert(version);
        }
        Step::Retire(choice) => retirement::retire(world, choice)?,
        Step::RetireAll => retirement::retire_all(world)?,
        Step::Forget(service) => {
            let (reports, name) = (world.operator().reports(), &world.services[service].name);
            ensure!(reports.iter().any(|it| is_from(it, name)), "it is unknown");
            world.forget(service);
        }
        Step::Remove(service) => world.remove(service)?,
        Step::Deny(service) => world.set_right(service, Right::Denied)?,
        Step::Revoke(service) => world.set_right(service, Right::Revoked)?,
        Step::BackUp => {
            world.server.back_up();
            world.observe();
            world.model.back_up();
        }
        Step::Restore => world.restore(),
        Step::Archive => world.archive = Some(world.server.new_backup()),
        Step::RestoreVersions => {
            ensure!(world.model.stored.active.is_some(), "there is no key");
            let archive = world.archive.clone().context("there is no archive")?;
            world.operator().restore_versions(archive)?;
        }
        Step::Discard => {
            let lost = world.reported_losses();
            ensure!(!lost.is_empty(), "nothing is lost");
            lost.into_iter().try_for_each(|it| world.discard(it))?;
        }
        Step::Outage => {
            ensure!(world.server.is_running(), "the node is stopped");
            world.server.stop();
        }
        Step::Resume => {
            ensure!(!world.server.is_running(), "the node runs");
            world.server.start();
        }
        Step::FallSilent => world.pass(2 * Duration::from_millis(FLEET_STALE_MS)),
        Step::PassDays(days) => {
            ensure!(world.clock.now + days * DAY < world.end, "the time is up");
            world.pass(days * DAY);
        }
        Step::Settle => world.settle(),
        Step::FollowAdvice => advice::follow(world),
    }
    world.coverage.count_step(step);
    Ok(())
}
