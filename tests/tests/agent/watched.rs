//! Programs that watch their files notice each change in the folder `watched`, and of single files.

use std::{fs, path::Path, process::Stdio};

use holdfast_client::Client;
use holdfast_tests::harness::{Agent, Cluster, cluster::succeed};
use tokio::{
    io::{AsyncBufReadExt as _, BufReader},
    process::Command,
};

use crate::{TIMEOUT, one_node, put, until};

const SOURCES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/agent/watched");
const SETTINGS: &str = r#"
[[set]]
name = "folder"
folder = "folder"
prefixes = ["app/"]
watched = true
inspect = "100ms"
[[set.file]]
path = "conf/app.json"
format = "json"

[[set]]
name = "single"
single = true
prefixes = ["app/"]
[[set.file]]
path = "@DIR@/app.json"
format = "json"
"#;
const FILES: [&str; 2] = ["folder/watched/conf/app.json", "app.json"];

async fn start() -> (Cluster, Client, Agent) {
    let (cluster, client) = one_node().await;
    let mut agent = Agent::new(&cluster, "agent", SETTINGS).unwrap();
    put(&client, &[("app/value", "first")]).await;
    agent.start().unwrap();
    until("the files", || {
        FILES.iter().all(|file| agent.read(file).contains("first"))
    })
    .await;
    (cluster, client, agent)
}

/// The program prints a line when it watches its file, and what it reads after each change.
async fn assert_notices_changes(client: &Client, agent: &Agent, program: impl Fn() -> Command) {
    for (file, round) in FILES.iter().zip(1..) {
        let mut command = program();
        command
            .arg(agent.join(file))
            .stdout(Stdio::piped())
            .kill_on_drop(true);
        let mut child = command.spawn().unwrap();
        let mut lines = BufReader::new(child.stdout.take().unwrap()).lines();
        let mut await_line = async |text: &str| {
            let found =
                async { while !lines.next_line().await.unwrap().unwrap().contains(text) {} };
            tokio::time::timeout(TIMEOUT, found).await.expect(file);
        };
        await_line("watching").await;
        for value in [format!("second{round}"), format!("third{round}")] {
            put(client, &[("app/value", &value)]).await;
            await_line(&value).await;
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_copy_is_restored_and_ends_with_its_setting() {
    let (cluster, client, mut agent) = start().await;
    agent.write(FILES[0], "edited").unwrap();
    agent.write("folder/watched/other", "").unwrap();
    until("the repair", || {
        agent.read(FILES[0]).contains("first") && !agent.join("folder/watched/other").exists()
    })
    .await;
    agent.kill();
    agent
        .set(
            &cluster.context_file(),
            &SETTINGS.replace("watched = true", ""),
        )
        .unwrap();
    agent.start().unwrap();
    until("the removal", || !agent.join("folder/watched").exists()).await;
    put(&client, &[("app/value", "between")]).await;
    until("the next task", || {
        agent
            .read("folder/current/conf/app.json")
            .contains("between")
    })
    .await;

    // A folder of this name is now someone else's.
    agent.write(FILES[0], "mine").unwrap();
    agent.start().unwrap();
    put(&client, &[("app/value", "second")]).await;
    until("the change", || {
        agent
            .read("folder/current/conf/app.json")
            .contains("second")
    })
    .await;
    assert_eq!(agent.read(FILES[0]), "mine");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs Java"]
async fn a_watch_service_of_java_sees_modifications() {
    let (_cluster, client, agent) = start().await;
    assert_notices_changes(&client, &agent, || {
        let mut java = Command::new("java");
        java.arg(Path::new(SOURCES).join("Watch.java"));
        java
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs the .NET SDK"]
async fn dotnet_reloads_on_change() {
    let (_cluster, client, agent) = start().await;
    let project = tempfile::tempdir().unwrap();
    for file in ["Watch.cs", "watch.csproj"] {
        fs::copy(Path::new(SOURCES).join(file), project.path().join(file)).unwrap();
    }
    let dotnet = |line: &str| {
        let mut command = std::process::Command::new("dotnet");
        command.args(line.split(' ')).current_dir(project.path());
        command
            .env("DOTNET_CLI_HOME", project.path())
            .env("DOTNET_CLI_TELEMETRY_OPTOUT", "1");
        command.env("DOTNET_SYSTEM_GLOBALIZATION_INVARIANT", "1");
        command
    };
    succeed(&mut dotnet(
        "build --disable-build-servers --source . --output bin",
    ))
    .unwrap();
    assert_notices_changes(&client, &agent, || dotnet("bin/watch.dll").into()).await;
}
