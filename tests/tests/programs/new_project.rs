//! The first examples of the manual, as projects outside the workspace.
//!
//! They depend on the last commit of this repository by its git URL. So they get the newest dependencies, and neither
//! our patch, our settings of Cargo, nor uncommitted code.

mod billing;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_client::Context;
use holdfast_tests::{
    harness::{
        Cluster, Folder, Process, binaries, ports,
        program::{kvctl, kvctl_with_input, run_for},
        wait,
    },
    operator::Operator,
    recovery,
};

use crate::docs::page::{self, Page};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds a project with the newest dependencies"]
async fn first_service_of_the_manual_survives_outages() {
    let program = build_example("sdk").await;
    let line = |seconds: u64| format!("{seconds} s, 4 attempts, a password of 7 bytes");
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let operator = Operator::of(&cluster);
    store_configuration(&operator.context, cluster.folder()).await;
    operator
        .ok("role set billing --allow read,reveal:billing/")
        .await;
    let identity = operator
        .create("identity issue billing --role billing")
        .await;

    let mut service = Instance::new(&program, cluster.folder().join("service"));
    service.command.env("HOLDFAST_CONTEXT", &identity.context);
    service.start();
    service.wait_for(&line(30)).await;
    client.put(KEY, 40_i64).await.unwrap();
    service.wait_for(&line(40)).await;

    cluster.kill(cluster.leader(&client).await.unwrap());
    client.put(KEY, 50_i64).await.unwrap();
    service.wait_for(&line(50)).await;

    // One server and no cache. The leader remains, because it has applied the last write.
    let leader = cluster.leader(&client).await.unwrap();
    let follower = cluster.running().into_iter().find(|node| *node != leader);
    service.kill();
    cluster.kill(follower.unwrap());
    service.delete_cache();
    service.start();
    service.wait_for(&line(50)).await;

    // The cache and no server.
    service.wait_for_cache().await;
    service.kill();
    cluster.kill_all();
    service.start();
    service.wait_for(&line(50)).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: builds a project with the newest dependencies"]
async fn first_embedded_replicas_of_the_manual_survive_outages() {
    let program = build_example("embedding").await;
    let line = |seconds: u64| format!("{seconds} s, a password of 7 bytes");
    let folder = Folder::new().unwrap();
    let addresses = ports::free::<3>().map(|port| format!("127.0.0.1:{port}"));
    let secret = hex::encode(rand::random::<[u8; 32]>());
    let mut replicas = Vec::new();
    for (name, address) in ["n1", "n2", "n3"].into_iter().zip(&addresses) {
        let mut replica = Instance::new(&program, folder.join(name));
        replica.command.envs([
            ("REPLICA_NAME", name),
            ("REPLICA_ADDRESS", address),
            ("CLUSTER_SECRET", &secret),
            ("CLUSTER_ADDRESSES", &addresses.join(",")),
        ]);
        replica.start();
        replicas.push(replica);
    }
    wait_for_all(&replicas, "10 s, a password of 0 bytes").await;

    let context = folder.join("n1/store/context/admin.toml");
    leader_of_three_voters(&context).await;
    kvctl(&context, &["grant", "add", "embedded", "revealer"])
        .await
        .success();
    store_configuration(&context, &folder).await;
    wait_for_all(&replicas, &line(30)).await;
    kvctl(&context, &["put", KEY, "40"]).await.success();
    wait_for_all(&replicas, &line(40)).await;

    Context::set_endpoints(&context, &addresses).unwrap();
    let leader = folder.join(leader_of_three_voters(&context).await);
    replicas.retain(|replica| replica.folder != leader);
    assert_eq!(replicas.len(), 2);
    kvctl(&context, &["put", KEY, "50"]).await.success();
    wait_for_all(&replicas, &line(50)).await;

    // Replicas record a commit with the next write or after a pause. The kill must not come before both.
    kvctl(&context, &["put", "other", "1"]).await.success();

    // Only its own replica, first without the cache and then with it.
    replicas.truncate(1);
    let last = &mut replicas[0];
    last.kill();
    last.delete_cache();
    last.start();
    last.wait_for(&line(50)).await;
    last.wait_for_cache().await;
    last.kill();
    last.start();
    last.wait_for(&line(50)).await;
}

/// Builds the first example of a page with the page's dependencies, and returns the program.
async fn build_example(name: &str) -> PathBuf {
    let page = Page::read(format!("docs/guides/{name}.md"));
    let blocks = page::blocks(&page.text);
    let first = |language| {
        let block = blocks
            .iter()
            .find(|block| block.language.starts_with(language));
        block.unwrap().lines.join("\n")
    };
    let source = format!(r#"git = "file://{}""#, page::root().display());
    let dependencies = first("toml").replace(r#"git = "URL""#, &source);
    let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n\n{dependencies}\n");

    let project = Folder::new().unwrap();
    // Cargo reads the settings of all parent folders.
    assert!(!project.path().starts_with(page::root()));
    fs::write(project.join("Cargo.toml"), manifest).unwrap();
    fs::create_dir(project.join("src")).unwrap();
    fs::write(project.join("src/main.rs"), first("rust")).unwrap();

    let target = binaries::profile_folder().with_file_name("new-projects");
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(project.path());
    cargo
        .args(["build", "--quiet", "--target-dir"])
        .arg(&target);
    // Saves minutes and gigabytes.
    cargo.env("CARGO_PROFILE_DEV_DEBUG", "false");
    // Cargo has passed the variables of our settings to this test.
    let settings: toml::Table = Page::read(".cargo/config.toml").text.parse().unwrap();
    for variable in settings["env"].as_table().unwrap().keys() {
        cargo.env_remove(variable);
    }
    let built = run_for(&mut cargo.into(), BUILD_TIMEOUT).await;
    assert!(!built.stderr.contains("warning"), "{}", built.stderr);
    built.success();
    target.join("debug").join(name)
}

/// Imports a settings file with the section `billing`, and adds a secret.
async fn store_configuration(context: &Path, folder: &Folder) {
    recovery::set_up(context, &folder.join("shares"))
        .await
        .unwrap();
    let file = page::root().join("client/formats/tests/data/services.yaml");
    kvctl(context, &["import", file.to_str().unwrap(), "--prefix", ""])
        .await
        .success();
    let put = ["secret", "put", "billing/password", "-"];
    kvctl_with_input(context, &put, b"hunter2").await.success();
}

/// Waits until three replicas vote, and returns the name of their leader.
async fn leader_of_three_voters(context: &Path) -> String {
    let leader = wait::until("three voters and a leader", TIMEOUT, || async {
        let status = kvctl(context, &["-o", "json", "status"]).await.stdout;
        let status: serde_json::Value = serde_json::from_str(&status).ok()?;
        let members = status["members"].as_array()?;
        let voters = members.iter().filter(|member| member["role"] == "voter");
        let leader = members.iter().find(|member| member["leader"] == true)?;
        (voters.count() == 3).then(|| leader["name"].as_str().unwrap().to_owned())
    });
    leader.await.unwrap()
}

async fn wait_for_all(instances: &[Instance], line: &str) {
    for instance in instances {
        instance.wait_for(line).await;
    }
}

/// An example with its working folder. Dropping it kills the process.
struct Instance {
    command: Command,
    folder: PathBuf,
    process: Option<Process>,
    starts: usize,
}

impl Instance {
    fn new(program: &Path, folder: PathBuf) -> Self {
        fs::create_dir(&folder).unwrap();
        let mut command = Command::new(program);
        command.current_dir(&folder);
        Self {
            command,
            folder,
            process: None,
            starts: 0,
        }
    }

    fn start(&mut self) {
        self.starts += 1;
        let log = self.folder.join(format!("start-{}.log", self.starts));
        self.process = Some(Process::spawn(&mut self.command, &log).unwrap());
    }

    fn kill(&mut self) {
        self.process.take().unwrap().kill();
    }

    /// Waits until it has printed this line since its last start.
    async fn wait_for(&self, line: &str) {
        let log = self.process.as_ref().unwrap().log();
        let output = || fs::read_to_string(log).unwrap();
        let is_printed = || output().lines().any(|printed| printed == line);
        let waited = wait::until_true(format!("{line:?}"), TIMEOUT, is_printed).await;
        waited.unwrap_or_else(|error| panic!("{error} in {}:\n{}", log.display(), output()));
    }

    async fn wait_for_cache(&self) {
        let is_written = || {
            let files = fs::read_dir(self.folder.join("cache"))
                .into_iter()
                .flatten();
            files
                .flatten()
                .any(|file| file.path().extension() == Some("cache".as_ref()))
        };
        wait::until_true("the cache", TIMEOUT, is_written)
            .await
            .unwrap();
    }

    fn delete_cache(&self) {
        fs::remove_dir_all(self.folder.join("cache")).unwrap();
    }
}

const KEY: &str = "billing/timeout_seconds";
const TIMEOUT: Duration = Duration::from_secs(60);
/// Includes the wait for the other test's build.
const BUILD_TIMEOUT: Duration = Duration::from_secs(3_600);
