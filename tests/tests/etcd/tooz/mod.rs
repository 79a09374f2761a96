//! Processes share a lock of OpenStack's tooz, with its etcd3gw driver.

use std::{fs, time::Duration};

use holdfast_tests::harness::{Process, wait};

use crate::application::{Store, TIMEOUT, Transport, script};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs tooz"]
async fn a_tooz_lock_has_one_holder_over_tls() {
    has_one_holder(Transport::Tls).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs tooz"]
async fn a_tooz_lock_has_one_holder_in_plaintext() {
    has_one_holder(Transport::Plaintext).await;
}

async fn has_one_holder(transport: Transport) {
    let mut store = Store::start(transport).await;
    // tooz connects to one node only, so none uses the node that is killed below.
    let mut contenders = [
        Contender::start(&store, "first", 1, "job").await,
        Contender::start(&store, "second", 2, "job").await,
    ];
    for contender in &mut contenders {
        contender.wait_for_more("refused", 3).await;
        contender.wait_for_more("released", 3).await;
    }

    fs::write(store.cluster.folder().join("hold"), "").unwrap();
    let is_held = || contenders.iter().any(|it| it.count("holding") > 0);
    wait::until_true("a holder", TIMEOUT, is_held)
        .await
        .unwrap();
    contenders.sort_by_key(|contender| contender.count("holding"));
    let [mut waiter, mut holder] = contenders;

    store.kill_as_leader(0).await;
    // Nothing may happen, even after a lease without renewals would have expired.
    tokio::time::sleep(TTL).await;
    waiter.wait_for_more("refused", 3).await;
    assert_eq!(waiter.count("holding"), 0);

    holder.0.kill();
    waiter.wait_for("holding", 1).await;

    // Shows that the check can fail: another lock does not exclude the holder.
    let mut unrelated = Contender::start(&store, "third", 1, "other").await;
    unrelated.0.wait(TIMEOUT).unwrap();
    assert_eq!(unrelated.count("overlap"), 1);
}

/// A process of `contender.py`. It ends if it finds a second holder.
struct Contender(Process);

impl Contender {
    async fn start(store: &Store, name: &str, node: usize, lock: &str) -> Self {
        let folder = store.cluster.folder();
        let (endpoint, ttl) = (&store.endpoints.urls[node], TTL.as_secs());
        let mut url = format!("etcd3+{endpoint}?api_version=v3&lock_timeout={ttl}");
        if store.transport == Transport::Tls {
            let files = folder.join(name);
            store
                .issue(name, "tooz", "read,write,delete:/tooz/locks*", &files)
                .await;
            let files = files.display();
            url += &format!("&ca_cert={files}/ca.crt");
            url += &format!("&cert_cert={files}/{name}.crt&cert_key={files}/{name}.key");
        }
        let mut command = script("tooz/contender.py");
        command.args([&url, lock]).arg(folder.path());
        // tooz caches its list of drivers.
        command.env("XDG_CACHE_HOME", folder.join(name));
        let log = folder.join(format!("{name}.log"));
        Self(Process::spawn(&mut command, &log).unwrap())
    }

    fn count(&self, event: &str) -> usize {
        let log = fs::read_to_string(self.0.log()).unwrap();
        log.lines().filter(|line| *line == event).count()
    }

    async fn wait_for(&mut self, event: &str, total: usize) {
        let happened = || {
            assert_eq!(self.0.exited(), None, "see {}", self.0.log().display());
            self.count(event) >= total
        };
        wait::until_true(event, TIMEOUT, happened).await.unwrap();
    }

    async fn wait_for_more(&mut self, event: &str, more: usize) {
        self.wait_for(event, self.count(event) + more).await;
    }
}

/// The lease of the lock. tooz renews it after half of this time, which leaves the rest for an election.
const TTL: Duration = Duration::from_secs(20);
