//! The blocking client of the SDK, without an async runtime.

use std::{
    collections::BTreeMap,
    sync::mpsc,
    thread,
    time::{Duration, Instant},
};

use holdfast_client::{
    ClientOptions, ConnectError, DeleteOptions, Expected, HistoryOptions, Key, KeyRange, LockError,
    LockOptions, Operation, PutOptions, RangeOptions, Revision, Transaction, Value, WatchItem,
    WatchOptions, WriteError, blocking::Client,
};
use holdfast_tests::harness::{Cluster, ClusterOptions};
use tokio::runtime::Runtime;

const TIMEOUT: Duration = Duration::from_secs(30);

/// The harness needs a runtime, but the client must run outside of it.
struct Servers {
    cluster: Cluster,
    _runtime: Runtime,
}

impl Servers {
    fn start(nodes: usize) -> Self {
        let runtime = Runtime::new().unwrap();
        let options = ClusterOptions {
            nodes,
            ..ClusterOptions::default()
        };
        Self {
            cluster: runtime.block_on(Cluster::start_with(options)).unwrap(),
            _runtime: runtime,
        }
    }

    fn client(&self) -> Client {
        Client::connect(&self.cluster.context().unwrap()).unwrap()
    }

    fn kill_leader(&mut self, client: &Client) {
        let leader = client.wait(self.cluster.leader(client.inner())).unwrap();
        self.cluster.kill(leader);
    }
}

fn waiting(wait: Duration) -> LockOptions {
    LockOptions {
        ttl: Duration::from_secs(5),
        wait: Some(wait),
    }
}

/// Polls a condition.
fn until(what: &str, mut holds: impl FnMut() -> bool) {
    let started = Instant::now();
    while !holds() {
        assert!(started.elapsed() < TIMEOUT, "waited in vain until {what}");
        thread::sleep(Duration::from_millis(5));
    }
}

#[test]
fn every_call_blocks_until_its_response() {
    let servers = Servers::start(1);
    let client = servers.client();

    let first = client.put("shop/name", "corner").unwrap().revision;
    let expected = |revision| PutOptions {
        expected: Some(Expected::At(revision)),
        note: "renamed".to_owned(),
        ..PutOptions::default()
    };
    let second = client
        .put_with("shop/name", "arcade", expected(first))
        .unwrap();
    let stale = client.put_with("shop/name", "late", expected(first));
    assert!(
        matches!(stale, Err(WriteError::Conflict { .. })),
        "{stale:?}"
    );
    let found = client.get("shop/name").unwrap().unwrap();
    assert_eq!(found.value(), &Value::from("arcade"));
    assert_eq!(found.entry.modified, second.revision);
    assert_eq!(client.get("shop/nothing").unwrap(), None);

    let history = client
        .history("shop/name", HistoryOptions::default())
        .unwrap();
    let notes: Vec<_> = history
        .versions
        .iter()
        .map(|v| v.entry.note.as_str())
        .collect();
    assert_eq!(notes, ["renamed", ""]);
    let shop = || KeyRange::prefix("shop/");
    let diff = client.diff(shop(), first, None).unwrap();
    assert_eq!(diff.differences.len(), 1);
    let back = client.rollback(shop(), first, "as it was").unwrap();
    assert!(back.revision.unwrap() > second.revision);
    let found = client.get("shop/name").unwrap().unwrap();
    assert_eq!(found.value(), &Value::from("corner"));

    let key = |name: &str| Key::try_from(name).unwrap();
    let transaction = Transaction::new()
        .then(Operation::put(&key("shop/a"), 1i64))
        .then(Operation::put(&key("shop/b"), 2i64));
    assert!(client.transact(transaction, "two").unwrap().succeeded);
    let page = client.range(shop(), RangeOptions::default()).unwrap();
    assert_eq!(page.entries.len(), 3);
    let deleted = client.delete_range(shop(), DeleteOptions::default());
    assert_eq!(deleted.unwrap().deleted, 3);
    assert_eq!(client.delete("shop/name").unwrap().revision, None);
    let left = client.range_all(shop(), RangeOptions::default()).unwrap();
    assert!(left.entries.is_empty());
}

