//! The Containerfile, the files for Compose and the guide about containers, with Podman.

use std::{fs, path::Path};

use tokio::process::Command;

use super::{machine::bootstrap, pack, repository, run};
use crate::docs::{
    page::Page,
    transcript::{Action, Step, Transcript, shows},
};

#[tokio::test]
#[ignore = "nightly: needs root and podman"]
async fn three_containers_form_a_cluster_and_survive_their_replacement() {
    let folder = tempfile::tempdir().unwrap();
    with_image(folder.path(), "replace_containers").await;
}

#[tokio::test]
#[ignore = "nightly: needs root, podman and docker-compose"]
async fn the_guide_runs_as_written() {
    let folder = tempfile::tempdir().unwrap();
    let steps = Transcript::of(&Page::read("docs/guides/containers.md")).steps;
    let script = String::from_iter(steps.iter().enumerate().map(script_of));
    fs::write(folder.path().join("guide.sh"), script).unwrap();
    with_image(folder.path(), "follow_guide").await;
    for (number, step) in steps.iter().enumerate() {
        if let Action::Type(shown) = &step.action {
            let printed = fs::read_to_string(folder.path().join(format!("{number}.out"))).unwrap();
            assert!(shows(shown, &printed), "`{}` prints:\n{printed}", step.text);
        }
    }
}

fn script_of((number, step): (usize, &Step)) -> String {
    match step.action {
        Action::Type(_) => format!("{{ {}\n}} >\"$folder/{number}.out\" 2>&1\n", step.text),
        Action::Prepare => format!("{}\n", step.text),
        _ => panic!("this guide can only run commands"),
    }
}

/// Runs a function of `container.sh`.
async fn with_image(folder: &Path, function: &str) {
    bootstrap(&folder.join("base"), "").await;
    pack(&folder.join("packages"), &["--only", "deb"]).await;
    let mut command = Command::new("unshare");
    command.args(["--pid", "--kill-child", "--mount-proc"]);
    command.arg(repository().join("tests/tests/programs/package/container.sh"));
    run(command.arg(folder).arg(function)).await.success();
}
