//! `kvd run` with a list of members. The founding itself is tested with embedded replicas.

mod clock;
mod keys;
mod passphrases;
mod upgrade;

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_tests::harness::{
    Folder, Process, binaries, http, ports,
    program::{self, ProgramOutput},
    wait,
};
use rustix::process::Signal;

/// The settings of three machines.
struct Site {
    folder: Folder,
    addresses: [String; 3],
    http: [String; 3],
}

impl Site {
    fn new() -> Self {
        let folder = Folder::new().unwrap();
        for name in ["cluster", "recovery"] {
            fs::write(folder.join(name), format!("{name} {SECRET}\n")).unwrap();
        }
        let free = || ports::free().map(|port| format!("127.0.0.1:{port}"));
        let mut addresses = free();
        addresses.sort();
        Self {
            folder,
            addresses,
            http: free(),
        }
    }

    fn kvd(&self) -> Command {
        let mut command = Command::new(binaries::kvd());
        command.current_dir(self.folder.path());
        command.env("HOLDFAST_MEMBERS", self.addresses.join(", "));
        command.env("HOLDFAST_CLUSTER_SECRET_FILE", "cluster");
        command.env("HOLDFAST_RECOVERY_SECRET_FILE", "recovery");
        command
    }

    fn command(&self, node: usize) -> Command {
        let mut command = self.kvd();
        command.env("HOLDFAST_NODE_DIR", format!("n{node}"));
        command.args(["run", "--http", &self.http[node]]);
        command
    }

    fn start(&self, node: usize) -> Process {
        let mut command = self.command(node);
        command.args(["--advertise", &self.addresses[node]]);
        Process::spawn(&mut command, &self.folder.join(format!("n{node}.log"))).unwrap()
    }

    /// The administrator's context, made with the folder of a running voter.
    async fn context(&self, node: usize) -> PathBuf {
        let renew =
            format!("operator renew --dir n{node} --cluster-secret-file cluster --out admin");
        self.run(&renew).await.success();
        self.folder.join("admin/admin.toml")
    }

    /// A program on the machine of a node, for a user without a context.
    async fn run_on(&self, node: usize, path: &Path, line: &str) -> ProgramOutput {
        let mut command = tokio::process::Command::new(path);
        command.env_clear().env("HOME", self.folder.path());
        command.env("HOLDFAST_NODE_DIR", self.folder.join(format!("n{node}")));
        program::run_for(command.args(line.split(' ')), 2 * TIMEOUT).await
    }

    async fn until_probe_says(&self, node: usize, code: i32, words: &str) {
        let says = || async {
            let probe = self.run_on(node, &binaries::kvd(), "ready").await;
            let is_said = probe.stdout.contains(words) || probe.stderr.contains(words);
            (probe.code == Some(code) && is_said).then_some(())
        };
        wait::until(words, TIMEOUT, says).await.unwrap();
    }

    async fn until_logged(&self, node: usize, words: &str) -> String {
        let logged = || async {
            let log = fs::read_to_string(self.folder.join(format!("n{node}.log")));
            log.ok().filter(|log| log.contains(words))
        };
        wait::until(words, TIMEOUT, logged).await.unwrap()
    }

    /// A command of `kvd` in the folder of the site.
    async fn run(&self, line: &str) -> ProgramOutput {
        let mut command = Command::new(binaries::kvd());
        command
            .current_dir(self.folder.path())
            .args(line.split(' '));
        program::run_for(&mut command.into(), TIMEOUT).await
    }

    async fn until_answers(&self, node: usize, path: &str, status: u16) {
        let answers = || async {
            let answer = http::request(&self.http[node], "GET", path, "").await;
            answer.ok().filter(|(found, _)| *found == status)
        };
        wait::until(path, TIMEOUT, answers).await.unwrap();
    }
}

