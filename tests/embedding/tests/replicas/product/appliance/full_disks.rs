//! A replica with a full disk takes no entries from its peers. Its program must still start with what it has.

use rand::{SeedableRng as _, rngs::StdRng};

use super::world::World;

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_replica_that_a_full_disk_has_left_behind_starts() {
    let mut world = three_replicas().await;
    let before = world.acknowledged.clone();
    world.stop(&[0]).await;
    world.machines[0].disk.fill();
    world.save(1).await;
    world.start(&[0]).await;
    world.assert_has(0, &before).await;
    world.add_row(0).await;
    // A form would pass old values off as the newest.
    let why = world.try_save(0).await.unwrap_err();
    assert!(why.contains("its disk is full"), "{why}");
}

#[tokio::test]
#[ignore = "nightly: needs root"]
async fn replicas_that_all_restart_on_full_disks_start() {
    let mut world = three_replicas().await;
    let before = world.acknowledged.clone();
    world.stop(&world.all()).await;
    for machine in &world.machines {
        machine.disk.fill();
    }
    world.start(&world.all()).await;
    for index in world.all() {
        world.assert_has(index, &before).await;
        world.add_row(index).await;
    }
}

async fn three_replicas() -> World {
    let mut world = World::new("three replicas".to_owned(), 3, StdRng::seed_from_u64(0));
    world.start(&world.all()).await;
    world.assert_works().await;
    world
}
