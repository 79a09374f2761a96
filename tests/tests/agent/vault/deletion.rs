//! Deleted, undeleted and destroyed versions of a path.

use std::time::Duration;

use holdfast_client::PutOptions;
use holdfast_tests::harness::wait;
use serde_json::{Value as Json, json};

use super::{Caller, PASSWORD, Served, prepared};

const METADATA: &str = "GET secret/metadata/billing/db";

async fn patch(caller: &Caller, data: Json) -> Json {
    caller
        .ok("PATCH secret/data/billing/db", json!({ "data": data }))
        .await["version"]
        .take()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_path_has_metadata_and_returns_with_its_types_and_overrides() {
    let (cluster, operator) = prepared(1).await;
    wait::until_upgraded(&cluster).await.unwrap();
    operator
        .ok("put billing/db/pool@node:n1 5 --type integer")
        .await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let mut data = json!({ "debug": false, "hosts": ["a"], "port": 1, "pin": "1", "ratio": 1.0, "none": null, "id": u64::MAX });
    (data["password"], data["pool"]) = (PASSWORD.into(), 5.into());
    let version = caller
        .ok("PUT secret/data/billing/db", json!({ "data": data }))
        .await["version"]
        .take();
    for (kind, status) in [("data", 404), ("metadata", 204)] {
        let line = format!("DELETE secret/{kind}/billing/db/");
        assert_eq!(caller.call(&line, Json::Null).await.0, status);
        assert_eq!(caller.fields("billing/db").await, data);
    }

    let versions = json!({ "versions": [version] });
    caller
        .ok("POST secret/delete/billing/db", versions.clone())
        .await;
    let about = caller.ok(METADATA, Json::Null).await;
    let (status, read) = caller.call("GET secret/data/billing/db", Json::Null).await;
    assert_eq!((status, &about["current_version"]), (404, &version));
    assert_eq!(
        about["versions"][version.to_string()],
        read["data"]["metadata"]
    );
    assert!(read["data"]["metadata"]["deletion_time"].as_str() > Some(""));
    caller.ok("POST secret/undelete/billing/db", versions).await;
    assert_eq!(caller.fields("billing/db").await, data);
    assert_eq!(operator.ok("get billing/db/pool").await.trim(), "20");

    // Without `destroy`, this keeps the history.
    caller
        .ok("DELETE secret/metadata/billing/db", Json::Null)
        .await;
    crate::until("the warning", || {
        served.agent.log().contains("destroy = true")
    })
    .await;
    operator
        .ok(&format!("rollback --prefix billing/db/ --to {version}"))
        .await;
    assert_eq!(caller.fields("billing/db").await, data);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_leased_field_is_neither_deleted_nor_brought_back() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (caller, client) = (served.caller("billing"), cluster.client().await.unwrap());
    let key = "billing/db/address";
    let lease = client.grant_lease(Duration::from_secs(600)).await.unwrap();
    let options = PutOptions {
        lease: Some(lease.id()),
        ..PutOptions::default()
    };
    let version = client.put_with(key, "a:1", options).await.unwrap().revision;
    let address = async || client.get(key).await.unwrap().map(|found| found.entry);
    let published = address().await;

    let put = "PUT secret/data/billing/db";
    let moved = json!({ "data": { "address": "b:1" } });
    caller.fails(put, moved, 400, "has a lease").await;
    for (line, body) in [
        (put, json!({ "data": { "address": "a:1", "pool": 1 } })),
        (put, json!({ "data": { "pool": 2 } })),
        ("DELETE secret/data/billing/db", Json::Null),
    ] {
        caller.ok(line, body).await;
        assert_eq!(address().await, published, "{line}");
    }
    // `vault kv rollback` writes what it reads here.
    let older = caller
        .fields(&format!("billing/db?version={version}"))
        .await;
    assert!(older.get("pool").is_some() && older.get("address").is_none());

    lease.revoke().await.unwrap();
    let latest = caller.ok(METADATA, Json::Null).await["current_version"].take();
    let versions = json!({ "versions": [latest] });
    caller.ok("POST secret/undelete/billing/db", versions).await;
    assert_eq!(address().await, None);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_keys_of_locks_are_neither_fields_nor_paths() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (caller, client) = (served.caller("billing"), cluster.client().await.unwrap());
    let list = "LIST secret/metadata/billing";
    let paths = caller.ok(list, Json::Null).await;
    let mut fields = caller.fields("billing/db").await;
    let _job = client
        .lock("billing/job", Default::default())
        .await
        .unwrap();
    let _db = client.lock("billing/db", Default::default()).await.unwrap();
    patch(&caller, json!({ "added": 1 })).await;
    fields["added"] = 1.into();
    assert_eq!(caller.fields("billing/db").await, fields);
    assert_eq!(caller.ok(list, Json::Null).await, paths);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn destroying_needs_its_setting_and_spares_what_other_versions_have() {
    let (cluster, operator) = prepared(1).await;
    operator
        .ok("secret generate billing/db/replica/password")
        .await;
    let allow = "[[vault.allow]]\ntoken_file = 'owner.token'\nprefixes = ['billing/']\nreveal = true\nwrite = true\ndestroy = true";
    let served = Served::with(&cluster, "n1", allow).await;
    let (owner, destroy) = (served.caller("owner"), "POST secret/destroy/billing/db");
    let leaked = patch(&owner, json!({ "key": "leaked" })).await;
    let replaced = patch(&owner, json!({ "key": "new" })).await;
    let versions = json!({ "versions": [leaked] });
    served
        .caller("billing")
        .fails(destroy, versions.clone(), 403, "destroy = true")
        .await;
    for _ in ["first", "repeated"] {
        let (_, answer) = owner.call(destroy, versions.clone()).await;
        assert!(
            answer["warnings"].to_string().contains("still has"),
            "{answer}"
        );
    }
    let about = owner.ok(METADATA, Json::Null).await;
    assert_eq!(about["versions"][leaked.to_string()]["destroyed"], true);
    assert_eq!(about["versions"][replaced.to_string()]["destroyed"], false);
    assert_eq!(owner.fields("billing/db").await["password"], PASSWORD);

    let latest = patch(&owner, json!({ "key": null })).await;
    owner
        .fails(destroy, json!({ "versions": [latest] }), 400, "shares all")
        .await;
    let mistake = patch(&owner, json!({ "user": "oops" })).await;
    owner.ok(destroy, json!({ "versions": [mistake] })).await;
    assert_eq!(
        owner.fields(&format!("billing/db?version={latest}")).await["password"],
        PASSWORD
    );
    owner
        .fails("GET secret/data/billing/db", Json::Null, 404, "[]")
        .await;
    let former_field = format!("secret get billing/db/key --revision {replaced}");
    assert_eq!(operator.ok(&former_field).await.trim(), "new");
    owner
        .ok("DELETE secret/metadata/billing/db", Json::Null)
        .await;
    operator.run(&former_field).await.fails(1, &["destroyed"]);
    owner.fails(METADATA, Json::Null, 404, "[]").await;
    assert!(owner.fields("billing/db/replica").await["password"].is_string());
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_missing_right_stops_a_destruction_before_anything_is_deleted() {
    let (cluster, operator) = prepared(1).await;
    operator.ok("secret generate billing/db/token").await;
    let before = operator.json("get billing/db/pool").await["revision"].take();
    operator.ok("delete billing/db/token").await;
    operator
        .ok("role set app --allow read,write,delete,reveal:billing/ --deny delete:billing/db/token")
        .await;
    let context = operator
        .create("identity issue app --role app")
        .await
        .context;
    let allow = "[[vault.allow]]\ntoken_file = 'owner.token'\nprefixes = ['billing/']\nreveal = true\nwrite = true\ndestroy = true";
    let mut served = Served::with_settings(&cluster, "n1", allow).await;
    let settings = format!("[vault]\nlisten = '{}'\n{allow}", served.address);
    served.agent.set(&context, &settings).unwrap();
    served.start().await;

    let owner = served.caller("owner");
    owner
        .fails(
            "DELETE secret/metadata/billing/db",
            Json::Null,
            403,
            "nothing was changed",
        )
        .await;
    assert_eq!(owner.fields("billing/db").await["password"], PASSWORD);
    assert_eq!(
        operator.json("get billing/db/pool").await["revision"],
        before
    );
}
