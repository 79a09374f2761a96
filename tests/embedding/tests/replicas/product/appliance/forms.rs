//! A replica with a full disk takes no entries from its peers. Its program must still start, and show a form.

use rand::{SeedableRng as _, rngs::StdRng};

use super::world::World;

#[tokio::test]
#[ignore = "ci: needs root"]
async fn a_replica_that_a_full_disk_has_left_behind_shows_a_form() {
    let mut world = three_replicas().await;
    world.stop(&[0]).await;
    world.machines[0].disk.fill();
    world.save(1).await;
    world.start(&[0]).await;
    world.try_save(0).await.unwrap();
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn replicas_that_all_restart_on_full_disks_show_a_form() {
    let mut world = three_replicas().await;
    world.stop(&world.all()).await;
    for machine in &world.machines {
        machine.disk.fill();
    }
    world.start(&world.all()).await;
    for index in world.all() {
        world.try_save(index).await.unwrap();
    }
}

async fn three_replicas() -> World {
    let mut world = World::new("three replicas".to_owned(), 3, StdRng::seed_from_u64(0));
    world.start(&world.all()).await;
    world.assert_works().await;
    world
}
