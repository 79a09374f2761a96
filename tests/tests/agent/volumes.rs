//! A volume to which Kubernetes has given a group write access, as it does for the `fsGroup` of a pod.

use std::{fs, os::unix::fs::PermissionsExt as _, path::Path};

use holdfast_tests::harness::{Agent, program};
use tokio::process::Command;

use crate::{one_node, put, until};

const SHOP: &str = r#"
[[set]]
name = "shop"
folder = "shop"
prefixes = ["shop/"]
folder_mode = "0750"
watched = true
file = [{ path = "conf/mode", format = "raw", key = "shop/mode", mode = "0640" }]
[set.hook]
exec = ["sh", "-c", "echo ran >>@DIR@/hook.log"]
"#;

async fn open_to_group(agent: &Agent, paths: &str) {
    let script = format!("chmod -R ug+rw {paths} && find {paths} -type d -exec chmod g+xs {{}} +");
    let mut command = Command::new("sh");
    command.current_dir(agent.join("")).args(["-c", &script]);
    program::run(&mut command).await.success();
}

fn mode(agent: &Agent, path: &str) -> u32 {
    fs::metadata(agent.join(path)).map_or(0, |it| it.permissions().mode() & 0o7777)
}

/// Also anything below it.
fn is_writable_by_group(path: &Path) -> bool {
    let mut inside = fs::read_dir(path).into_iter().flatten().flatten();
    fs::metadata(path).is_ok_and(|it| it.permissions().mode() & 0o020 != 0)
        || inside.any(|entry| is_writable_by_group(&entry.path()))
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_agent_resets_its_own_folders_and_keeps_updating_the_set() {
    let (cluster, client) = one_node().await;
    put(&client, &[("shop/mode", "open")]).await;
    let mut agent = Agent::new(&cluster, "agent", SHOP).unwrap();
    agent.write("state/apps/other/file", "").unwrap();
    agent.start().unwrap();
    until("the hook", || agent.read("hook.log") == "ran\n").await;
    put(&client, &[("shop/mode", "ajar")]).await;
    until("a second version", || {
        agent.read("hook.log") == "ran\nran\n"
    })
    .await;
    agent.kill();
    open_to_group(&agent, "state shop").await;
    let of_app = mode(&agent, "state/apps/other");

    agent.start().unwrap();
    let modes = [
        ("state/records", 0o700),
        ("state/cache", 0o700),
        ("shop", 0o750),
        ("shop/current/conf", 0o750),
        ("shop/current/conf/mode", 0o640),
        ("shop/watched/conf/mode", 0o640),
    ];
    let are_reset = || modes.iter().all(|(path, bits)| mode(&agent, path) == *bits);
    until("the modes of the settings", are_reset).await;
    let is_closed = || !is_writable_by_group(&agent.join("shop"));
    until("the end of all write access", is_closed).await;
    assert_eq!(mode(&agent, "state") & 0o022, 0);
    assert_eq!(mode(&agent, "state/apps/other"), of_app);
    put(&client, &[("shop/mode", "closed")]).await;
    until("the change", || {
        agent.read("shop/current/conf/mode") == "closed"
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_record_that_others_could_write_is_not_trusted() {
    let (cluster, client) = one_node().await;
    put(&client, &[("shop/mode", "open")]).await;
    let agent = Agent::new(&cluster, "agent", SHOP).unwrap();
    // Only the record says that the hook has run.
    let runs_of_hook = async || {
        agent.render(&["--once"]).await.success();
        agent.read("hook.log").lines().count()
    };
    assert_eq!(runs_of_hook().await, 1);
    assert_eq!(runs_of_hook().await, 1);
    for (runs, path, bits) in [
        (2, "state/records", 0o770),
        (3, "state/records/shop.json", 0o660),
    ] {
        fs::set_permissions(agent.join(path), fs::Permissions::from_mode(bits)).unwrap();
        assert_eq!(runs_of_hook().await, runs, "{path}");
        assert_eq!(runs_of_hook().await, runs, "{path}");
    }
}
