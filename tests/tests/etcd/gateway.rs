//! HTTP, JSON and TLS 1.2 on the etcd port.

use std::{process::Command, time::Duration};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::Context;
use holdfast_tests::{
    etcd::gateway::Gateway,
    harness::{
        Cluster, ClusterOptions, Etcd, EtcdOptions,
        program::{self, kvctl, kvctl_json},
        wait,
    },
};
use serde_json::{Value as Json, json};

use crate::differential::one_member;

async fn start(nodes: usize) -> (Cluster, Gateway) {
    let options = ClusterOptions {
        nodes,
        etcd: true,
        ..ClusterOptions::default()
    };
    let cluster = Cluster::start_with(options).await.unwrap();
    let gateway = Gateway::new(&cluster.etcd().unwrap(), 0).unwrap();
    until_status(&gateway, "/readyz", 200).await;
    (cluster, gateway)
}

async fn until_status(gateway: &Gateway, path: &str, status: u16) {
    let has_it = || async { gateway.get(path).ok().filter(|answer| answer.0 == status) };
    wait::until(path, Duration::from_secs(60), has_it)
        .await
        .unwrap();
}

/// The status and the first document.
fn post(gateway: &Gateway, path: &str, body: impl ToString) -> (u16, Json) {
    let (status, mut documents) = gateway.post(path, &[], &body.to_string()).unwrap();
    (status, documents.next().unwrap())
}

#[track_caller]
fn assert_refused((status, error): (u16, Json), expected: u16, words: &str) {
    assert!(
        status == expected && error["error"].to_string().contains(words),
        "{status} {error}"
    );
}

/// Without what differs between clusters, and without the field that only etcd up to 3.5 has.
fn comparable(json: &mut Json) {
    match json {
        Json::Object(fields) => {
            fields.retain(|name, _| !["header", "error"].contains(&name.as_str()));
            fields.values_mut().for_each(comparable);
        }
        Json::Array(items) => items.iter_mut().for_each(comparable),
        _ => {}
    }
}

