//! Orphaned programs, bulk commands and restores never make the help desk trust a key that does not work.

use std::fs;

use holdfast_tests::harness::wait;

use super::{SET_PASSWORD, Subject};
use crate::{TIMEOUT, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_program_of_a_killed_agent_cannot_undo_a_later_secret() {
    let mut subject = Subject::new("").await;
    let waits = r#"cd "$(dirname "$0")"; echo $$ >running; while [ -e running ]; do sleep 0.1; done; cat >password"#;
    subject.agent.write_script("slow", waits).unwrap();
    subject
        .agent
        .write_script("use", r#"exec "$(dirname "$0")/slow""#)
        .unwrap();
    subject.agent.start().unwrap();
    until("the program", || !subject.agent.read("running").is_empty()).await;
    subject.agent.kill();
    subject.agent.write_script("use", SET_PASSWORD).unwrap();
    subject.agent.start().unwrap();
    until("the agent to wait", || {
        subject.agent.log().contains("still runs")
    })
    .await;
    fs::remove_file(subject.agent.join("running")).unwrap();
    subject.active_other_than("").await;
    assert_eq!(
        subject.reveal("pc-17").await,
        subject.agent.read("password")
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn bulk_commands_leave_deposits_alone_and_those_that_come_back_are_unconfirmed() {
    let mut subject = Subject::new("after_reveal = \"1ms\"").await;
    let (admin, folder) = (
        subject.admin.clone(),
        subject.cluster.folder().path().to_owned(),
    );
    let revision = async || admin.json("put a 1").await["revision"].clone();
    let (backup, empty) = (folder.join("old.backup"), folder.join("other.json"));
    subject.agent.start().unwrap();
    let old = subject.active_other_than("").await;
    let early = revision().await;
    admin
        .ok(&format!("backup create --out {}", backup.display()))
        .await;
    subject.reveal("pc-17").await;
    let new = subject.active_other_than(&old).await;
    subject.agent.kill();
    let (keys, late) = (subject.keys().await, revision().await);
    fs::write(&empty, r#"{"note": "x"}"#).unwrap();
    for line in [
        format!("rollback --prefix escrow/ --to {early}"),
        format!(
            "backup restore {} --prefix escrow/ --sync",
            backup.display()
        ),
        format!(
            "import {} --prefix escrow/pc-17/ --sync --yes",
            empty.display()
        ),
    ] {
        admin.ok(&line).await;
        assert_eq!(subject.keys().await, keys, "{line}");
    }

    admin.ok("delete --prefix escrow/").await;
    admin
        .ok(&format!("rollback --prefix escrow/ --to {late}"))
        .await;
    let unsure = subject.desk.run("escrow reveal pc-17 --reason x").await;
    unsure.fails(1, &["2 keys match"]);
    assert!(subject.desk.ok("escrow report").await.contains("lost"));
    subject.agent.start().unwrap();
    assert_ne!(subject.active_other_than(&new).await, old);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_machine_that_a_restore_has_lost_is_reported_and_deposits_again() {
    let mut subject = Subject::new("max_age = \"4s\"").await;
    let (admin, backup) = (subject.admin.clone(), subject.backup().await);
    subject.agent.start().unwrap();
    let lost = subject.active_other_than("").await;
    subject.agent.kill();
    subject.restore(&backup).await;
    subject.agent.start().unwrap();
    let is_reported = async |expected| {
        let found = wait::until("the finding", TIMEOUT, || async {
            let findings = admin.run("check -o json").await.stdout;
            (findings.contains("lost in a restore") == expected).then_some(())
        });
        found.await.unwrap();
    };
    is_reported(true).await;
    admin.ok("grant add pc-17 machine").await;
    subject.active_other_than(&lost).await;
    is_reported(false).await;
}