#[tokio::test]
async fn nodes_with_the_same_settings_wait_for_each_other_and_form_a_cluster() {
    let site = Site::new();
    let mut alone = site.start(0);
    site.until_answers(0, "/healthz", 200).await;
    site.until_answers(0, "/readyz", 503).await;
    alone.signal(Signal::TERM);
    assert!(alone.wait(TIMEOUT).unwrap().success());
    assert!(!site.folder.join("n0/node.toml").exists());

    let [mut last, _others @ ..] = [2, 0, 1].map(|node| site.start(node));
    for node in 0..3 {
        site.until_answers(node, "/readyz", 200).await;
    }
    let context = site.context(0).await;
    program::kvctl(&context, &["secret", "generate", "shop/key"])
        .await
        .success();

    // As in a container, no unit has started these nodes.
    last.kill();
    let advises = || async {
        let status = program::kvctl(&context, &["status"]).await.stdout;
        assert!(!status.contains("systemctl"), "{status}");
        status.contains("restart the program # on").then_some(())
    };
    wait::until("advice", TIMEOUT, advises).await.unwrap();

    // The advice for a lost folder is one that an operator can follow.
    fs::remove_dir_all(site.folder.join("n2")).unwrap();
    let mut command = site.command(2);
    command.args(["--advertise", &site.addresses[2]]);
    let output = program::run_for(&mut command.into(), TIMEOUT).await;
    assert!(!output.stderr.contains("Embedded::"), "{}", output.stderr);
    output.fails(1, &["kvctl member remove"]);
}

#[tokio::test]
async fn a_restored_node_waits_for_a_majority_and_reports_the_missing_rest() {
    let site = Site::new();
    let mut command = site.command(0);
    command.args(["--members", &site.addresses[0]]);
    let mut lost = Process::spawn(&mut command, &site.folder.join("lost.log")).unwrap();
    site.until_answers(0, "/readyz", 200).await;
    let context = site.context(0).await;
    let kvctl = async |line: &str| program::kvctl(&context, &Vec::from_iter(line.split(' '))).await;
    let backup = site.folder.join("backup");
    let create = format!("backup create --out {}", backup.display());
    kvctl(&create).await.success();
    lost.kill();
    fs::remove_dir_all(site.folder.join("n0")).unwrap();
    let restore = "restore --keep-identity --from backup --shares-file recovery --dir n0 --listen";
    let restore = format!("{restore} {}", site.addresses[0]);
    site.run(&restore).await.success();

    for _ in ["first start", "restart"] {
        let mut alone = site.start(0);
        site.until_probe_says(0, 1, "no majority of the listed replicas")
            .await;
        assert_ne!(kvctl("put color red --timeout 2s").await.code, Some(0));
        alone.kill();
    }

    let _majority = [0, 1].map(|node| site.start(node));
    site.until_probe_says(0, 0, "is ready").await;
    kvctl("put color red").await.success();
    let missing = format!("{} is in the list", site.addresses[2]);
    let status = kvctl("status").await.stdout;
    assert!(status.contains(&missing), "{status}");
    assert!(!status.contains("no problems"), "{status}");
    let impatient = kvctl("status --wait healthy --timeout 3s").await;
    impatient.fails(1, &[&missing]);

    let _last = site.start(2);
    site.until_probe_says(2, 0, "is ready").await;
    let status = kvctl("status --wait healthy --timeout 60s").await.success();
    assert!(!status.contains("is in the list"), "{status}");
}

#[tokio::test]
async fn a_waiting_node_advises_no_call_of_the_library() {
    let site = Site::new();
    let [_survivor, mut second, mut third] = [0, 1, 2].map(|node| site.start(node));
    for node in 0..3 {
        site.until_answers(node, "/readyz", 200).await;
    }
    second.kill();
    third.kill();
    site.until_answers(0, "/readyz", 503).await;
    fs::remove_dir_all(site.folder.join("n1")).unwrap();
    let _empty = site.start(1);

    let log = site.until_logged(1, "`kvd recover`").await;
    let probe = site.run_on(1, &binaries::kvd(), "ready").await.stderr;
    let page = http::page(&site.http[1], "/readyz").await.unwrap();
    for text in [log, probe, page] {
        assert!(text.contains("`kvd recover`"), "{text}");
        assert!(!text.contains("Embedded"), "{text}");
    }
}

