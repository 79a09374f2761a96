//! chrony changes the speed of a clock by up to one twelfth. Here the leader's clock gains what both ends can differ.

use std::{process::Command, time::Duration};

use holdfast_client::{Client, LockOptions};
use holdfast_tests::harness::{ClusterOptions, Process, binaries, clock, failover::Site};
use rustix::process::Signal;
use tokio::runtime::Runtime;

use super::{HEALTH, until};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs libfaketime"]
async fn holders_end_before_a_fast_leader_ends_their_leases() {
    let options = ClusterOptions {
        nodes: 1,
        environment: clock::slewed(13.0 / 11.0).unwrap(),
        ..ClusterOptions::default()
    };
    let settings = format!("lease = '20s'\ngrace = '3s'\n{HEALTH}");
    let mut site = Site::create(options, 2, &settings).await.unwrap();
    site.agents[0].write("stubborn", "").unwrap();
    site.start_all().await.unwrap();
    site.agents[0].kill();
    let service = async {
        site.running_on(1).await.unwrap();
        assert_eq!(site.starts().unwrap().len(), 2);
    };
    tokio::join!(service, command_of_kvctl(&site), lock_of_sdk(&site));
}

async fn command_of_kvctl(site: &Site) {
    let file = site.cluster.folder().join("job");
    let script = r#"trap '' TERM; exec flock "$0" sleep 1000"#;
    let mut command = Command::new(binaries::kvctl());
    command.env("HOLDFAST_CONTEXT", site.cluster.context_file());
    command
        .args(["lock", "job", "--ttl", "20s", "--", "sh", "-c", script])
        .arg(&file);
    let mut first = Process::spawn(&mut command, &file.with_extension("log")).unwrap();
    until("the command", || file.exists()).await;
    first.signal(Signal::STOP);
    let second = format!("lock job -- flock -n {} true", file.display());
    site.operator.ok(&second).await;
}

async fn lock_of_sdk(site: &Site) {
    let options = || LockOptions {
        ttl: Duration::from_secs(20),
        wait: None,
    };
    let (process, context) = (Runtime::new().unwrap(), site.cluster.context().unwrap());
    let first = process.spawn(async move {
        let client = Client::connect(&context).await.unwrap();
        client.lock("sdk", options()).await.unwrap()
    });
    let first = first.await.unwrap();
    process.shutdown_background();
    let client = site.cluster.client().await.unwrap();
    let _second = client.lock("sdk", options()).await.unwrap();
    assert!(!first.is_held());
}
