//! The scripts that build the packages, and their results.

use std::{
    fs,
    os::unix::fs::{PermissionsExt as _, symlink},
};

use tokio::process::Command;

use super::{pack, repository, run};

#[tokio::test]
#[ignore = "nightly: lintian takes minutes"]
async fn lintian_accepts_the_package() {
    let out = tempfile::tempdir().unwrap();
    let deb = pack(out.path(), &["--only", "deb"]).await;
    let mut lintian = Command::new("lintian");
    lintian.args(["--allow-root", "--fail-on", "error,warning"]);
    // Caused by --fast.
    lintian.args([
        "--suppress-tags",
        "uses-no-compression-for-control-tarball,uses-no-compression-for-data-tarball",
    ]);
    run(lintian.args(deb)).await.success();
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn the_tarball_has_man_pages_completions_examples_and_rules() {
    let out = tempfile::tempdir().unwrap();
    let tarball = pack(out.path(), &["--only", "tar"]).await;
    let mut tar = Command::new("tar");
    tar.args(["--strip-components=1", "-xf"]).args(tarball);
    run(tar.current_dir(out.path())).await.success();
    for (file, content) in [
        ("man/man1/kvd-init.1", r"\-\-key\-protector"),
        ("man/man1/kvd-run.1", "HOLDFAST_LOG"),
        ("man/man1/kvctl-member-token.1", r"\-\-context"),
        ("man/man1/kvagent-exec.1", r"\-\-on\-change"),
        ("bash-completion/completions/kvd", "verify-backup"),
        ("bash-completion/completions/kvctl", "KVCTL_COMPLETE"),
        ("zsh/site-functions/_kvagent", "#compdef kvagent"),
        ("fish/vendor_completions.d/kvd.fish", "verify-backup"),
        ("holdfast/examples/kvagent.toml", "[[set]]"),
        (
            "holdfast/examples/shop-rotation.service",
            "-- /usr/local/share/holdfast/rotate-postgresql.sh",
        ),
        ("holdfast/rotate-common.sh", "read_call"),
        ("holdfast/rotate-mariadb.sh", "rotate-common.sh"),
        ("holdfast/rotate-redis.sh", "rotate-common.sh"),
        ("holdfast/monitoring/alerts.yml", "holdfast_finding"),
        ("holdfast/monitoring/dashboard.json", "holdfast_finding"),
        ("doc/holdfast/LICENSE", "Apache"),
        ("doc/holdfast/SECURITY.md", "vulnerability"),
        ("holdfast/REQUIREMENTS", "glibc 2."),
        ("holdfast/THIRD-PARTY-NOTICES", "= openraft "),
        ("holdfast/THIRD-PARTY-NOTICES", "= minijinja "),
        ("holdfast/THIRD-PARTY-NOTICES", "= comfy-table "),
        ("holdfast/THIRD-PARTY-NOTICES", "- aws-lc/LICENSE"),
        ("holdfast/THIRD-PARTY-NOTICES", "Mozilla Public License"),
    ] {
        let text = fs::read_to_string(out.path().join("share").join(file)).expect(file);
        assert!(text.contains(content), "no {content} in {file}");
    }
}

#[tokio::test]
#[ignore = "ci: slow"]
async fn wrong_options_and_missing_programs_are_reported() {
    let package = || Command::new(repository().join(".ci/package"));
    run(package().args(["--only", "zip"]))
        .await
        .fails(2, &["usage"]);
    run(package().arg("--programs")).await.fails(2, &["usage"]);
    run(package().args(["--only", "tar", "--programs", "/nonexistent"]))
        .await
        .fails(1, &["has no kvd"]);
}

/// `PATH` has only what the script needs before it looks at the programs.
#[tokio::test]
#[ignore = "ci: slow"]
async fn a_missing_tool_fails_only_if_its_package_was_asked_for() {
    for (present, missing, format) in [("dh", "rpmbuild", "rpm"), ("rpmbuild", "dh", "deb")] {
        let tools = tempfile::tempdir().unwrap();
        for tool in ["bash", "dirname", "realpath"] {
            symlink(format!("/usr/bin/{tool}"), tools.path().join(tool)).unwrap();
        }
        symlink("/usr/bin/true", tools.path().join(present)).unwrap();
        let package = || {
            let mut command = Command::new(repository().join(".ci/package"));
            command.env("PATH", tools.path());
            command.args(["--programs", "/nonexistent"]);
            command
        };
        let note = format!("building no .{format}, because {missing} is missing");
        run(&mut package()).await.fails(1, &[&note, "has no kvd"]);
        run(package().args(["--only", format]))
            .await
            .fails(1, &[&format!("error: {missing} is missing")]);
    }
}

/// The real build takes too long for a test, so scripts replace the toolchain.
#[tokio::test]
#[ignore = "ci: slow"]
async fn packages_build_only_the_programs_and_dist_needs_no_llvm_tools() {
    let toolchain = tempfile::tempdir().unwrap();
    for (name, script) in [
        ("rustc", "echo /nonexistent"),
        ("rustup", "exit 1"),
        ("cargo", r#"echo "cargo $*"; exit 42"#),
    ] {
        let file = toolchain.path().join(name);
        fs::write(&file, format!("#!/bin/sh\n{script}\n")).unwrap();
        fs::set_permissions(file, fs::Permissions::from_mode(0o755)).unwrap();
    }
    let path = format!("{}:/usr/bin:/bin", toolchain.path().display());
    let script =
        async |name: &str| run(Command::new(repository().join(name)).env("PATH", &path)).await;
    let expected = [
        "cargo build --profile release",
        "-p holdfast-server -p kvctl -p kvagent",
    ];
    script(".ci/package").await.fails(42, &expected);
    let dist = script(".ci/dist").await;
    assert!(
        dist.stdout.contains("cargo build --profile dist"),
        "{dist:?}"
    );
    dist.fails(42, &["without profile-guided"]);
}
