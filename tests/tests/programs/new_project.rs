//! The first examples of the manual, as projects outside the workspace.
//!
//! They depend on the last commit of this repository by its git URL. So they get the newest dependencies, and neither
//! our patch, our settings of Cargo, nor uncommitted code.

mod billing;
mod embedded;

use std::{
    env, fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_tests::{
    harness::{
        Cluster, Folder, Process, binaries,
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

/// The code of a guide in one language.
fn code_blocks(guide: &str, language: &str) -> Vec<String> {
    let page = Page::read(format!("docs/guides/{guide}.md"));
    let blocks = page::blocks(&page.text).into_iter();
    let blocks = blocks.filter(|block| block.language.starts_with(language));
    blocks.map(|block| block.lines.join("\n")).collect()
}

/// Builds the first example of a guide, and returns the program.
async fn build_example(name: &str) -> PathBuf {
    build_project(name, &code_blocks(name, "rust")[0]).await
}

/// Builds and tests a program with the dependencies of a guide, and returns the program.
async fn build_project(name: &str, main: &str) -> PathBuf {
    let mut git = Command::new("git");
    let head = git.args(["rev-parse", "HEAD"]).current_dir(page::root());
    let commit = String::from_utf8(head.output().unwrap().stdout).unwrap();
    let source = format!(
        r#"git = "file://{}", rev = "{}""#,
        page::root().display(),
        commit.trim()
    );
    let dependencies =
        code_blocks(name, "toml")[0].replace(r#"git = "URL", rev = "COMMIT""#, &source);
    let manifest = format!("[package]\nname = \"{name}\"\nedition = \"2024\"\n\n{dependencies}\n");

    let project = Folder::new().unwrap();
    // Cargo reads the settings of all parent folders.
    assert!(!project.path().starts_with(page::root()));
    fs::write(project.join("Cargo.toml"), manifest).unwrap();
    fs::create_dir(project.join("src")).unwrap();
    fs::write(project.join("src/main.rs"), main).unwrap();

    let target = binaries::target_folder().unwrap().join("new-projects");
    let code = project.join("code.ll");
    let emit = format!("--emit=llvm-ir={}", code.display());
    let with_code = ["rustc", "--", &emit, "-Ccodegen-units=1"];
    for command in [&with_code[..], &["test"]] {
        run_cargo(command, project.path(), &target).await;
    }
    // The program compiles the body of each `async fn` that it reaches, after each of its edits.
    let functions = fs::read_to_string(code)
        .unwrap()
        .matches("\ndefine ")
        .count();
    println!("{name} compiles {functions} functions");
    assert!(
        functions < MAX_FUNCTIONS,
        "return a boxed future from a plain function where it enters much code"
    );
    target.join("debug").join(name)
}

async fn run_cargo(command: &[&str], project: &Path, target: &Path) {
    let mut cargo = Command::new(env::var_os("CARGO").unwrap_or_else(|| "cargo".into()));
    cargo.current_dir(project);
    cargo
        .arg("--quiet")
        .args(command)
        .env("CARGO_TARGET_DIR", target);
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

/// An example with its working folder. Dropping it kills the process.
struct Instance {
    command: Command,
    folder: PathBuf,
    process: Option<Process>,
}

impl Instance {
    fn new(program: &Path, folder: PathBuf) -> Self {
        fs::create_dir_all(&folder).unwrap();
        let mut command = Command::new(program);
        command.current_dir(&folder);
        Self {
            command,
            folder,
            process: None,
        }
    }

    fn start(&mut self) {
        let mut logs = (1..).map(|start| self.folder.join(format!("start-{start}.log")));
        let log = logs.find(|log| !log.exists()).unwrap();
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
const MAX_FUNCTIONS: usize = 12_000;
/// Includes the wait for the other test's build.
const BUILD_TIMEOUT: Duration = Duration::from_secs(3_600);
