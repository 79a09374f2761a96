//! A version of a named key ends only when nobody encrypts with it, and its number is never used again.

use holdfast_client::{Report, Subject};
use holdfast_tests::harness::wait;

use super::{TIMEOUT, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_version_in_use_is_not_retired_and_a_retired_number_stays_taken() {
    let (cluster, admin) = start(1).await;
    let (client, name) = (admin.client().await, "orders".parse().unwrap());
    admin.ok("transit create orders").await;
    let reporter = client.reporter("n1/shop");
    reporter.tell(Report::applied(
        Subject::config("holdfast/transit/orders/"),
        1,
    ));
    let has_reported =
        wait::until_true("the report", TIMEOUT, || reporter.status().taken.is_some());
    has_reported.await.unwrap();
    client.transit().rotate(&name, "").await.unwrap();
    let wait = "version 2 waits for n1/shop";
    admin.refused("transit rewrap orders", wait).await;
    admin.run("transit show orders").await.fails(0, &[wait]);
    admin.ok("transit rotate orders --now").await;
    let refusal = client.transit().retire(&name, 1, "").await.unwrap_err();
    assert!(
        refusal.to_string().contains("may still encrypt"),
        "{refusal}"
    );

    let backup = cluster.folder().join("backup").display().to_string();
    admin.ok(&format!("backup create --out {backup}")).await;
    let retired = admin.run("transit retire orders all --yes").await;
    retired.fails(
        0,
        &["kvctl backup fetch", "--prefix holdfast/transit/orders/`"],
    );
    let reuse = "secret generate holdfast/transit/orders/versions/1 --alphabet bytes --length 32";
    admin.refused(reuse, "has had this number").await;
    assert_eq!(admin.json("transit create orders").await["active"], 3);

    // So the earlier versions can return beside it, one by one or together.
    let versions = async || {
        let key = client.transit().get(&name).await.unwrap();
        (Vec::from_iter(key.versions.into_keys()), key.active)
    };
    let restore = format!("backup restore {backup} --prefix holdfast/transit/orders/");
    let returned = admin.run(&format!("{restore}versions/1")).await;
    returned.fails(0, &["version 1 of the key orders was retired"]);
    assert_eq!(versions().await, (vec![1, 3], 3));
    admin.ok(&format!("{restore} --sync")).await;
    assert_eq!(versions().await, (vec![1, 2, 3], 3));

    // Not even the highest of the returned versions encrypts.
    admin.ok("transit retire orders all --yes").await;
    for _ in 0..2 {
        admin.ok(&restore).await;
        assert_eq!(versions().await, (vec![1, 2, 102], 102));
    }
}
