//! Services that run while their cluster is recovered or restored.

use std::fs;

use holdfast_tests::{harness::process::is_running, recovery};

use super::{HEALTH, assert_has, site, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_recovery_keeps_a_holder_that_needs_no_quorum() {
    let case = async |settings: &str, command: &str| {
        let mut site = site(2, 2, &format!("{settings}\n{HEALTH}")).await;
        site.start_all().await.unwrap();
        let first = site.settled().await.unwrap();
        site.operator.ok(command).await;
        site.cluster.kill_all();
        site.cluster
            .recover(0, &["--yes", "--lock-delay", "7s"])
            .await
            .success();
        site.cluster.run(0).unwrap();
        site.operator.ok("service resume web").await;
        assert_eq!(site.settled().await.unwrap(), first, "{command}");
    };
    tokio::join!(
        case("without_quorum = 'continue'", "service status web"),
        case("", "service pause web --maintenance"),
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_backup_from_before_a_maintenance_starts_no_second_instance() {
    let mut site = site(1, 2, HEALTH).await;
    let (operator, folder) = (site.operator.clone(), site.cluster.folder());
    let (backup, file) = (folder.join("backup"), folder.join("shares.txt"));
    let shares = recovery::set_up(&operator.context, &folder.join("shares"))
        .await
        .unwrap();
    let shares: String = shares
        .iter()
        .map(|share| fs::read_to_string(share).unwrap())
        .collect();
    fs::write(&file, shares).unwrap();
    let (backup, file) = (backup.to_str().unwrap(), file.to_str().unwrap());
    site.start_all().await.unwrap();
    let first = site.settled().await.unwrap();
    operator.ok(&format!("backup create --out {backup}")).await;
    operator.ok("service pause web --maintenance").await;
    until("the standby's note", || {
        site.agents[1].read("state/guards/web.notes").contains("n1")
    })
    .await;
    site.agents.iter_mut().for_each(|agent| agent.kill());
    site.cluster.destroy_all().unwrap();
    let arguments = [
        "--keep-identity",
        "--from",
        backup,
        "--shares-file",
        file,
        "--lock-delay",
        "6s",
    ];
    site.cluster.restore(&arguments).await.unwrap();

    site.start(1).unwrap();
    let status = site
        .until("the maintenance", |status| status["state"] == "maintenance")
        .await
        .unwrap();
    assert_has(
        &status["events"].to_string(),
        &["had lost the maintenance on n1"],
    );
    assert!(is_running(first.pid));
    site.start(0).unwrap();
    operator.ok("service resume web").await;
    assert!(site.settled().await.unwrap().token > first.token);
}
