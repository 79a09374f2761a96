//! The agent keeps the original of a file that it takes over, and local edits that it replaces.

use std::fs;

use holdfast_tests::{
    harness::{Agent, binaries, program},
    operator::Operator,
};
use tokio::process::Command;

use super::{one_node, put, until};

const SETS: &str = "
[[set]]
name = 'single'
single = true
prefixes = ['app/']
file = [{ path = '@DIR@/web.config', format = 'env' }]

[[set]]
name = 'folder'
folder = 'folder'
prefixes = ['app/']
keep = 0
inspect = '100ms'
file = [{ path = 'env', format = 'env' }]
";

async fn copies(agent: &Agent, arguments: &[&str]) -> program::ProgramOutput {
    let mut command = Command::new(binaries::kvagent());
    program::run(
        command
            .args(["copies", "--config"])
            .arg(agent.config())
            .args(arguments),
    )
    .await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn content_that_the_agent_has_not_written_is_kept_encrypted() {
    let (cluster, client) = one_node().await;
    put(&client, &[("app/a", "1")]).await;
    let mut agent = Agent::new(&cluster, "agent", SETS).unwrap();
    agent.write("web.config", "<authorization/>").unwrap();
    agent.start().unwrap();
    let are_installed = |value| {
        ["web.config", "folder/current/env"]
            .iter()
            .all(|file| agent.read(file).contains(value))
    };
    until("the files", || are_installed("a=1")).await;
    agent.write("folder/current/notes", "<by hand/>").unwrap();
    until("the repair", || {
        !agent.join("folder/current/notes").exists()
    })
    .await;
    put(&client, &[("app/a", "2")]).await;
    until("the change", || are_installed("a=2")).await;

    // As after a new enrolment.
    let other = Operator::of(&cluster).create("identity issue other").await;
    agent.set(&other.context, SETS).unwrap();
    let listed = copies(&agent, &[]).await.success();
    let ids: Vec<_> = listed.lines().skip(1).map(|line| &line[..16]).collect();
    assert_eq!(ids.len(), 2, "{listed}");
    for (id, (set, content)) in ids
        .iter()
        .zip([("single", "<authorization/>"), ("folder", "<by hand/>")])
    {
        let sealed = fs::read(agent.join(format!("state/copies/{set}/{id}"))).unwrap();
        assert!(!String::from_utf8_lossy(&sealed).contains(content));
        copies(&agent, &["--restore", id]).await.fails(1, &["--to"]);
        copies(
            &agent,
            &["--restore", id, "--to", agent.join(id).to_str().unwrap()],
        )
        .await
        .success();
        assert_eq!(agent.read(id), content);
    }
    copies(&agent, &["--remove", "all"]).await.success();
    assert_eq!(copies(&agent, &[]).await.success().lines().count(), 1);
}