#[tokio::test]
async fn a_path_that_leaves_a_missing_folder_creates_and_changes_nothing() {
    let site = Site::new();
    site.run("init --dir outer").await.success();
    let key = || fs::read(site.folder.join("outer/tls/node.key")).unwrap();
    let before = key();
    for path in ["nope/../outer/x", "nope/../outer", "a/b/../../outer/x"] {
        let output = site.run(&format!("init --dir {path}")).await;
        output.fails(1, &["without `..`"]);
    }
    assert!(key() == before);
    for path in ["nope", "a", "outer/x"] {
        assert!(!site.folder.join(path).exists(), "{path}");
    }
    site.run("init --dir outer/../beside").await.success();
}

#[tokio::test]
async fn the_top_of_a_volume_stays_usable_until_a_folder_in_it_has_a_node() {
    let site = Site::new();
    let mut command = site.command(0);
    command.args(["--dir", "waited/node", "--advertise", &site.addresses[0]]);
    let mut waiting = Process::spawn(&mut command, &site.folder.join("n0.log")).unwrap();
    site.until_logged(0, "waits").await;
    waiting.kill();
    site.run("init --dir waited").await.success();

    site.run("init --dir used/node").await.success();
    for line in ["run --dir used", "init --dir used"] {
        let output = site.run(line).await;
        output.fails(1, &["used/node is", "give its folder"]);
    }
}

#[tokio::test]
async fn a_node_finds_its_own_entry_and_a_passphrase_protects_its_new_folder() {
    let site = Site::new();
    let mut command = site.command(0);
    command.args(["--members", &site.addresses[0]]);
    command.env("HOLDFAST_PASSPHRASE", "a long passphrase");
    let mut empty = site.command(0);
    empty
        .args(["--members", &site.addresses[0]])
        .env("HOLDFAST_PASSPHRASE", "");
    program::run(&mut empty.into())
        .await
        .fails(1, &["is empty"]);
    assert!(!site.folder.join("n0/node.toml").exists());
    let mut node = Process::spawn(&mut command, &site.folder.join("n0.log")).unwrap();
    site.until_answers(0, "/readyz", 200).await;
    node.kill();

    command.env_remove("HOLDFAST_PASSPHRASE");
    program::run(&mut command.into())
        .await
        .fails(1, &["passphrase"]);
}

#[tokio::test]
async fn unusable_settings_are_refused_before_anything_is_written() {
    let site = Site::new();
    fs::write(site.folder.join("short"), "short").unwrap();
    for (option, value, words) in [
        ("--members", "nobody.invalid:7101", "--advertise"),
        ("--members", "127.0.0.1:1,127.0.0.1:2", "--advertise"),
        ("--members", "n1,n2", "HOST:PORT"),
        ("--advertise", "127.0.0.1:1", "not among"),
        ("--cluster-secret-file", SECRET, "--cluster-secret-file"),
        ("--cluster-secret-file", "/dev/zero", "4096 bytes"),
        ("--cluster-secret-file", "short", "at least 32"),
        ("--recovery-secret-file", "cluster", "also the cluster's"),
    ] {
        let mut command = site.command(0);
        command.env("HOLDFAST_MEMBERS", &site.addresses[0]);
        command.args([option, value]);
        let output = program::run(&mut command.into()).await;
        assert!(!output.stderr.contains(SECRET));
        output.fails(1, &[words]);
        assert!(!site.folder.join("n0/node.toml").exists());
    }
}

