//! Code that developers write first, with an embedded replica as the cluster.

#![allow(clippy::unwrap_used, reason = "a failed unwrap fails the test")]

use std::{collections::BTreeMap, net::TcpListener, path::Path, time::Duration};

use holdfast_client::{
    Client, ClientKey, ClientOptions, ConnectError, Context, HistoryOptions, Key, KeyRange, Place,
    RangeOptions, Revision, Rule, Secret, Value, WatchItem, WatchOptions, WriteError,
    kv::Timestamp,
};
use holdfast_sdk_user::{Database, Shop};
use holdfast_server::{Embedded, node::Node};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};
use serde_json::{Value as Json, json};

const TIMEOUT: Duration = Duration::from_secs(30);

fn replica(folder: &Path) -> Embedded {
    let free = TcpListener::bind("127.0.0.1:0").unwrap();
    let address = free.local_addr().unwrap().to_string();
    drop(free);
    let node = Embedded::new(folder.join("n1")).name("n1").listen(&address);
    node.cluster("a secret that only these tests use", [address])
}

async fn store() -> (tempfile::TempDir, Node, Client) {
    let folder = tempfile::tempdir().unwrap();
    let node = replica(folder.path()).start().await.unwrap();
    node.ready_within(Duration::from_secs(60)).await.unwrap();
    let client = node.client();
    (folder, node, client)
}

#[tokio::test]
async fn keys_and_values_have_the_types_at_hand() {
    let (_folder, _node, client) = store().await;
    let name = "port".to_owned();
    let key: Key = "shop/port".parse().unwrap();
    client.put(format!("shop/{name}"), 8080_u32).await.unwrap();
    client.put(&key, 8081_u64).await.unwrap();
    client.put("shop/logo", vec![1_u8, 0, 255]).await.unwrap();
    client
        .put("shop/tags", vec!["a".to_owned(), "b".to_owned()])
        .await
        .unwrap();
    client
        .put("shop/timeout", Duration::from_secs(30))
        .await
        .unwrap();

    let found = client.get(&key).await.unwrap().unwrap();
    assert_eq!(
        (found.value().as_i64(), found.value().to_string()),
        (Some(8081), "8081".to_owned())
    );
    assert_eq!(found.revision, found.entry.modified.get() + 3);
    assert_eq!(
        found.entry.modified, 2,
        "a revision is comparable with a number"
    );
    assert_eq!(client.get_as::<u16>("shop/port").await.unwrap(), Some(8081));
    assert_eq!(
        client
            .get_as::<Vec<String>>("shop/tags")
            .await
            .unwrap()
            .unwrap(),
        ["a", "b"]
    );
    assert_eq!(client.get_as::<u16>("shop/none").await.unwrap(), None);
    let wrong = client
        .get_as::<bool>("shop/port")
        .await
        .unwrap_err()
        .to_string();
    assert!(wrong.starts_with("shop/port: expected"), "{wrong}");

    // A prefix is the same text everywhere.
    let prefix = String::from("shop/");
    let page = client
        .range_all(&prefix, RangeOptions::default())
        .await
        .unwrap();
    assert_eq!(page.entries.len(), 4);
    assert_eq!(
        client.mirror(&prefix).await.unwrap().view().iter().count(),
        4
    );
    let options = WatchOptions {
        from: Revision::new(1),
        ..WatchOptions::default()
    };
    let mut watch = client.watch(&prefix, options);
    assert!(matches!(
        watch.next().await.unwrap(),
        WatchItem::Events { .. }
    ));
}

