//! The Containerfile and compose.yaml, with Podman.

use tokio::process::Command;

use super::{machine::bootstrap, pack, repository, run};

#[tokio::test]
#[ignore = "nightly: needs root and podman"]
async fn three_containers_form_a_cluster_and_survive_their_replacement() {
    let folder = tempfile::tempdir().unwrap();
    bootstrap(&folder.path().join("base"), "").await;
    pack(&folder.path().join("packages"), &["--only", "deb"]).await;
    let mut command = Command::new("unshare");
    command.args(["--pid", "--kill-child", "--mount-proc"]);
    command.arg(repository().join("tests/tests/programs/package/container.sh"));
    run(command.arg(folder.path())).await.success();
}
