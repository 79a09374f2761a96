//! Expiries and revocations while a cluster is upgraded, and afterwards.

use holdfast_tests::{
    harness::{Cluster, ClusterOptions, wait},
    operator::Operator,
    recovery,
    releases::Release,
};

use super::{
    leaver::{end_certificates, give_certificates},
    listed, put,
};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs the programs of the previous release"]
async fn an_expiry_waits_for_every_node_and_a_revocation_accounts_for_the_time_before() {
    let options = ClusterOptions {
        program: Some(Release::previous().program("kvd")),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let admin = Operator::of(&cluster);
    let shares = cluster.folder().join("shares");
    recovery::set_up(&admin.context, &shares).await.unwrap();
    cluster.upgrade();
    cluster.stop(0).unwrap();
    cluster.run(0).unwrap();

    put(&admin, "shared/password", "old").await.success();
    admin.ok("role set web --allow read,reveal:shared/").await;
    let leaver = admin
        .create("identity issue leaver --role admin --role web")
        .await;
    leaver.ok("secret get shared/password").await;
    let kept = give_certificates(&leaver).await;
    put(&admin, "shared/password", "new").await.success();
    for node in [0, 1] {
        let mut through = admin.clone();
        through.context = cluster.context_file_through(node).unwrap();
        for options in ["", " --propose"] {
            let arguments = format!("shared/token --expires 1h{options}");
            let refused = put(&through, &arguments, "a").await;
            assert!(
                refused.stderr.contains("needs cluster version 6"),
                "{refused:?}"
            );
        }
        assert_eq!(
            listed(&through, "shared/", "key").await,
            ["shared/password"]
        );
        through.ok("rollback shared/password --to 1 --yes").await;
    }

    cluster.upgrade_together().unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    put(&admin, "shared/token --expires 1h", "a")
        .await
        .success();
    assert_eq!(
        listed(&admin, "--known-to leaver", "key").await,
        ["shared/password"]
    );
    let commands = admin.ok("identity revoke leaver --yes").await;
    end_certificates(&admin, &commands, &kept).await;
}