#[tokio::test]
async fn a_reader_waits_for_every_kind_of_write() {
    let (_folder, _node, client) = store().await;
    let first = client.put("shop/a", 1).await.unwrap();
    let config = client.config::<BTreeMap<String, u8>>("shop/");
    let config = config.open().await.unwrap();
    let mirror = client.mirror("shop/").await.unwrap();
    let keys = || Vec::from_iter(config.load().keys().cloned());

    let put = client.put("shop/b", 2).await.unwrap();
    assert!(mirror.wait_for(put.revision, TIMEOUT).await);
    assert!(config.wait_for(put.revision, TIMEOUT).await);
    assert_eq!(keys(), ["a", "b"]);

    let deleted = client.delete("shop/a").await.unwrap();
    assert!(config.wait_for(deleted.revision, TIMEOUT).await);
    assert_eq!(keys(), ["b"]);

    let whole = BTreeMap::from([("c", 3)]);
    let saved = client.put_config("shop/", &whole).await.unwrap();
    assert!(config.wait_for(saved.revision, TIMEOUT).await);
    assert_eq!(format!("{:?}", config.load()), r#"{"c": 3}"#);

    let nothing = client.delete("shop/none").await.unwrap();
    assert!(config.wait_for(nothing.revision, Duration::ZERO).await);
    assert!(mirror.wait_for(nothing.revision, Duration::ZERO).await);
    assert!(mirror.wait_for(first.revision.get(), TIMEOUT).await);
    assert!(!mirror.wait_for(1_000_000, Duration::ZERO).await);
}

#[tokio::test]
async fn a_loop_over_borrowed_texts_names_keys_and_ranges() {
    let (_folder, _node, client) = store().await;
    for key in &["shop/a", "shop/b"] {
        client.put(key, 1).await.unwrap();
        let page = client.range_all(key, RangeOptions::default()).await;
        assert_eq!(page.unwrap().entries.len(), 1);
    }
    let typed = String::from("shop/a");
    let (key, prefix) = (typed.as_str(), &typed[..5]);
    assert!(client.get(Key::new(key).unwrap()).await.unwrap().is_some());
    for range in [KeyRange::prefix(prefix), KeyRange::between(key, None)] {
        let page = client.range_all(range, RangeOptions::default()).await;
        assert_eq!(page.unwrap().entries.len(), 2);
    }
}

#[tokio::test]
async fn a_json_value_reads_back_equal() {
    let (_folder, _node, client) = store().await;
    let mut random = StdRng::seed_from_u64(1);
    for _ in 0..100 {
        let json = any_json(&mut random, 3);
        client.put("shop/json", &json).await.unwrap();
        assert_eq!(Value::from(json.clone()), Value::from(&json));
        let read = client.get_as::<Json>("shop/json").await.unwrap();
        assert_eq!(read, Some(json));
    }
}

fn any_json(random: &mut StdRng, depth: u8) -> Json {
    const TEXTS: [&str; 6] = ["", "1", "true", "null", "a/b@c", "\"ü\n"];
    let text = |random: &mut StdRng| TEXTS[random.random_range(..TEXTS.len())];
    let length = random.random_range(0..3);
    match random.random_range(0..if depth == 0 { 5 } else { 7 }) {
        0 => Json::Null,
        1 => json!(random.random::<bool>()),
        2 => json!(random.random::<u64>()),
        3 => json!(-random.random::<f64>()),
        4 => json!(text(random)),
        5 => Json::from_iter((0..length).map(|_| any_json(random, depth - 1))),
        _ => Json::from_iter((0..length).map(|_| (text(random), any_json(random, depth - 1)))),
    }
}

#[tokio::test]
async fn an_admin_page_stores_a_typed_password_and_shows_findings() {
    let folder = tempfile::tempdir().unwrap();
    let node = replica(folder.path()).recovery_secret("the secret that opens this test's backups");
    let node = node.start().await.unwrap();
    let secrets = node.client().secrets();
    let typed: Secret<String> = serde_json::from_str(r#""hunter2""#).unwrap();
    secrets.put("shop/password", typed).await.unwrap();
    let revealed = secrets.reveal("shop/password").await.unwrap();
    assert_eq!(revealed.secret.text(), Ok("hunter2"));

    // Without the feature `alerts`, a new replica has no finding of its own.
    let reporter = node.client().reporter("web1");
    let subject = holdfast_client::Subject::config("shop/");
    reporter.tell(holdfast_client::Report::rejected(subject, 0, 1, "invalid"));
    let has_findings = async {
        loop {
            let findings = node.client().cluster().health().await.unwrap().findings;
            if !findings.is_empty() {
                return findings;
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
    };
    let findings = tokio::time::timeout(TIMEOUT, has_findings).await.unwrap();
    let finding = &findings[0];
    let expected = json!({
        "id": finding.id,
        "severity": finding.severity.to_string(),
        "subject": finding.subject,
        "since": finding.since.to_string(),
        "description": finding.description,
        "solution": finding.solution,
    });
    assert_eq!(json!(finding), expected);
    let whole_second = Timestamp::from_millis(1_700_000_000_000);
    assert_eq!(whole_second.to_string(), "2023-11-14T22:13:20.000Z");
    let of_a_clock = std::time::UNIX_EPOCH + Duration::from_secs(1_700_000_000);
    assert_eq!(Timestamp::from(of_a_clock), whole_second);
}

/// This crate does not depend on rustls.
#[test]
fn a_program_names_the_rustls_of_the_certificates() {
    fn serves<T: holdfast_server::client::rustls::server::ResolvesServerCert>() {}
    serves::<holdfast_client::certificates::TlsCertificate>();
}

#[tokio::test]
async fn a_node_turns_off_a_saved_group() {
    type Routes = BTreeMap<String, Option<BTreeMap<u16, String>>>;

    let (_folder, _node, client) = store().await;
    let pages = BTreeMap::from([(404, "gone".to_owned())]);
    let saved = Routes::from([
        ("/api".to_owned(), Some(pages)),
        ("empty".to_owned(), Some(BTreeMap::new())),
    ]);
    client.put_config("shop/", &saved).await.unwrap();
    let null = Value::Json("null".to_owned());
    client.put("shop/%2Fapi@node:db7", null).await.unwrap();
    for (node, is_on) in [("db1", true), ("db7", false)] {
        let config = client.config::<Routes>("shop/").node(node).open().await;
        let read = config.unwrap().load_full();
        assert_eq!((*read == saved, read["/api"].is_some()), (is_on, is_on));
        let key = "shop/%2Fapi/404".parse().unwrap();
        let place = Place::default().node(node);
        let layers = client.config_layers(&key, &place).await.unwrap();
        assert_eq!(layers.entries[0].counts, is_on);
    }

    let without_empty = Routes::from_iter(saved.into_iter().take(1));
    client.put_config("shop/", &without_empty).await.unwrap();
    let config = client.config::<Routes>("shop/").open().await.unwrap();
    assert_eq!(*config.load(), without_empty);
}

#[tokio::test]
async fn a_structure_is_written_and_read_as_a_whole() {
    let (_folder, _node, client) = store().await;
    let mut shop = Shop {
        port: 8080,
        motto: Some("open".to_owned()),
        timeout: Duration::from_millis(1500),
        picture: 5 << 20,
        database: Database {
            hosts: vec!["db1".to_owned(), "db2".to_owned()],
            tls: true,
        },
    };
    client.put_config("shop/", &shop).await.unwrap();
    let timeout = client.get("shop/timeout").await.unwrap().unwrap();
    assert_eq!(timeout.value().as_str(), Some("1500ms"));
    let config = client
        .config::<Shop>("shop/")
        .without_reports()
        .open()
        .await
        .unwrap();
    assert_eq!(*config.load(), shop);

    client.put("shop/port@node:db7", 9090).await.unwrap();
    shop.motto = None;
    let written = client.put_config("shop/", &shop).await.unwrap();
    assert!(
        config
            .wait_for(written.revision, Duration::from_secs(30))
            .await
    );
    assert_eq!(*config.load(), shop);
    let keys = client
        .figment("shop/", &Place::default().node("db7"))
        .await
        .unwrap();
    let figment = figment::Figment::from(keys);
    assert_eq!(
        figment.extract_inner::<u16>("port").unwrap(),
        9090,
        "overrides stay"
    );
    assert!(figment.extract_inner::<bool>("database.tls").unwrap());
}

#[tokio::test]
async fn values_that_no_reader_could_use_are_refused() {
    let (_folder, node, client) = store().await;
    let refused = client.put("shop/a", Value::Json("{".to_owned())).await;
    let Err(WriteError::Invalid { message }) = refused else {
        panic!("{refused:?}");
    };
    assert!(message.contains("line 1"), "{message}");
    // Servers do not rely on clients.
    let mut old = holdfast_client::Transaction::new();
    let key = Key::try_from("shop/a").unwrap();
    old = old.then(holdfast_client::Operation::put(
        &key,
        Value::Json("{".to_owned()),
    ));
    let refused = client.transact(old, "").await.unwrap_err().to_string();
    assert!(refused.contains("not valid JSON"), "{refused}");
    drop(node);
}

#[tokio::test]
async fn secrets_are_recognised_wherever_they_appear() {
    let folder = tempfile::tempdir().unwrap();
    let node = replica(folder.path()).recovery_secret("the secret that opens this test's backups");
    let node = node.start().await.unwrap();
    let client = node.client();
    let put = async {
        while client
            .secrets()
            .put("shop/password", "hunter2")
            .await
            .is_err()
        {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), put)
        .await
        .unwrap();
    let keys_only = RangeOptions {
        keys_only: true,
        ..RangeOptions::default()
    };
    let page = client.range("shop/", keys_only).await.unwrap();
    assert!(page.entries[0].is_secret());
    let history = client
        .history("shop/password", HistoryOptions::default())
        .await
        .unwrap();
    assert!(history.versions[0].entry.is_secret());
    // The client of an embedded replica may grant this to itself, which the audit log shows.
    let rule = Rule::parse(false, "reveal:shop/").unwrap();
    client.access().set_role("opener", [rule]).await.unwrap();
    client
        .access()
        .change_grant("client/embedded", &["opener"], &[])
        .await
        .unwrap();
    let revealed = client.secrets().reveal("shop/password").await.unwrap();
    assert!(revealed.entry.is_secret());
    assert_eq!(revealed.secret.text().unwrap(), "hunter2");

    client.delete("shop/password").await.unwrap();
    let history = client
        .history("shop/password", HistoryOptions::default())
        .await
        .unwrap();
    assert!(history.versions[0].deleted && history.versions[0].digest.is_empty());
}

#[tokio::test]
async fn a_new_client_connects_with_a_certificate_made_here() {
    let (_folder, _node, admin) = store().await;
    let key = ClientKey::generate();
    let issued = admin.access().issue("billing", key.request(), None).await;
    let endpoints = vec![_node.address().to_string()];
    let context = issued
        .unwrap()
        .context(&key, admin.cluster_name(), endpoints);
    let rules = [Rule::parse(false, "read,write:billing/").unwrap()];
    admin.access().set_role("billing", rules).await.unwrap();
    let access = admin.access();
    access
        .change_grant("client/billing", &["billing"], &[])
        .await
        .unwrap();

    let billing = Client::connect(&context).await.unwrap();
    billing.put("billing/rate", 0.5).await.unwrap();
    let refused = billing.put("shop/port", 1).await;
    assert!(
        matches!(refused, Err(WriteError::Denied { .. })),
        "{refused:?}"
    );
}

#[test]
fn a_client_outside_of_a_runtime_is_an_error() {
    let made = Client::agent("/nowhere.sock");
    assert!(matches!(made, Err(ConnectError::NoRuntime)), "{made:?}");
    let _: fn(&Context, ClientOptions) -> Result<Client, ConnectError> = Client::lazy;
}