#[test]
fn a_watch_iterator_continues_over_a_failover() {
    let mut servers = Servers::start(3);
    let client = servers.client();
    let options = WatchOptions {
        snapshot: true,
        ..WatchOptions::default()
    };
    let mut watch = client.watch(KeyRange::prefix("w/"), options);
    let first = watch.next().unwrap().unwrap();
    assert!(
        matches!(&first, WatchItem::Reset { entries, .. } if entries.is_empty()),
        "{first:?}"
    );

    let mut written = vec![client.put("w/a", 1i64).unwrap().revision];
    servers.kill_leader(&client);
    written.extend((2..6i64).map(|number| client.put("w/a", number).unwrap().revision));
    let mut seen: Vec<Revision> = Vec::new();
    while seen.last() != written.last() {
        if let WatchItem::Events { events, .. } = watch.next().unwrap().unwrap() {
            seen.extend(events.iter().map(|event| event.entry.modified));
        }
    }
    assert_eq!(seen, written, "each once, in order");
}

#[test]
fn a_mirror_is_read_without_blocking_and_follows() {
    let servers = Servers::start(1);
    let client = servers.client();
    client.put("config/a", "1").unwrap();
    let mirror = client.mirror("config/").unwrap();
    let value = || mirror.get("config/a").unwrap().entry.value.clone();
    assert_eq!(value(), Some("1".into()));
    client.put("config/a", "2").unwrap();
    until("the mirror has followed", || value() == Some("2".into()));
}

#[test]
#[ignore = "ci: slow"]
fn leases_and_locks_are_kept_alive_and_released() {
    let servers = Servers::start(1);
    let client = servers.client();
    let lease = client.grant_lease(Duration::from_secs(1)).unwrap();
    let options = PutOptions {
        lease: Some(lease.id()),
        ..PutOptions::default()
    };
    client.put_with("alive", "yes", options).unwrap();
    let granted = Instant::now();
    until("it outlived its time to live twice", || {
        assert!(lease.is_alive() && client.get("alive").unwrap().is_some());
        granted.elapsed() > Duration::from_secs(2)
    });
    assert_eq!(lease.revoke().unwrap(), 1, "the key goes with it");
    assert!(!lease.is_alive());
    assert_eq!(client.get("alive").unwrap(), None);

    let guard = client.lock("door", waiting(TIMEOUT)).unwrap();
    assert!(guard.is_held());
    let other = servers.client();
    let refused = other.lock("door", waiting(Duration::ZERO));
    assert!(
        matches!(refused, Err(LockError::Held { .. })),
        "{refused:?}"
    );
    let (won, second) = mpsc::channel();
    let waits = thread::spawn(move || won.send(other.lock("door", waiting(TIMEOUT)).unwrap()));
    let token = guard.token();
    guard.release().unwrap();
    let second = second.recv_timeout(TIMEOUT).unwrap();
    waits.join().unwrap().unwrap();
    assert!(second.token() > token, "{} after {token}", second.token());
    // A dropped lock is released in the background.
    drop(second);
    let third = client.lock("door", waiting(TIMEOUT)).unwrap();
    third.release().unwrap();
}

#[test]
fn async_calls_can_be_awaited_from_blocking_code() {
    let servers = Servers::start(1);
    let client = servers.client();
    let election = client.inner().election("office");
    let office = client
        .wait(election.campaign("me", waiting(TIMEOUT)))
        .unwrap();
    let leader = client.wait(election.leader()).unwrap().unwrap();
    assert_eq!(leader.created, office.token());
    client.wait(office.resign()).unwrap();
    assert_eq!(client.wait(election.leader()).unwrap(), None);
}

#[test]
fn calls_fail_at_their_deadline_with_all_servers_down() {
    let mut servers = Servers::start(1);
    let context = servers.cluster.context().unwrap();
    let options = ClientOptions {
        request_timeout: Duration::from_millis(500),
        ..ClientOptions::default()
    };
    let client = Client::with_options(&context, options.clone()).unwrap();
    servers.cluster.kill_all();
    let error = client.put("a", "b").unwrap_err();
    assert!(error.to_string().contains("within"), "{error}");
    let refused = Client::with_options(&context, options);
    assert!(
        matches!(refused, Err(ConnectError::Unreachable { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_configuration_outlives_its_client_and_starts_without_servers() {
    let mut servers = Servers::start(1);
    let (writer, context) = (servers.client(), servers.cluster.context().unwrap());
    let cache = servers.cluster.folder().join("cache");
    let open = || {
        let client = Client::lazy(&context, ClientOptions::default()).unwrap();
        client
            .config::<BTreeMap<String, u16>>("app/")
            .cache(&cache)
            .open_blocking()
            .unwrap()
    };
    writer.put("app/port", 80).unwrap();
    let config = open();
    let revision = writer.put("app/port", 81).unwrap().revision.get();
    assert!(writer.wait(config.wait_for(revision, TIMEOUT)));

    drop(config);
    servers.cluster.kill_all();
    assert_eq!(open().load()["port"], 81);
}
