//! A service that writes its settings, and runs on one node at a time.

use std::{fs, path::Path};

use holdfast_tests::harness::{ports, program, wait};
use tokio::process::Command;

use super::{Machine, attached, cluster};
use crate::{TIMEOUT, until};

/// It notes the files with which it starts, and saves `b` when it stops.
pub(super) const SERVICE: &str = "echo $$ >$ROOT/pid; cat $ROOT/etc/shop/b >$ROOT/started; trap 'printf saved >$ROOT/etc/shop/b; exit' TERM; while :; do sleep 0.1; done";

pub(super) async fn until_running_on(machine: &Machine) {
    let runs = || async {
        let status = machine.admin.run("service status shop").await.stdout;
        status
            .contains(&format!("running on {}", machine.name))
            .then_some(())
    };
    wait::until("the service", TIMEOUT, runs)
        .await
        .unwrap_or_else(|_| panic!("{}", machine.log()));
}

/// Ends the agent and the service at once.
pub(super) async fn lose_power(machine: &mut Machine) {
    machine.agent = None;
    let pid = fs::read_to_string(machine.root.join("pid")).unwrap();
    program::run(Command::new("kill").args(["-KILL", pid.trim()])).await;
    until("the end of the service", || {
        !Path::new("/proc").join(pid.trim()).exists()
    })
    .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_move_publishes_the_last_changes_and_a_lost_holder_keeps_its_own_as_a_conflict() {
    let (_cluster, first, mut second) =
        attached(&["--capture", "--failover", "--exec", SERVICE]).await;
    until_running_on(&first).await;
    let moves = || async {
        first
            .admin
            .run("service move shop --to n2")
            .await
            .code
            .filter(|code| *code == 0)
    };
    wait::until("the move", TIMEOUT, moves).await.unwrap();
    assert_eq!(
        fs::read_to_string(second.root.join("started")).unwrap(),
        "saved"
    );

    lose_power(&mut second).await;
    second.write("a", "unpublished");
    until_running_on(&first).await;
    second.until_status("does not report").await;
    second.start();
    second.until_file("a", "1").await;
    second.until_status("1 local change").await;
    assert_eq!(second.kept().await[0].1, "unpublished");
    assert_eq!(first.read("a"), "1");

    let conflict = second.kept().await.remove(0).0;
    second.copies(&["--restore", &conflict]).await;
    second.until_status("kvctl app push shop").await;
    second.app("push", &["--now"]).await.success();
    first.until_file("a", "unpublished").await;
    first.admin.ok("service stop shop").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs Redis"]
async fn what_redis_rewrites_survives_a_power_loss_of_its_node() {
    let (cluster, [port]) = (cluster().await, ports::free());
    let [mut first, mut second] = ["n1", "n2"].map(|name| Machine::new(&cluster, name));
    first.write(
        "redis.conf",
        format!("bind 127.0.0.1\nport {port}\nsave \"\"\ndir /\n"),
    );
    let (service, health) = (
        "echo $$ >$ROOT/pid; exec redis-server $ROOT/etc/shop/redis.conf",
        format!("tcp://127.0.0.1:{port}"),
    );
    first
        .app(
            "add",
            &[
                "/etc/shop",
                "--capture",
                "--failover",
                "--exec",
                service,
                "--health",
                &health,
            ],
        )
        .await
        .success();
    first.start();
    until_running_on(&first).await;
    second.app("attach", &[]).await.success();
    second.start();
    let redis = async |command: &str| {
        program::run(
            Command::new("redis-cli")
                .args(["-p", &port.to_string()])
                .args(command.split(' ')),
        )
        .await
        .success()
    };
    redis("config set maxmemory 123456789").await;
    redis("config rewrite").await;
    until("the other node", || {
        second.read("redis.conf").contains("123456789")
    })
    .await;

    lose_power(&mut first).await;
    until_running_on(&second).await;
    assert!(redis("config get maxmemory").await.contains("123456789"));
    first.admin.ok("service stop shop").await;
}
