//! The records of the second release after an upgrade of all nodes.

use holdfast_client::{Key, Operation, Transaction, WriteError};
use holdfast_tests::{
    harness::{Cluster, ClusterOptions, program::run, wait},
    releases::Release,
};
use tokio::process::Command;

use super::{TIMEOUT, User, agent, file, proposals::EDITOR, until_has};

fn release() -> Release {
    Release("ad48458".to_owned())
}

/// Runs the `kvctl` of that release, because today's does not support its nodes.
async fn released(user: &User, line: &str) -> String {
    let mut command = Command::new(release().program("kvctl"));
    let output = run(command.arg("--context").arg(&user.0).args(line.split(' '))).await;
    output.success().trim().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn an_open_proposal_and_a_running_rollout_survive_an_upgrade() {
    let options = ClusterOptions {
        program: Some(release().program("kvd")),
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let admin = User::admin(&cluster);
    admin.ok("put app/mode old").await;
    let agents = [
        agent(&cluster, "w1", "").await,
        agent(&cluster, "w2", "").await,
    ];
    let ann = User::with(&cluster, "ann", EDITOR).await;
    let open = released(&ann, "change propose app/limit 5").await;
    let start = format!(
        "rollout start app/ --file {} --wait",
        file(&cluster, "new.toml", "mode = 'new'")
    );
    released(&admin, &format!("{start} 1h")).await;
    until_has(&agents[0], "new").await;
    // What that release accepted from everyone.
    let edited = released(&ann, "change propose app/other 1").await;
    let stored = released(&ann, &format!("-o raw get changes/{edited}")).await;
    released(
        &ann,
        &format!("put changes/{edited} {}", stored.replace("\"1\"", "\"9\"")),
    )
    .await;
    let schema =
        r#"{"prefix":"","service":"web","version":"1","schema":{"properties":{"bank":false}}}"#;
    released(&admin, &format!("put schemas/shop/web/1 {schema}")).await;
    released(&admin, "alert set pager command none").await;
    released(&admin, "put holdfast/alerts/rules/pager {").await;

    cluster.upgrade_together().unwrap();
    wait::until_upgraded(&cluster).await.unwrap();
    admin.ok("rollout pause app/").await;
    admin.ok("rollout resume app/").await;

    admin.finding("record-invalid", "schemas/shop/web/1").await;
    admin
        .finding("record-invalid", "holdfast/alerts/rules/pager")
        .await;
    admin.ok("put bank/limit 1").await;
    let receivers = admin.ok("-o json alert list").await;
    assert!(
        receivers.contains("the default rule applies"),
        "{receivers}"
    );
    admin
        .refused(&format!("change approve {edited}"), "edited")
        .await;
    admin.ok(&format!("change reject {edited}")).await;
    assert_eq!(admin.json("rollout status app/").await["state"], "running");
    admin.ok(&format!("change approve {open}")).await;
    admin.ok("rollout revert app/").await;
    until_has(&agents[0], "old").await;
    admin.ok(&format!("{start} 1s")).await;
    until_has(&agents[1], "new").await;
    cluster.wait_until_converged().await.unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds earlier releases"]
async fn values_that_an_earlier_rollback_has_restored_are_removed() {
    let program = Some(release().program("kvd"));
    let mut cluster = Cluster::start_with(ClusterOptions {
        nodes: 1,
        program,
        ..ClusterOptions::default()
    })
    .await
    .unwrap();
    let admin = User::admin(&cluster);
    admin.ok("put app/mode old").await;
    let agent = agent(&cluster, "w1", "").await;
    let new = file(&cluster, "new.toml", "mode = 'new'");
    let start = format!("rollout start app/ --file {new} --wait 1s");
    released(&admin, &start).await;
    let finished = wait::until("the end of the rollout", TIMEOUT, || async {
        let mode = admin.json("get app/mode").await;
        mode["revision"].as_u64().filter(|_| mode["value"] == "new")
    });
    let rollback = format!(
        "rollback app/ --prefix --to {}",
        finished.await.unwrap() - 1
    );
    released(&admin, &rollback).await;
    released(&admin, "get app/mode@role:rollout").await;
    released(&admin, "put unread/_rollout@role:rollout w1 --type list").await;
    released(&admin, "put bank/limit@role:rollout 1").await;

    cluster.upgrade_together().unwrap();
    until_has(&agent, "old").await;
    let removed = wait::until("the removal where no instance reports", TIMEOUT, || async {
        (admin.json("list unread/ --records").await["count"] == 0).then_some(())
    });
    removed.await.unwrap();

    // No list selects an instance for this one, so it stays until someone with the right deletes it.
    let sam = User::with(&cluster, "sam", "--allow write:rollouts/").await;
    let key = |text: &str| Key::try_from(text).unwrap();
    let like_a_revert = Transaction::new()
        .then(Operation::put(&key("rollouts/own"), 1))
        .then(Operation::delete(&key("bank/limit@role:rollout")));
    let refused = sam.client().await.transact(like_a_revert, "").await;
    assert!(
        matches!(refused, Err(WriteError::Denied { .. })),
        "{refused:?}"
    );
    admin.ok("delete bank/limit@role:rollout").await;
}
