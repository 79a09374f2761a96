//! Copies of the folder of an only replica.

use std::fs;

use crate::site::{OTHER_SECRET, RECOVERY_SECRET, Site, color, recover, start};

#[tokio::test]
async fn a_copy_moves_or_gets_a_new_identity_also_if_the_power_fails() {
    let (original, moved, staging, interrupted) =
        (Site::new(1), Site::new(1), Site::new(1), Site::new(1));
    let node = start(original.replica(0).recovery_secret(RECOVERY_SECRET)).await;
    node.client().put("color", "red").await.unwrap();
    let id = node.dir().configuration().cluster_id.clone();
    node.shutdown().await;
    let copy = |site: &Site| {
        site.copy_folder(0, &original.dir(0));
        let replica = site.replica(0).cluster(OTHER_SECRET, &site.addresses);
        replica.recovery_secret(RECOVERY_SECRET)
    };
    assert_eq!(
        start(copy(&moved)).await.dir().configuration().cluster_id,
        id
    );
    recover(&copy(&staging)).await;

    // The recovery is decided, and the old keys are partly deleted.
    let replica = copy(&interrupted);
    let decided = interrupted.dir(0).join("data/recovered-1");
    fs::rename(staging.dir(0).join("data"), &decided).unwrap();
    fs::remove_file(staging.dir(0).join("lock")).unwrap();
    fs::rename(staging.dir(0), decided.join("identity")).unwrap();
    fs::remove_file(interrupted.dir(0).join("tls/node.key")).unwrap();
    let node = start(replica).await;
    assert_ne!(node.dir().configuration().cluster_id, id);
    let ca = |site: &Site| fs::read(site.dir(0).join("tls/ca.crt")).unwrap();
    assert_ne!(ca(&interrupted), ca(&original));
    assert_eq!(color(&node).await, "red");
}
