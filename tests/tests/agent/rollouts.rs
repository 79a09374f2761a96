//! A service behind an agent takes part in rollouts, and its health check reverts what it cannot work with.

use std::time::Duration;

use holdfast_client::{Key, NewRollout, RolloutError, RolloutState, Value};
use holdfast_tests::harness::{Agent, wait};

use crate::{TIMEOUT, one_node, until};

const SETTINGS: &str = r#"
[[set]]
name = "web"
folder = "web"
prefixes = ["web/"]
settle = "10ms"
[[set.file]]
path = "mode"
format = "raw"
key = "web/mode"
[set.health]
exec = ["sh", "-c", "! grep -q broken @DIR@/web/current/mode"]
interval = "50ms"
"#;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn an_unhealthy_service_gets_its_old_files_back() {
    let (cluster, client) = one_node().await;
    client.put("web/mode", "old").await.unwrap();
    let mut agent = Agent::new(&cluster, "agent", SETTINGS).unwrap();
    agent.start().unwrap();
    until("the files", || agent.read("web/current/mode") == "old").await;
    wait::until("the report of its health", TIMEOUT, || async {
        let fleet = client.fleet().list("web/").await.ok()?;
        let items = &fleet.entries.first()?.report.items;
        let health = items.iter().find(|item| item.name == "health")?;
        (health.result == "healthy" && !health.failed).then_some(())
    })
    .await
    .unwrap();

    let rollouts = client.rollouts();
    let rollout = |value: &str| {
        rollouts.start(NewRollout {
            prefix: "web/".to_owned(),
            values: vec![(Key::new("web/mode").unwrap(), Value::from(value))],
            steps: vec!["100%".parse().unwrap()],
            wait: Duration::from_secs(1),
            note: String::new(),
        })
    };
    let end = async |what: &str| {
        wait::until(what, TIMEOUT, || async {
            let rollouts = client.rollouts().list("").await.ok()?;
            rollouts.into_iter().find(|one| !one.state.is_active())
        })
        .await
        .unwrap()
    };
    rollout("broken").await.unwrap();
    until("the new file", || {
        agent.read("web/current/mode") == "broken"
    })
    .await;
    let ended = end("the revert").await;
    assert_eq!(ended.state, RolloutState::Reverted);
    assert!(ended.reason.contains("health: unhealthy"), "{ended:?}");
    until("the old file", || agent.read("web/current/mode") == "old").await;

    let unchanged = rollout("old").await.unwrap_err();
    assert!(
        matches!(unchanged, RolloutError::Unchanged { .. }),
        "{unchanged}"
    );
    rollout("new").await.unwrap();
    until("the new file", || agent.read("web/current/mode") == "new").await;
    let finished = wait::until("the end", TIMEOUT, || async {
        let rollouts = client.rollouts().list("").await.ok()?;
        let mut all = rollouts.into_iter();
        all.find(|one| one.state == RolloutState::Finished)
    });
    finished.await.unwrap();
    assert_eq!(agent.read("web/current/mode"), "new");
}
