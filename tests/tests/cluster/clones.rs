//! Only one process runs as a member, however many copies of its folder are started.

use std::{fs, path::PathBuf, process::Command, time::Duration};

use holdfast_client::Client;
use holdfast_tests::harness::{
    Cluster, ClusterOptions, Network, Process,
    cluster::succeed,
    fabric::{End, Link},
    ports,
    program::kvd,
    wait,
};

use crate::findings::until_found;

const TIMEOUT: Duration = Duration::from_secs(60);

/// A copy of a node's folder that listens on other ports.
struct Copied {
    dir: PathBuf,
    name: String,
    address: String,
}

impl Copied {
    async fn of(cluster: &mut Cluster, node: usize) -> Self {
        let members = cluster.dir(node).join("data/members");
        let is_complete =
            || fs::read_to_string(&members).is_ok_and(|text| text.lines().count() == 3);
        wait::until_true("the list of members", TIMEOUT, is_complete)
            .await
            .unwrap();
        let [port] = ports::free();
        let (dir, address) = (
            cluster.folder().join(format!("copy-{port}")),
            format!("127.0.0.1:{port}"),
        );
        cluster.freeze(node);
        succeed(
            Command::new("cp")
                .arg("-a")
                .arg(cluster.dir(node))
                .arg(&dir),
        )
        .unwrap();
        cluster.thaw(node);
        let settings = fs::read_to_string(dir.join("node.toml")).unwrap();
        let others = settings
            .split_inclusive('\n')
            .filter(|line| !line.starts_with("listen") && !line.starts_with("http"));
        fs::write(
            dir.join("node.toml"),
            format!("listen = {address:?}\n{}", String::from_iter(others)),
        )
        .unwrap();
        Self {
            dir,
            name: cluster.name(node).to_owned(),
            address,
        }
    }

    async fn advertise(&self) {
        let address = format!("{}={}", self.name, self.address);
        kvd(&["set-address", "--dir", self.dir.to_str().unwrap(), &address])
            .await
            .success();
    }

    fn run(&self, cluster: &Cluster) -> Process {
        let mut command = Command::new(cluster.program());
        Process::spawn(
            command.args(["run", "--dir"]).arg(&self.dir),
            &self.dir.with_extension("log"),
        )
        .unwrap()
    }

    fn is_refused_before_it_listens(&self, cluster: &Cluster) {
        let log = until_refused(&mut self.run(cluster));
        assert!(!log.contains("the node is listening"), "{log}");
    }

    async fn is_listed(&self, client: &Client) -> bool {
        let list = client.cluster().member_list().await;
        list.is_ok_and(|list| list.members.iter().any(|one| one.address == self.address))
    }
}

/// Returns the log.
fn until_refused(process: &mut Process) -> String {
    assert_eq!(process.wait(TIMEOUT).unwrap().code(), Some(1));
    let log = fs::read_to_string(process.log()).unwrap();
    assert!(log.contains("refused as a clone"), "{log}");
    log
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_clone_of_the_leader_is_refused_over_a_slow_link_and_stays_refused() {
    let options = ClusterOptions {
        network: Network::Fabric,
        ..ClusterOptions::default()
    };
    let mut cluster = Cluster::start_with(options).await.unwrap();
    let client = cluster.client().await.unwrap();
    let leader = cluster.leader(&client).await.unwrap();
    let moved = Copied::of(&mut cluster, leader).await;
    moved.advertise().await;
    let unmoved = Copied::of(&mut cluster, leader).await;
    let slow = Link {
        delay: Duration::from_millis(125),
        ..Link::default()
    };
    for node in 0..cluster.len() {
        cluster.fabric().set(End::Outside, End::Node(node), slow);
        cluster.fabric().set(End::Node(node), End::Outside, slow);
    }
    moved.is_refused_before_it_listens(&cluster);
    unmoved.is_refused_before_it_listens(&cluster);
    cluster.fabric().heal();
    let finding = until_found(&client, "node-cloned").await;
    assert_eq!(finding.subject, moved.name);
    assert!(
        finding.description.contains(&unmoved.address),
        "{finding:?}"
    );

    // A service manager also starts it while the original restarts.
    cluster.kill(leader);
    moved.is_refused_before_it_listens(&cluster);
    cluster.run(leader).unwrap();
    cluster.wait_until_converged().await.unwrap();
    assert!(!moved.is_listed(&client).await);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_copy_replaces_only_an_original_that_is_down_which_is_then_refused() {
    let mut cluster = Cluster::start().await.unwrap();
    let client = cluster.client().await.unwrap();
    let node = cluster.follower(&client).await.unwrap();
    let copy = Copied::of(&mut cluster, node).await;
    copy.advertise().await;
    // As without a network, it reaches nobody before it starts.
    fs::remove_file(copy.dir.join("data/members")).unwrap();
    until_refused(&mut copy.run(&cluster));
    assert!(!copy.is_listed(&client).await);

    cluster.freeze(node);
    copy.advertise().await;
    let mut moved = copy.run(&cluster);
    wait::until("the move", TIMEOUT, || async {
        copy.is_listed(&client).await.then_some(())
    })
    .await
    .unwrap();
    cluster.thaw(node);
    until_refused(cluster.process(node));

    // The same if it returns by a restart.
    cluster.kill(node);
    fs::remove_file(cluster.dir(node).join("data/cloned")).unwrap();
    fs::remove_file(cluster.log(node)).unwrap();
    cluster.run(node).unwrap();
    assert!(!until_refused(cluster.process(node)).contains("the node is listening"));
    assert!(copy.is_listed(&client).await && moved.exited().is_none());
}
