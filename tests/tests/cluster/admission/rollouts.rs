//! Rollouts together with ordinary commands, health checks and approvals.

use super::{User, VALUES, agent, file, proposals::EDITOR, start, until_has};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn ordinary_commands_end_a_rollout_or_leave_it_whole() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/mode old").await;
    let agents = [
        agent(&cluster, "w1", "").await,
        agent(&cluster, "w2", "").await,
    ];
    let sam = User::with(
        &cluster,
        "sam",
        "--allow read,write:app/ --allow read,write:rollouts/app",
    )
    .await;
    let start = format!(
        "rollout start app/ --file {} --wait",
        file(&cluster, "new.toml", "mode = 'new'")
    );
    admin.ok("put rollouts/app blue").await;
    sam.refused(
        &format!("{start} 1h"),
        "rollouts/app is needed for a record",
    )
    .await;
    admin.ok("delete rollouts/app").await;

    sam.ok(&format!("{start} 1h")).await;
    until_has(&agents[0], "new").await;
    for (node, value) in [("w1", "new"), ("w2", "old")] {
        let explained = sam.json(&format!("explain app/mode --node {node}")).await;
        let mut layers = explained["layers"].as_array().unwrap().iter();
        assert_eq!(
            layers.find(|layer| layer["counts"] == true).unwrap()["value"],
            value
        );
    }
    assert_eq!(sam.ok("list app --keys").await, "app/mode");
    // An instance brings its node and roles, and no role selects the new values.
    admin.ok("put app/mode@role:web own").await;
    for (options, value) in [("--instance w1/kvagent", "own"), ("--role rollout", "old")] {
        let explained = sam.json(&format!("explain app/mode {options}")).await;
        let mut layers = explained["layers"].as_array().unwrap().iter();
        assert_eq!(
            layers.find(|layer| layer["counts"] == true).unwrap()["value"],
            value
        );
    }
    admin.ok("delete app/mode@role:web").await;
    admin
        .refused("put app/mode@role:rollout other", "reserved")
        .await;
    admin
        .refused("delete app/mode@role:rollout", "active rollout")
        .await;
    admin
        .refused("delete rollouts/app", "revert it first")
        .await;
    let record = admin.ok("-o raw get rollouts/app").await;
    let record = file(
        &cluster,
        "record.json",
        &record.replace("running", "finished"),
    );
    admin
        .refused(
            &format!("put rollouts/app --file {record}"),
            "only the leader",
        )
        .await;
    for action in ["pause", "resume", "revert"] {
        sam.ok(&format!("rollout {action} app/")).await;
    }
    until_has(&agents[0], "old").await;

    sam.ok(&format!("{start} 1h")).await;
    until_has(&agents[0], "new").await;
    admin.ok("put app/mode hotfix").await;
    for agent in &agents {
        until_has(agent, "hotfix").await;
    }
    assert_eq!(
        admin.finding("rollout-reverted", "app/").await["severity"],
        "warning"
    );

    sam.ok(&format!("{start} 1ms --follow")).await;
    let finished = admin.json("get app/mode").await["revision"]
        .as_u64()
        .unwrap();
    admin
        .ok(&format!("rollback app/ --prefix --to {}", finished - 1))
        .await;
    admin.ok("put app/later value").await;
    for agent in &agents {
        until_has(agent, "later").await;
        assert!(agent.read(VALUES).contains("hotfix"));
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_step_waits_for_a_health_check_that_began_with_the_new_values() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/mode old").await;
    let health = "[set.health]\nexec = ['sh', '-c', '! grep -q bad @DIR@/out/current/values']\ninterval = '1h'";
    let _agent = agent(&cluster, "w1", health).await;
    let bad = file(&cluster, "bad.toml", "mode = 'bad'");
    admin
        .refused(
            &format!("rollout start app/ --file {bad} --wait 1ms --follow"),
            "unhealthy",
        )
        .await;
    assert_eq!(admin.ok("get app/mode").await, "old");

    // The agent's last check was still that of the bad value.
    let good = file(&cluster, "good.toml", "mode = 'good'");
    admin
        .ok(&format!(
            "rollout start app/ --file {good} --wait 1ms --follow"
        ))
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_approved_proposal_is_rolled_out() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/mode old").await;
    let agent = agent(&cluster, "w1", "").await;
    let role = format!("{EDITOR} --allow read,write:rollouts/app");
    let (ann, bob) = (
        User::with(&cluster, "ann", &role).await,
        User::with(&cluster, "bob", &role).await,
    );
    let new = file(&cluster, "new.toml", "mode = 'new'");
    ann.refused(&format!("rollout start app/ --file {new}"), "may not write")
        .await;

    let name = ann.ok("change propose app/mode first").await;
    ann.refused(
        &format!("change approve {name} --rollout app"),
        "your own proposal",
    )
    .await;
    bob.refused(&format!("change approve {name} --wait 1h"), "--rollout")
        .await;
    bob.ok(&format!("change approve {name} --rollout app --wait 1h"))
        .await;
    until_has(&agent, "first").await;
    assert_eq!(admin.ok("get app/mode").await, "old");
    ann.ok("rollout revert app/").await;

    let name = ann.ok("change propose app/mode second").await;
    bob.ok(&format!(
        "change approve {name} --rollout app --wait 1ms --follow"
    ))
    .await;
    let entry = admin.json("get app/mode").await;
    assert_eq!(
        [&entry["value"], &entry["author"], &entry["note"]],
        ["second", "client/ann", "approved by client/bob"]
    );

    let name = ann.ok("change propose app/mode third").await;
    bob.ok(&format!("change approve {name} --rollout app --wait 1h"))
        .await;
    until_has(&agent, "third").await;
    admin.ok("identity revoke bob --yes").await;
    until_has(&agent, "second").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_first_instance_is_one_that_uses_the_new_values() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/mode old").await;
    admin.ok("put app/mode@node:w1 own").await;
    let agents = [
        agent(&cluster, "w1", "").await,
        agent(&cluster, "w2", "").await,
    ];
    let new = file(&cluster, "new.toml", "mode = 'new'");
    admin
        .ok(&format!("rollout start app/ --file {new} --wait 1h"))
        .await;
    until_has(&agents[1], "new").await;
}
