//! The import of a folder: its links, the data of git, and files that are not yet their content.

use std::{fs, os::unix::fs::symlink, path::PathBuf};

use holdfast_tests::{
    harness::{Cluster, program::ProgramOutput},
    operator::Operator,
};
use serde_json::json;
use tempfile::TempDir;

struct Files {
    top: TempDir,
    admin: Operator,
    _cluster: Cluster,
}

impl Files {
    async fn start() -> Self {
        let cluster = Cluster::of(1).await.unwrap();
        Self {
            top: tempfile::tempdir().unwrap(),
            admin: Operator::of(&cluster),
            _cluster: cluster,
        }
    }

    /// Creates the folders above it.
    fn path(&self, name: &str) -> PathBuf {
        let path = self.top.path().join(name);
        fs::create_dir_all(path.parent().unwrap()).unwrap();
        path
    }

    fn write(&self, name: &str, content: impl AsRef<[u8]>) {
        fs::write(self.path(name), content).unwrap();
    }

    fn link(&self, name: &str, target: &str) {
        symlink(target, self.path(name)).unwrap();
    }

    /// `folder` may be followed by options.
    async fn import(&self, folder: &str) -> ProgramOutput {
        let top = self.top.path().display();
        self.admin
            .run(&format!("import {top}/{folder} --prefix f"))
            .await
    }

    /// Also deletes them.
    async fn take_keys(&self) -> Vec<String> {
        let listed = self.admin.json("list f/").await;
        let entries = listed["entries"].as_array().unwrap().iter();
        let keys = Vec::from_iter(entries.map(|entry| entry["key"].as_str().unwrap().to_owned()));
        self.admin.run("delete --prefix f/ --yes").await;
        keys
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn links_are_followed_within_the_repository() {
    let files = Files::start().await;
    // A checkout has a folder, and a worktree or a submodule has a file.
    for (repository, git) in [("checkout", ".git/config"), ("worktree", ".git")] {
        let at = |name: &str| format!("{repository}/{name}");
        files.write(&at("common/retries"), "5");
        files.link(&at("sites/prod/common"), "../../common");
        files.link(&at("sites/prod/again"), "common");
        files.link(&at("sites/prod/tries"), "../../common/retries");
        files
            .import(&at("sites/prod"))
            .await
            .fails(1, &["again", "leads out of"]);

        files.write(&at(git), "token");
        files.import(&at("sites/prod")).await.success();
        assert_eq!(
            files.take_keys().await,
            ["f/again/retries", "f/common/retries", "f/tries"]
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_mounted_volume_of_kubernetes_is_read_once() {
    let files = Files::start().await;
    files.write("volume/..2026_01/port", "8080\n");
    files.write("volume/..2026_01/tls/a@b", b"\xff\0");
    files.link("volume/..data", "..2026_01");
    files.link("volume/port", "..data/port");
    files.link("volume/tls", "..data/tls");
    files.import("volume").await.success();
    let entries = files.admin.json("list f/").await["entries"].take();
    assert_eq!(
        [&entries[0]["value"], &entries[1]["value"]],
        [&json!("8080\n"), &json!("/wA=")]
    );
    assert_eq!(files.take_keys().await, ["f/port", "f/tls/a%40b"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn other_links_are_refused_and_git_is_never_entered() {
    let files = Files::start().await;
    files.write("outside", "private");
    files.write("repository/.git/config", "token");
    files.write("repository/prod/host", "db1");
    files.write(
        "repository/prod/module/.git",
        "gitdir: ../../.git/modules/module",
    );
    for part in ["HEAD", "objects/a", "refs/a", "config"] {
        files.write(&format!("repository/.bare/{part}"), "token");
    }
    files.import("repository").await.success();
    assert_eq!(files.take_keys().await, ["f/prod/host"]);
    files
        .import("repository/.git")
        .await
        .fails(1, &["git's own data"]);
    files
        .import("repository/.bare/refs")
        .await
        .fails(1, &["git's own data"]);

    files.link("repository/other/back", "../prod");
    for (target, cause) in [
        ("../../outside", "leads out of"),
        ("../.git", "git's own data"),
        ("../.git/config", "git's own data"),
        ("module/.git", "git's own data"),
        ("../.bare/config", "git's own data"),
        ("missing", "does not exist"),
        ("link", "cannot be followed"),
        (".", "never end"),
        ("..", "never end"),
        ("../other", "never end"),
    ] {
        files.link("repository/prod/link", target);
        let refused = files.import("repository/prod --as-is").await;
        refused.fails(1, &["prod/link", "nothing was imported", cause]);
        fs::remove_file(files.path("repository/prod/link")).unwrap();
    }
    assert!(files.take_keys().await.is_empty());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_few_links_cannot_exceed_the_limits() {
    let files = Files::start().await;
    // A trillion paths, none of which ends in a file.
    for level in 0..6 {
        for name in 0..100 {
            files.link(&format!("top/{level}/{name}"), &format!("../{}", level + 1));
        }
    }
    fs::create_dir(files.path("top/6")).unwrap();
    files
        .import("top")
        .await
        .fails(1, &["more than 250000 files and folders"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_pointer_does_not_become_a_value_but_a_template_does() {
    let files = Files::start().await;
    files.write("prod/mail", "{% if name %}Dear {{ name }}{% endif %}\n");
    files.write(
        "prod/logo",
        "version https://git-lfs.github.com/spec/v1\noid sha256:0a1b\nsize 120\n",
    );
    files
        .import("prod")
        .await
        .fails(1, &["prod/logo", "git lfs pull"]);
    assert!(files.take_keys().await.is_empty());
    files.import("prod --as-is").await.success();
    assert_eq!(files.take_keys().await, ["f/logo", "f/mail"]);
    fs::remove_file(files.path("prod/logo")).unwrap();
    files.import("prod").await.success();
    assert_eq!(files.take_keys().await, ["f/mail"]);
}
