//! Descriptions of named keys, data keys, derived keys, and rotations after a revocation.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{Client, Context};
use holdfast_tests::harness::wait;
use serde_json::{Value as Json, json};

use super::{Served, prepared};
use crate::TIMEOUT;

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_key_is_described_makes_data_keys_and_warns_of_options_without_effect() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    for line in [
        "GET transit/keys/billing-data",
        "POST transit/keys/billing-data",
    ] {
        let key = caller.ok(line, Json::Null).await;
        assert!(
            key["latest_version"] == 1 && key["derived"] == false && key["keys"]["1"].is_u64(),
            "{key}"
        );
        served
            .caller("viewer")
            .fails(line, Json::Null, 403, "transit")
            .await;
    }
    assert_eq!(
        caller.ok("LIST transit/keys", Json::Null).await["keys"],
        json!(["billing-data"])
    );

    let line = "POST transit/datakey/plaintext/billing-data";
    let made = caller.ok(line, json!({ "bits": 512 })).await;
    assert_eq!(
        BASE64_STANDARD
            .decode(made["plaintext"].as_str().unwrap())
            .unwrap()
            .len(),
        64
    );
    let opened = caller
        .ok(
            "POST transit/decrypt/billing-data",
            json!({ "ciphertext": made["ciphertext"] }),
        )
        .await;
    assert_eq!(opened["plaintext"], made["plaintext"]);
    caller
        .fails(line, json!({ "bits": 7 }), 400, "bit length")
        .await;
    let wrapped = caller
        .ok("POST transit/datakey/wrapped/billing-data", Json::Null)
        .await;
    assert!(wrapped["ciphertext"].is_string() && wrapped["plaintext"].is_null());

    for (option, value, warns) in [
        ("convergent_encryption", json!(true), true),
        ("convergent_encryption", json!(false), false),
        ("context", json!("no base64"), true),
    ] {
        let body = json!({ "plaintext": "eA==", option: value });
        let (_, answer) = caller.call("POST transit/encrypt/billing-data", body).await;
        assert_eq!(
            answer["warnings"].to_string().contains(option),
            warns,
            "{answer}"
        );
        assert_eq!(
            caller
                .decrypt(answer["data"]["ciphertext"].as_str().unwrap())
                .await,
            "x"
        );
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_derived_key_binds_its_context_and_stays_derived() {
    let (cluster, operator) = prepared(1).await;
    operator.ok("transit retire billing-data all --yes").await;
    holdfast_tests::harness::wait::until_upgraded(&cluster)
        .await
        .unwrap();
    operator.ok("transit create billing-data --derived").await;
    let refused = operator
        .run("delete holdfast/transit/billing-data/active")
        .await;
    assert!(refused.stderr.contains("derived"), "{}", refused.stderr);
    assert_eq!(
        operator.json("transit rotate billing-data --now").await["derived"],
        true
    );

    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let [encrypt, decrypt] =
        ["encrypt", "decrypt"].map(|it| format!("POST transit/{it}/billing-data"));
    caller
        .fails(
            &encrypt,
            json!({ "plaintext": "eA==" }),
            400,
            "missing 'context'",
        )
        .await;
    let made = caller
        .ok(&encrypt, json!({ "plaintext": "eA==", "context": "YW5u" }))
        .await;
    let with = |context: &str| json!({ "ciphertext": made["ciphertext"], "context": context });
    assert_eq!(caller.ok(&decrypt, with("YW5u")).await["plaintext"], "eA==");
    caller
        .fails(&decrypt, with("Ym9i"), 400, "another context")
        .await;
    caller
        .fails(&decrypt, with(""), 400, "missing 'context'")
        .await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_rotation_does_not_wait_for_a_revoked_holder() {
    let (cluster, operator) = prepared(1).await;
    operator
        .ok("role set keys --allow read,reveal:holdfast/transit/")
        .await;
    let stolen = operator.create("identity issue stolen --role keys").await;
    let stolen = Client::connect(&Context::load(&stolen.context).unwrap())
        .await
        .unwrap();
    let (transit, name) = (
        cluster.client().await.unwrap().transit(),
        "billing-data".parse().unwrap(),
    );
    let key = stolen
        .transit()
        .key("billing-data".parse().unwrap(), "")
        .open()
        .await
        .unwrap();
    wait::until("the report", TIMEOUT, || async {
        transit.holders(&name).await.ok()?.pop()
    })
    .await
    .unwrap();
    drop(key);

    operator.ok("identity revoke stolen --yes").await;
    transit.rotate(&name, "").await.unwrap();
    let is_active = || async { transit.get(&name).await.ok().filter(|key| key.active == 2) };
    wait::until("the activation", TIMEOUT, is_active)
        .await
        .unwrap();
}