#[tokio::test]
async fn no_folder_is_created_inside_that_of_another_node() {
    let site = Site::new();
    let outer = site.folder.join("outer");
    program::kvd(&["init", "--dir", outer.to_str().unwrap()])
        .await
        .success();
    std::os::unix::fs::symlink(outer.join("tls"), site.folder.join("n0")).unwrap();
    let run = ["run", "--advertise", &site.addresses[0]];
    for arguments in [&run[..], &["init"]] {
        for inner in ["outer/node", "outer/deep/node", "n0/node"] {
            let mut command = site.kvd();
            command.args(arguments).args(["--dir", inner]);
            let output = program::run(&mut command.into()).await;
            output.fails(1, &["is inside", "outer"]);
            assert!(!site.folder.join(inner).exists());
        }
    }

    let embedded = holdfast_server::Embedded::new(outer.join("node"))
        .listen(&site.addresses[0])
        .cluster(SECRET, &site.addresses);
    let started = tokio::time::timeout(TIMEOUT, embedded.start()).await;
    let error = started.unwrap().map(drop).unwrap_err();
    assert!(format!("{error:?}").contains("Nested"), "{error:?}");
}

#[tokio::test]
async fn a_variable_names_the_folder_unless_the_option_does() {
    let site = Site::new();
    let kvd = async |variable: &str, line: &str| {
        let mut command = site.kvd();
        command.env("HOLDFAST_NODE_DIR", variable);
        command.args(line.split(' '));
        program::run(&mut command.into()).await
    };
    kvd("named", "init --dir given").await.success();
    assert!(!site.folder.join("named").exists());
    kvd("named", "init").await.success();
    kvd("named", "operator renew").await.success();
    kvd("named", "set-address n1=127.0.0.1:1").await.success();
    let settings = |dir: &str| fs::read_to_string(site.folder.join(dir).join("node.toml")).unwrap();
    assert!(settings("named").contains("\"127.0.0.1:1\""));
    assert!(!settings("given").contains("\"127.0.0.1:1\""));
    kvd("", "run").await.fails(2, &["--dir"]);
    kvd("", "operator renew --dir given").await.success();
}

#[tokio::test]
async fn a_new_node_says_that_it_waits_for_the_longer_list() {
    let site = Site::new();
    let start = |node: usize, count: usize| {
        let mut command = site.command(node);
        command.env("HOLDFAST_MEMBERS", site.addresses[..count].join(","));
        command.args(["--advertise", &site.addresses[node]]);
        Process::spawn(&mut command, &site.folder.join(format!("n{node}.log"))).unwrap()
    };
    site.until_probe_says(0, 1, "no node answers").await;
    let mut first = start(0, 1);
    site.until_probe_says(0, 0, "is ready").await;

    let _second = start(1, 2);
    site.until_probe_says(1, 1, "the longer list").await;
    let (_, why) = http::request(&site.http[1], "GET", "/readyz", "")
        .await
        .unwrap();
    assert!(why.contains("the longer list"), "{why}");
    let status = "status --wait healthy --timeout 1s";
    let impatient = site.run_on(1, &binaries::kvctl(), status).await;
    impatient.fails(1, &["the longer list"]);

    first.kill();
    let _first = start(0, 2);
    site.until_probe_says(1, 0, "is ready").await;
}

#[tokio::test]
#[ignore = "ci: needs root"]
async fn status_waits_for_a_local_node_that_is_still_starting() {
    let site = Site::new();
    let kvctl = binaries::kvctl();
    let status = site.run_on(1, &kvctl, "status --wait healthy --timeout 60s");
    let starts = async {
        let alone = site.start(1);
        site.until_probe_says(1, 1, "needs every listed replica")
            .await;
        [alone, site.start(0), site.start(2)]
    };
    let (status, _nodes) = tokio::join!(status, starts);
    status.success();
}

const SECRET: &str = "5f0c1e7a9b3d48e6a2c4f6081b3d5f79";
const TIMEOUT: Duration = Duration::from_secs(60);
