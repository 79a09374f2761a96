//! Paths as maps of parameters and secrets.

use holdfast_tests::harness::wait;
use serde_json::{Value as Json, json};

use super::{PASSWORD, Served, prepared};
use crate::TIMEOUT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_path_is_written_in_one_revision_and_keeps_parameters_and_overrides() {
    let (cluster, operator) = prepared(1).await;
    operator.ok("put billing/db/host db1").await;
    operator.ok("put billing/db/host@node:n1 localhost").await;
    operator.ok("put billing/db/replica/host db2").await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let first = caller.ok("GET secret/data/billing/db", Json::Null).await;
    let (mut data, version) = (first["data"].clone(), &first["metadata"]["version"]);
    assert_eq!(
        data,
        json!({ "host": "localhost", "password": PASSWORD, "pool": 20 })
    );

    // What was read can be written back.
    data["pool"] = "30".into();
    data["a/b@c"] = json!({ "ports": [80, 443] });
    let body = json!({ "data": data, "options": { "cas": version } });
    let second = caller.ok("PUT secret/data/billing/db", body.clone()).await["version"].take();
    caller
        .fails("PUT secret/data/billing/db", body, 400, "check-and-set")
        .await;
    data["pool"] = 30.into();
    assert_eq!(caller.fields("billing/db").await, data);
    assert_eq!(
        caller
            .fields(&format!("billing/db?version={version}"))
            .await,
        first["data"]
    );
    assert_eq!(operator.ok("get billing/db/host").await.trim(), "db1");
    assert_eq!(operator.ok("get billing/db/pool").await.trim(), "30");

    for (wrong, words) in [
        (json!({ "pool": "many" }), "integer"),
        (json!({ "host": "db3" }), "overrides"),
    ] {
        let mut patch = json!({ "data": wrong });
        patch["data"]["user"] = "ann".into();
        caller
            .fails("PATCH secret/data/billing/db", patch, 400, words)
            .await;
    }
    assert_eq!(
        caller
            .ok("GET secret/metadata/billing/db", Json::Null)
            .await["current_version"],
        second
    );
    let patch = json!({ "data": { "user": "ann", "a/b@c": null } });
    caller.ok("PATCH secret/data/billing/db", patch).await;
    operator
        .run("get billing/db/user")
        .await
        .fails(1, &["is a secret"]);
    let expected = json!({ "host": "localhost", "password": PASSWORD, "pool": 30, "user": "ann" });
    assert_eq!(caller.fields("billing/db").await, expected);

    for line in [
        "LIST secret/metadata/billing",
        "GET secret/metadata/billing/?list=true",
    ] {
        assert_eq!(
            caller.ok(line, Json::Null).await["keys"],
            json!(["db", "db/"])
        );
    }
    caller.ok("DELETE secret/data/billing/db", Json::Null).await;
    caller
        .fails("GET secret/data/billing/db", Json::Null, 404, "[]")
        .await;
    assert_eq!(
        caller.fields("billing/db/replica").await,
        json!({ "host": "db2" })
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_or_destroyed_field_makes_a_new_version() {
    let (cluster, operator) = prepared(1).await;
    for key in ["host", "port", "replica/host"] {
        operator.ok(&format!("put billing/db/{key} a")).await;
    }
    let served = Served::on(&cluster, "n1").await;
    let (caller, patch) = (served.caller("billing"), "PATCH secret/data/billing/db");
    let version = async || {
        let about = caller
            .ok("GET secret/metadata/billing/db", Json::Null)
            .await;
        assert!(about["versions"][about["current_version"].to_string()].is_object());
        about["current_version"].as_u64().unwrap()
    };
    let password = operator
        .json("secret generate billing/db/password --replace")
        .await;
    let destroy = format!(
        "secret destroy billing/db/password --yes --revision {}",
        password["revision"]
    );
    let first = version().await;
    operator.ok("delete billing/db/replica/host").await;
    let unchanged = json!({ "data": { "pool": 20 }, "options": { "cas": first } });
    assert_eq!(caller.ok(patch, unchanged).await["version"], first);

    let mut last = first;
    for command in ["delete billing/db/host", &destroy] {
        operator.ok(command).await;
        let outdated = json!({ "data": { "host": "b" }, "options": { "cas": last } });
        caller.fails(patch, outdated, 400, "check-and-set").await;
        assert!(version().await > last);
        last = version().await;
    }
    let deletion = json!({ "data": { "port": null }, "options": { "cas": last } });
    assert_eq!(caller.ok(patch, deletion).await["version"], version().await);
    assert_eq!(
        caller.fields(&format!("billing/db?version={last}")).await,
        json!({ "pool": 20, "port": "a" })
    );
    caller
        .fails(
            &format!("GET secret/data/billing/db?version={first}"),
            Json::Null,
            404,
            "destroyed",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_secret_that_is_no_text_survives_being_written_back() {
    let (cluster, _) = prepared(1).await;
    let (secrets, keytab) = (
        cluster.client().await.unwrap().secrets(),
        vec![0xff, 0, 0xfe],
    );
    secrets
        .put("billing/db/keytab", keytab.clone())
        .await
        .unwrap();
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let mut data = caller.fields("billing/db").await;
    data["password"] = data["keytab"].clone();
    caller
        .ok("PUT secret/data/billing/db", json!({ "data": data }))
        .await;
    for (key, expected) in [
        ("billing/db/keytab", &keytab[..]),
        ("billing/db/password", b"/wD+"),
    ] {
        assert_eq!(secrets.reveal(key).await.unwrap().secret.expose(), expected);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn concurrent_writers_with_cas_lose_no_update_and_readers_see_no_half() {
    let (cluster, _) = prepared(1).await;
    let agents = [
        Served::on(&cluster, "n1").await,
        Served::on(&cluster, "n2").await,
    ];
    let (read, write) = (
        "GET secret/data/billing/count",
        "PUT secret/data/billing/count",
    );
    agents[0]
        .caller("billing")
        .ok(write, json!({ "data": { "a": 0, "b": 0 } }))
        .await;
    let count = async |node: usize| {
        let (caller, mut done) = (agents[node].caller("billing"), 0);
        while done < 5 {
            let seen = caller.ok(read, Json::Null).await;
            assert_eq!(seen["data"]["a"], seen["data"]["b"]);
            let next = seen["data"]["a"].as_u64().unwrap() + 1;
            let body = json!({ "data": { "a": next, "b": next }, "options": { "cas": seen["metadata"]["version"] } });
            match caller.call(write, body).await {
                (200, _) => done += 1,
                refused => assert_eq!(refused.0, 400, "{refused:?}"),
            }
        }
    };
    tokio::join!(count(0), count(0), count(1), count(1));
    assert_eq!(
        agents[1].caller("billing").fields("billing/count").await["a"],
        20
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn reads_and_encryption_outlast_the_leader_all_servers_and_a_restart() {
    let (mut cluster, operator) = prepared(3).await;
    let mut served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let ciphertext = caller.encrypt("iban").await;
    let leader = cluster
        .leader(&cluster.client().await.unwrap())
        .await
        .unwrap();
    cluster.kill(leader);
    caller
        .ok(
            "PATCH secret/data/billing/db",
            json!({ "data": { "user": "ann" } }),
        )
        .await;
    let expected = json!({ "password": PASSWORD, "pool": 20, "user": "ann" });
    assert_eq!(caller.fields("billing/db").await, expected);
    // The new version becomes active only when the agent has it on its disk.
    operator.ok("transit rotate billing-data").await;
    let is_active = || async {
        caller
            .encrypt("")
            .await
            .starts_with("vault:v2:")
            .then_some(())
    };
    wait::until("the rotation", TIMEOUT, is_active)
        .await
        .unwrap();
    let newer = caller.encrypt("card").await;

    cluster.kill_all();
    for _ in 0..2 {
        let (status, answer) = caller.call("GET secret/data/billing/db", Json::Null).await;
        assert_eq!(
            (status, &answer["data"]["data"]),
            (200, &expected),
            "{answer}"
        );
        assert!(answer["warnings"][0].as_str().unwrap().contains("outdated"));
        assert_eq!(
            [
                caller.decrypt(&ciphertext).await,
                caller.decrypt(&newer).await
            ],
            ["iban", "card"]
        );
        assert_eq!(
            caller.decrypt(&caller.encrypt("offline").await).await,
            "offline"
        );
        served.agent.process().signal(rustix::process::Signal::TERM);
        served.agent.process().wait(TIMEOUT).unwrap();
        served.start().await;
        // A service that boots with the node may ask at any moment.
        let at = async |tenths: u64| {
            tokio::time::sleep(std::time::Duration::from_millis(tenths * 100)).await;
            assert_eq!(caller.fields("billing/db").await, expected);
        };
        tokio::join!(at(0), at(10), at(22), at(27));
    }
    caller
        .fails(
            "PUT secret/data/billing/db",
            json!({ "data": { "a": "b" } }),
            503,
            // No advice for `kvctl` follows.
            "nothing was changed\"]",
        )
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn reads_are_marked_while_there_is_no_quorum_and_no_longer() {
    let (mut cluster, _) = prepared(3).await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let is_marked = || async {
        let (status, answer) = caller.call("GET secret/data/billing/db", Json::Null).await;
        assert!(
            status == 200 && answer["data"]["data"]["password"] == PASSWORD,
            "{answer}"
        );
        answer["warnings"].is_array()
    };
    assert!(!is_marked().await);
    cluster.kill(0);
    cluster.kill(1);
    assert!(is_marked().await && is_marked().await);
    cluster.repair().unwrap();
    wait::until("current reads", TIMEOUT, || async {
        (!is_marked().await).then_some(())
    })
    .await
    .unwrap();
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_widest_path_can_be_changed_and_deleted() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (caller, put, patch) = (
        served.caller("billing"),
        "PUT secret/data/billing/wide",
        "PATCH secret/data/billing/wide",
    );
    let fields = |numbers: std::ops::Range<u32>| -> Json {
        numbers.map(|number| (format!("f{number}"), "x")).collect()
    };
    caller
        .fails(put, json!({ "data": fields(0..501) }), 400, "at most 500")
        .await;
    let version = caller.ok(put, json!({ "data": fields(0..500) })).await["version"].take();
    let more = |cas: Json| json!({ "data": fields(500..512), "options": { "cas": cas } });
    let version = caller.ok(patch, more(version)).await["version"].take();
    caller.fails(patch, more(version), 400, "cas needs").await;
    caller.ok(patch, more(Json::Null)).await;
    assert_eq!(caller.fields("billing/wide").await, fields(0..512));
    caller
        .ok("DELETE secret/data/billing/wide", Json::Null)
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_numbers_and_texts_that_look_like_them_keep_their_types() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    for (many, one) in [(json!(7), json!("7")), (json!("7"), json!(7))] {
        let mut data: Json = (0..100)
            .map(|number| (format!("spring.datasource.setting-{number}"), many.clone()))
            .collect();
        (data["one"], data["word"], data["quoted"]) = (one, json!("a"), json!("\"a\""));
        caller
            .ok("PUT secret/data/billing/typed", json!({ "data": data }))
            .await;
        assert_eq!(caller.fields("billing/typed").await, data);
    }
    let values = [json!(true), json!("7")].into_iter().cycle();
    let names = (0..70).map(|number| format!("spring.datasource.setting-{number}"));
    let data: Json = names.zip(values).collect();
    caller
        .ok("PUT secret/data/billing/mixed", json!({ "data": data }))
        .await;
    assert_eq!(caller.fields("billing/mixed").await, data);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn versions_outlast_the_history_of_deeper_paths_and_the_current_one_all_history() {
    let (cluster, _) = prepared(1).await;
    let (served, client) = (
        Served::on(&cluster, "n1").await,
        cluster.client().await.unwrap(),
    );
    let caller = served.caller("billing");
    let put_deeper = async || {
        client
            .put("billing/db/deeper/large", "x".repeat(70_000))
            .await
            .unwrap()
    };
    put_deeper().await;
    let mut paths = Vec::new();
    for pool in [1, 2] {
        let written = caller
            .ok(
                "PATCH secret/data/billing/db",
                json!({ "data": { "pool": pool } }),
            )
            .await;
        paths.push(format!("billing/db?version={}", written["version"]));
    }
    for _ in 0..26 {
        put_deeper().await;
    }
    assert_eq!(caller.fields(&paths[0]).await["pool"], 1);
    client.compact(put_deeper().await.revision).await.unwrap();
    assert_eq!(caller.fields(&paths[1]).await["pool"], 2);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_version_before_a_put_of_other_fields_stays_listed() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (caller, put) = (served.caller("billing"), "PUT secret/data/billing/api");
    let good = caller
        .ok(put, json!({ "data": { "password": "good" } }))
        .await;
    caller.ok(put, json!({ "data": { "other": "x" } })).await;
    let about = caller
        .ok("GET secret/metadata/billing/api", Json::Null)
        .await;
    assert_eq!(about["oldest_version"], good["version"]);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stray_at_sign_is_a_part_of_a_path_or_of_a_field() {
    let (cluster, _) = prepared(1).await;
    let (client, path) = (cluster.client().await.unwrap(), "billing/me@example.com");
    for (name, value) in [("host@n1", "a"), ("host@n1@node:n2", "b"), ("host", "c")] {
        client.put(format!("{path}/{name}"), value).await.unwrap();
    }
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    assert_eq!(
        caller.fields(path).await,
        json!({ "host": "c", "host@n1": "a" })
    );
    let patch = json!({ "data": { "host@n1": "d" } });
    caller.ok(&format!("PATCH secret/data/{path}"), patch).await;
    let stored = client.get(format!("{path}/host@n1")).await.unwrap();
    assert_eq!(stored.unwrap().entry.value, Some("d".into()));
}
