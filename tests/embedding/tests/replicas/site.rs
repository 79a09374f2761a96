//! The folders and addresses of the replicas of one test.

use std::{
    fs,
    net::{Ipv4Addr, TcpListener},
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use holdfast_server::{Embedded, node::Node};
use tempfile::TempDir;

pub(crate) const SECRET: &str = "a secret of at least 32 characters, random in reality";
pub(crate) const RECOVERY_SECRET: &str = "# another secret of at least 32 characters";
pub(crate) const OTHER_SECRET: &str = "a third secret of at least 32 characters";
pub(crate) const TIMEOUT: Duration = Duration::from_secs(60);

pub(crate) struct Site {
    folder: TempDir,
    /// The lowest first.
    pub(crate) addresses: Vec<String>,
}

impl Site {
    pub(crate) fn new(replicas: usize) -> Self {
        let mut addresses: Vec<_> = (0..replicas).map(|_| free_address()).collect();
        addresses.sort_by_key(|address| address.parse::<std::net::SocketAddr>().unwrap());
        let folder = tempfile::tempdir().unwrap();
        Self { folder, addresses }
    }

    pub(crate) fn dir(&self, index: usize) -> PathBuf {
        self.folder.path().join(index.to_string())
    }

    /// A replica that lists itself first.
    pub(crate) fn replica(&self, index: usize) -> Embedded {
        let mut list = self.addresses.clone();
        list.rotate_left(index);
        Embedded::new(self.dir(index))
            .listen(&list[0])
            .cluster(SECRET, &list)
    }

    pub(crate) fn copy_folder(&self, index: usize, from: &Path) {
        let copied = Command::new("cp")
            .arg("-a")
            .arg(from)
            .arg(self.dir(index))
            .status();
        assert!(copied.unwrap().success());
    }

    pub(crate) fn lose_folder(&self, index: usize) {
        if self.dir(index).exists() {
            fs::remove_dir_all(self.dir(index)).unwrap();
        }
    }
}

/// On a loopback address of its own, so that no outgoing connection takes the port while its replica is down.
pub(crate) fn free_address() -> String {
    let [b, c, d] = std::array::from_fn(|_| rand::random_range(2..250));
    let listener = TcpListener::bind((Ipv4Addr::new(127, b, c, d), 0)).unwrap();
    listener.local_addr().unwrap().to_string()
}

pub(crate) async fn start(replica: Embedded) -> Node {
    in_time(tokio::spawn(replica.start()))
        .await
        .unwrap()
        .unwrap()
}

pub(crate) async fn refusal(replica: Embedded) -> String {
    in_time(replica.start()).await.err().unwrap().to_string()
}

pub(crate) async fn in_time<T>(work: impl Future<Output = T>) -> T {
    tokio::time::timeout(TIMEOUT, work).await.unwrap()
}

pub(crate) async fn until(what: &str, mut condition: impl AsyncFnMut() -> bool) {
    let deadline = tokio::time::Instant::now() + TIMEOUT;
    while !condition().await {
        assert!(
            tokio::time::Instant::now() < deadline,
            "waited in vain for {what}"
        );
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

pub(crate) async fn color(node: &Node) -> String {
    let client = node.client().with_timeout(TIMEOUT);
    client.get_as("color").await.unwrap().unwrap()
}

/// The descriptions and solutions of the findings with this id.
pub(crate) async fn findings(node: &Node, id: &str) -> String {
    let client = node.client().with_timeout(TIMEOUT);
    let all = client.cluster().health().await.unwrap().findings;
    let texts = all
        .iter()
        .filter(|it| it.id == id)
        .map(|it| format!("{}; {}", it.description, it.solution));
    texts.collect::<Vec<_>>().join("\n")
}

pub(crate) async fn recover(replica: &Embedded) {
    replica.recover().await.unwrap().apply().await.unwrap();
}
