//! The example settings work, with their paths changed to the folder of the test.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _},
    path::Path,
};

use holdfast_tests::{
    harness::{Agent, Cluster, program::run, wait},
    recovery,
};

use crate::{TIMEOUT, certificates::Issued, one_node, put};

/// An agent with the settings of an example. `/etc` and `/var/lib` are replaced by its folder.
fn with_example(cluster: &Cluster, name: &str, change: impl Fn(String) -> String) -> Agent {
    let examples = Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/agent/examples");
    let text = fs::read_to_string(examples.join(format!("{name}.toml"))).unwrap();
    let text = text.replace("context = \"/etc/holdfast/context.toml\"\n", "");
    let text = text
        .replace("\"/etc/", "\"@DIR@/etc/")
        .replace("\"/var/lib/", "\"@DIR@/");
    let agent = Agent::new(cluster, name, &change(text)).unwrap();
    let templates = examples.join(name);
    if let Ok(files) = fs::read_dir(&templates) {
        for file in files {
            let file = file.unwrap();
            let text = fs::read_to_string(file.path()).unwrap();
            let name = format!("{name}/{}", file.file_name().to_string_lossy());
            agent.write(&name, &text).unwrap();
        }
    }
    agent
}

async fn check(agent: &Agent) {
    let kvagent = holdfast_tests::harness::binaries::kvagent();
    let mut command = tokio::process::Command::new(kvagent);
    let ran = run(command.arg("check").arg("--config").arg(agent.config())).await;
    assert!(ran.success().contains("is valid"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root"]
async fn the_examples_install_an_environment_file_and_a_certificate() {
    let (cluster, client) = one_node().await;
    recovery::set_up(&cluster.context_file(), &cluster.folder().join("shares"))
        .await
        .unwrap();
    wait::until("a secret to be taken", TIMEOUT, || async {
        let password = "p4$s \"w0rd\"".to_owned();
        let key = "old-service/DATABASE_PASSWORD";
        client.secrets().put(key, password).await.ok()
    })
    .await
    .unwrap();
    let values = [
        ("old-service/LISTEN", "0.0.0.0:9000"),
        ("old-service/WORKERS", "4"),
    ];
    put(&client, &values).await;

    let hook =
        |text: String| text.replace("restart = \"old-service.service\"", "exec = [\"true\"]");
    let agent = with_example(&cluster, "old-service", hook);
    fs::create_dir_all(agent.join("etc/old-service")).unwrap();
    check(&agent).await;
    install_in_sandbox(&cluster, &agent).await;
    let file = agent.join("etc/old-service/env");
    assert_eq!(
        fs::metadata(&file).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let script = format!(
        ". {}; printf '%s|%s|%s' \"$LISTEN\" \"$WORKERS\" \"$DATABASE_PASSWORD\"",
        file.display()
    );
    let read = run(tokio::process::Command::new("sh").args(["-c", &script]))
        .await
        .success();
    assert_eq!(read, "0.0.0.0:9000|4|p4$s \"w0rd\"");

    let issued = Issued::new(&cluster, "site", "90d").await;
    issued.store(&cluster).await;
    let change = |text: String| {
        let text = text.replace("/usr/local/bin/certificates-changed", "true");
        // There is no web server.
        text.split_once("[certificate.probe]").unwrap().0.to_owned()
    };
    let agent = with_example(&cluster, "certificates", change);
    check(&agent).await;
    install_in_sandbox(&cluster, &agent).await;
    let folder = Path::new("kvagent/certificates/web/current");
    assert!(issued.is_in(&agent, folder.join("fullchain.pem")));
    let key = fs::metadata(agent.join(folder.join("key.pem"))).unwrap();
    assert_eq!(key.permissions().mode() & 0o777, 0o640);
}

/// Runs a command with the restrictions of the packaged unit that matter to hooks and checks: only `writable` and a `/tmp` of
/// its own can be written, and root has few capabilities.
fn in_sandbox(writable: &Path) -> tokio::process::Command {
    let unit =
        Path::new(env!("CARGO_MANIFEST_DIR")).join("../client/agent/packaging/kvagent.service");
    let unit = fs::read_to_string(unit).unwrap();
    let bounding = unit
        .lines()
        .find_map(|line| line.strip_prefix("CapabilityBoundingSet="))
        .unwrap();
    for restriction in [
        "ProtectSystem=strict",
        "PrivateTmp=yes",
        "NoNewPrivileges=yes",
    ] {
        assert!(
            unit.lines().any(|line| line == restriction),
            "{restriction}"
        );
    }
    let capabilities = bounding
        .to_lowercase()
        .replace("cap_", "+")
        .replace(' ', ",");
    let script = format!(
        "set -e; mount --make-rprivate /; mount --bind \"$0\" /mnt; mount -t tmpfs tmpfs /tmp; mkdir -p \"$0\"; \
         mount --move /mnt \"$0\"; mount -o remount,bind,ro /; \
         exec setpriv --bounding-set=-all,{capabilities} --inh-caps=-all --no-new-privs \"$@\""
    );
    let mut command = std::process::Command::new("unshare");
    command.args(["--mount", "sh", "-c", &script]).arg(writable);
    let works = std::process::Command::new("unshare")
        .args(["--mount", "sh", "-c", &script])
        .arg(writable)
        .args(["touch", "/usr/kvagent-test"])
        .output();
    let said = String::from_utf8(works.unwrap().stderr).unwrap();
    assert!(
        said.contains("Read-only"),
        "the sandbox does not work: {said}"
    );
    command.into()
}

/// Installs the sets of an example once, with the restrictions of the unit.
async fn install_in_sandbox(cluster: &Cluster, agent: &Agent) {
    let mut command = in_sandbox(cluster.folder().path());
    // The sandbox hides a repository below /tmp. Another process copies the program, because a file that this one has
    // open for writing during a fork cannot be started.
    let kvagent = cluster.folder().join("sandboxed-kvagent");
    let mut copy = tokio::process::Command::new("cp");
    run(copy
        .arg(holdfast_tests::harness::binaries::kvagent())
        .arg(&kvagent))
    .await
    .success();
    command
        .arg(kvagent)
        .args(["render", "--once", "--config"])
        .arg(agent.config());
    run(&mut command).await.success();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs root and nginx"]
async fn the_check_of_the_nginx_example_works_in_the_sandbox_of_the_unit() {
    let (cluster, client) = one_node().await;
    // A port that needs a capability.
    put(&client, &[("web/port", "1"), ("web/greeting", "hello")]).await;
    let agent = nginx(&cluster, |text| {
        let (settings, _) = text.split_once("[set.hook]").unwrap();
        settings.to_owned()
    });
    let owners = || -> Vec<(u32, u32)> {
        let folders = fs::read_dir("/var/lib/nginx").into_iter().flatten();
        folders
            .map(|folder| folder.unwrap().metadata().unwrap())
            .map(|stat| (stat.uid(), stat.gid()))
            .collect()
    };
    let before = owners();
    install_in_sandbox(&cluster, &agent).await;
    assert!(
        agent
            .read("kvagent/sets/nginx/current/site.conf")
            .contains("listen 127.0.0.1:1;")
    );
    assert_eq!(owners(), before, "the folders of a running nginx");
}

/// The example for nginx. `nginx.rs` runs it.
pub(crate) fn nginx(cluster: &Cluster, change: impl Fn(String) -> String) -> Agent {
    with_example(cluster, "nginx", change)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn check_names_a_folder_that_the_agent_would_refuse() {
    let (cluster, _) = one_node().await;
    let settings = "[[set]]\nname = 'shop'\nfolder = 'volume'\nprefixes = ['shop/']\n\
        file = [{ path = 'shop.json', format = 'json' }]";
    let agent = Agent::new(&cluster, "agent", settings).unwrap();
    fs::create_dir(agent.join("volume")).unwrap();
    check(&agent).await;
    let open = std::os::unix::fs::PermissionsExt::from_mode(0o777);
    fs::set_permissions(agent.join("volume"), open).unwrap();
    let mut command = tokio::process::Command::new(holdfast_tests::harness::binaries::kvagent());
    let ran = run(command.arg("check").arg("--config").arg(agent.config())).await;
    ran.fails(1, &["volume", "writable by all users"]);
}