/// Uses what the random operations do not.
fn conversation(gateway: &Gateway) -> Json {
    let watch = r#"{"create_request": {"key": "YQ==", "prevKv": true}} {"create_request": {"key": "eg=="}}"#;
    let mut events = gateway.post("watch", &[], watch).unwrap().1;
    let mut answers: Vec<Json> = events.by_ref().take(2).collect();
    let mut ask = |path: &str, body: Json| {
        let (status, answer) = post(gateway, path, body);
        answers.push(json!([path, status, answer]));
        answer
    };
    ask("lease/grant", json!({ "ID": 7, "TTL": "600" }));
    ask(
        "kv/put",
        json!({ "key": "YQ", "value": "-_8=", "lease": null, "unknown": 1 }),
    );
    ask("kv/put", json!({ "key": "YQ==", "lease": 8 }));
    ask("kv/range", json!({ "key": "YQ==", "revision": 99 }));
    ask("kv/deleterange", json!({ "key": "YQ==" }));
    let lock = ask("lock/lock", json!({ "name": "bA==", "lease": 7 }));
    ask("lock/unlock", json!({ "key": lock["key"] }));
    let elected = ask(
        "election/campaign",
        json!({ "name": "ZQ==", "lease": 7, "value": "MQ==" }),
    );
    ask(
        "election/proclaim",
        json!({ "leader": elected["leader"], "value": "Mg==" }),
    );
    ask("election/observe", json!({ "name": "ZQ==" }));
    ask("election/resign", json!({ "leader": elected["leader"] }));
    ask("election/leader", json!({ "name": "ZQ==" }));
    ask("kv/lease/revoke", json!({ "ID": 7 }));
    for path in [
        "maintenance/alarm",
        "maintenance/defragment",
        "auth/status",
        "auth/authenticate",
    ] {
        ask(path, json!({}));
    }
    let events = events.flat_map(|line| line["result"]["events"].as_array().unwrap().clone());
    answers.extend(events.take(2));
    answers.push(json!(
        ["/health", "/livez", "/readyz"].map(|path| gateway.get(path).unwrap())
    ));
    let mut answers = answers.into();
    comparable(&mut answers);
    answers
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn watches_locks_elections_and_probes_answer_as_in_etcd() {
    let (_cluster, ours) = start(1).await;
    let etcd = Etcd::start(EtcdOptions {
        tls: false,
        ..one_member()
    })
    .await
    .unwrap();
    let theirs = Gateway::new(&etcd.endpoints(), 0).unwrap();
    // An empty etcd is at revision 1.
    post(&ours, "kv/put", json!({ "key": "MA==" }));
    assert_eq!(conversation(&ours), conversation(&theirs));
    assert_eq!(
        post(&ours, "cluster/member/list", "").1["members"][0]["clientURLs"][0],
        ours.url
    );
    assert_eq!(post(&ours, "maintenance/status", "{}").1["leader"], "1");
    assert!(post(&ours, "maintenance/snapshot", "{}").1["result"]["blob"].is_string());
    assert!(
        ours.get("/version")
            .unwrap()
            .1
            .contains(r#""etcdserver":"3.6.0""#)
    );
    assert!(
        ours.get("/metrics")
            .unwrap()
            .1
            .contains("etcdserverpb.KV/Put")
    );
}

/// Patroni starts its watch at this revision.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_empty_store_reports_its_revision() {
    let (_cluster, gateway) = start(1).await;
    let (_, range) = post(&gateway, "kv/range", json!({ "key": "YQ==" }));
    assert_eq!(range["header"]["revision"], "0");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn refusals_name_their_cause() {
    let (_cluster, gateway) = start(1).await;
    let refused =
        |path, body: Json, status, words| assert_refused(post(&gateway, path, body), status, words);
    let bytes = |length| BASE64_STANDARD.encode(vec![b'x'; length]);
    assert_refused(post(&gateway, "kv/put", "{"), 400, "invalid PutRequest");
    assert_refused(post(&gateway, "kv/put", "{}{}"), 400, "several requests");
    assert_refused(post(&gateway, "watch", "{x"), 400, "invalid WatchRequest");
    assert_refused(
        post(
            &gateway,
            "kv/txn",
            r#"{"success":[{"request_txn":"#.repeat(5_000) + "{}" + &"}]}".repeat(5_000),
        ),
        400,
        "recursion",
    );
    refused("kv/put", json!({ "key": "not base64!" }), 400, "base64");
    assert_refused(
        post(&gateway, "kv/nothing", ""),
        404,
        "docs/reference/etcd.md",
    );
    assert_eq!(gateway.get("/v3/kv/range").unwrap().0, 501);
    refused(
        "maintenance/alarm",
        json!({ "action": "ACTIVATE", "alarm": "NOSPACE" }),
        501,
        "cannot be activated",
    );
    refused(
        "kv/put",
        json!({ "key": bytes(1025) }),
        400,
        "request is too large",
    );
    refused(
        "kv/put",
        json!({ "key": "YQ==", "value": bytes((1 << 20) + 1) }),
        400,
        "request is too large",
    );
    refused(
        "lease/grant",
        json!({ "TTL": 30 * 86_400 + 1 }),
        400,
        "too large lease TTL",
    );
    for length in 1016..=1024 {
        assert_eq!(
            post(
                &gateway,
                "kv/put",
                json!({ "key": bytes(length), "value": bytes(1 << 20) })
            )
            .0,
            200
        );
    }
    let all = |prev_kv| json!({ "key": "AA==", "range_end": "AA==", "prev_kv": prev_kv });
    refused("kv/deleterange", all(true), 400, "response is too large");
    assert_eq!(
        post(&gateway, "kv/deleterange", all(false)).1["deleted"],
        "9"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn json_needs_the_same_rights_as_grpc() {
    let (cluster, admin) = start(1).await;
    assert_eq!(
        admin
            .post("kv/put", &[("Origin", "https://example.com")], "")
            .unwrap()
            .0,
        403
    );

    let (context, folder) = (cluster.context_file(), cluster.folder().join("ann"));
    let issue = [
        "identity",
        "issue",
        "ann",
        "--role",
        "reader",
        "--out",
        folder.to_str().unwrap(),
    ];
    let issued = kvctl_json(&context, &issue).await;
    let mut endpoints = cluster.etcd().unwrap();
    endpoints.certificates = Some(Context::load(issued["context"].as_str().unwrap()).unwrap());
    let reader = Gateway::new(&endpoints, 0).unwrap();
    assert_eq!(post(&reader, "kv/range", json!({ "key": "YQ==" })).0, 200);
    assert_refused(
        post(&reader, "kv/put", json!({ "key": "YQ==" })),
        403,
        "permission denied",
    );
    kvctl(&context, &["identity", "revoke", "ann", "--yes"])
        .await
        .success();
    assert_eq!(reader.get("/metrics").unwrap().0, 403);

    endpoints.certificates.as_mut().unwrap().cert.clear();
    let stranger = Gateway::new(&endpoints, 0).unwrap();
    assert_eq!(stranger.get("/health").unwrap().0, 200);
    assert_eq!(stranger.get("/metrics").unwrap().0, 401);
    assert_eq!(post(&stranger, "kv/range", "").0, 401);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn without_a_leader_probes_fail_and_a_watch_that_requires_one_ends() {
    let (mut cluster, gateway) = start(2).await;
    let watch = r#"{"create_request": {"key": "YQ=="}}"#;
    let mut lines = gateway
        .post("watch", &[("Grpc-Metadata-Hasleader", "true")], watch)
        .unwrap()
        .1;
    assert_eq!(lines.next().unwrap()["result"]["created"], true);
    cluster.kill(1);
    assert_eq!(
        lines.last().unwrap()["error"]["message"],
        "etcdserver: no leader"
    );
    for (path, status) in [
        ("/health", 503),
        ("/readyz", 503),
        ("/livez", 200),
        ("/health?serializable=true", 200),
    ] {
        until_status(&gateway, path, status).await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: slow"]
async fn a_failed_renewal_does_not_look_like_an_expired_lease() {
    let (mut cluster, gateway) = start(2).await;
    post(&gateway, "lease/grant", json!({ "ID": 7, "TTL": 600 }));
    let renew = || post(&gateway, "lease/keepalive", json!({ "ID": 7 }));
    assert_eq!(renew().1["result"]["TTL"], "600");
    cluster.kill(1);
    until_status(&gateway, "/health", 503).await;
    assert_refused(renew(), 503, "etcdserver");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs openssl"]
async fn only_the_etcd_port_accepts_tls_1_2_and_only_with_aead() {
    let (cluster, gateway) = start(1).await;
    let etcd = gateway.url.trim_start_matches("https://");
    for (address, ciphers, code) in [
        (etcd, "ALL", 0),
        (etcd, "ALL:!AESGCM:!CHACHA20", 1),
        (etcd, "ALL:!ECDHE", 1),
        (cluster.address(0), "ALL", 1),
    ] {
        let mut client = Command::new("openssl");
        client.args([
            "s_client", "-tls1_2", "-cipher", ciphers, "-connect", address,
        ]);
        let ran = program::run(&mut client.into()).await;
        assert_eq!(ran.code, Some(code), "{address} {ciphers}: {ran:?}");
    }
}

/// etcdctl 3.4 sends the URL as `:authority`.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: needs etcdctl"]
async fn etcdctl_works_with_a_plaintext_url() {
    let (mut cluster, gateway) = start(1).await;
    cluster.stop(0).unwrap();
    let file = cluster.dir(0).join("node.toml");
    let settings = std::fs::read_to_string(&file).unwrap();
    std::fs::write(&file, format!("etcd_plaintext = true\n{settings}")).unwrap();
    cluster.run(0).unwrap();
    cluster.wait_until_converged().await.unwrap();
    let (url, value) = (gateway.url.replace("https", "http"), "x".repeat(100_000));
    for (arguments, expected) in [
        (&["put", "a", &value][..], "OK"),
        (&["get", "a"], &value),
        (&["lock", "l", "echo", "held"], "held"),
    ] {
        let mut etcdctl = Command::new("etcdctl");
        etcdctl
            .args([
                "--dial-timeout=20s",
                "--command-timeout=20s",
                "--endpoints",
                &url,
            ])
            .args(arguments);
        assert!(
            program::run(&mut etcdctl.into())
                .await
                .success()
                .contains(expected)
        );
    }
    let mut etcdctl = Command::new("etcdctl");
    etcdctl.args(["--endpoints", &url, "put", "holdfast/apps/shop/definition"]);
    etcdctl.arg(r#"{"format":1,"paths":["/etc/shop"],"check":"reboot"}"#);
    let refused = program::run(&mut etcdctl.into()).await;
    refused.fails(1, &["only `kvctl app` changes it"]);
}
