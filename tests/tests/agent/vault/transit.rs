//! What one node has encrypted, every node decrypts.

use std::fs;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::transit::{MAX_PLAINTEXT_BYTES, TransitError};
use holdfast_tests::{
    harness::{program::kvctl_with_input, wait},
    leak::{Markers, Scanner, Searched},
    operator::Operator,
};
use serde_json::{Value as Json, json};

use super::{
    Served,
    lost_history::{back_up, restore},
    prepared,
};
use crate::TIMEOUT;

async fn piped(operator: &Operator, action: &str, input: &str) -> String {
    let ran = kvctl_with_input(
        &operator.context,
        &["transit", action, "billing-data"],
        input.as_bytes(),
    )
    .await;
    ran.success().trim().to_owned()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "ci: slow"]
async fn a_version_encrypts_only_when_every_agent_has_it_and_no_key_reaches_a_disk() {
    let (cluster, operator) = prepared(1).await;
    let (client, mut markers) = (cluster.client().await.unwrap(), Markers::default());
    let mut agents = [
        Served::on(&cluster, "n1").await,
        Served::on(&cluster, "n2").await,
    ];
    let callers = agents.each_ref().map(|served| served.caller("billing"));
    let plaintext = markers.text("plaintext");
    let old = callers[0].encrypt(&plaintext).await;
    assert_eq!(
        [
            callers[1].decrypt(&old).await,
            piped(&operator, "decrypt", &old).await
        ],
        [&*plaintext; 2]
    );
    let name = "billing-data".parse().unwrap();
    let reported =
        || async { (client.transit().holders(&name).await.unwrap().len() == 2).then_some(()) };
    wait::until("the reports", TIMEOUT, reported).await.unwrap();

    agents[1].agent.kill();
    let rotated = operator.run("transit rotate billing-data").await;
    assert!(
        rotated.stderr.contains("version 2 waits for n2"),
        "{rotated:?}"
    );
    assert!(callers[0].encrypt("a").await.starts_with("vault:v1:"));
    operator
        .run("transit retire billing-data 1 --yes")
        .await
        .fails(1, &["before the active one"]);
    let is_refused = || async {
        let body = json!({ "ciphertext": old });
        let (status, _) = callers[0]
            .call("POST transit/rewrap/billing-data", body)
            .await;
        (status == 400).then_some(())
    };
    wait::until("the refusal to rewrap", TIMEOUT, is_refused)
        .await
        .unwrap();
    agents[1].start().await;
    for caller in &callers {
        let is_active = || async {
            caller
                .encrypt("a")
                .await
                .starts_with("vault:v2:")
                .then_some(())
        };
        wait::until("the activation", TIMEOUT, is_active)
            .await
            .unwrap();
    }
    for version in [1, 2] {
        let key = client
            .secrets()
            .reveal(name.version_key(version))
            .await
            .unwrap();
        markers.known(format!("version {version}"), key.secret.expose());
    }

    let rewrapped = callers[1]
        .ok(
            "POST transit/rewrap/billing-data",
            json!({ "ciphertext": old }),
        )
        .await;
    let new = [
        rewrapped["ciphertext"].as_str().unwrap().to_owned(),
        piped(&operator, "rewrap", &old).await,
    ];
    let retired = || async {
        (operator
            .run("transit retire billing-data 1 --yes")
            .await
            .code
            == Some(0))
        .then_some(())
    };
    wait::until("the retirement", TIMEOUT, retired)
        .await
        .unwrap();
    let is_gone = || async {
        let (status, _) = callers[0]
            .call(
                "POST transit/decrypt/billing-data",
                json!({ "ciphertext": old }),
            )
            .await;
        (status == 400).then_some(())
    };
    wait::until("the end of version 1", TIMEOUT, is_gone)
        .await
        .unwrap();
    for ciphertext in &new {
        assert_eq!(callers[0].decrypt(ciphertext).await, plaintext);
    }

    callers[0]
        .ok(
            "PUT secret/data/billing/api",
            json!({ "data": { "key": markers.text("field") } }),
        )
        .await;
    for (served, caller) in agents.iter().zip(&callers) {
        markers.known("token", caller.token.rsplit('.').next().unwrap().as_bytes());
        fs::remove_file(served.agent.join("billing.token")).unwrap();
    }
    let mut searched = Searched::default();
    Scanner::new(&markers)
        .unwrap()
        .folder(cluster.folder().path(), &[], &mut searched)
        .unwrap();
    assert!(
        searched.files > 10 && searched.leaks.is_empty(),
        "{:?}",
        searched.leaks
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changed_ciphertexts_are_refused_also_in_a_batch() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (caller, row) = (served.caller("billing"), BASE64_STANDARD.encode("row 17"));
    let items = json!([{ "plaintext": "YQ==", "associated_data": row, "reference": "a" }, { "plaintext": "" }]);
    let results = &caller
        .ok(
            "POST transit/encrypt/billing-data",
            json!({ "batch_input": items }),
        )
        .await["batch_results"];
    assert_eq!(results[0]["reference"], "a");
    let (tied, empty) = (
        &results[0]["ciphertext"],
        results[1]["ciphertext"].as_str().unwrap(),
    );
    assert_eq!(caller.decrypt(empty).await, "");

    let decrypt = "POST transit/decrypt/billing-data";
    let items = json!([{ "ciphertext": tied, "associated_data": row }, { "ciphertext": tied }]);
    let (status, answer) = caller.call(decrypt, json!({ "batch_input": items })).await;
    let results = &answer["data"]["batch_results"];
    assert!(
        status == 400 && results[0]["plaintext"] == "YQ==" && results[1]["error"].is_string(),
        "{answer}"
    );
    for (wrong, words) in [
        (empty.replace("v1:", "v1:AAAA"), "was changed"),
        (empty.replace("v1:", "v7:"), "no version 7"),
        ("plain".to_owned(), "no ciphertext"),
    ] {
        caller
            .fails(decrypt, json!({ "ciphertext": wrong }), 400, words)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn many_rows_are_rewrapped_in_their_order_and_only_with_a_majority() {
    let (mut cluster, operator) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let batch = async |action: &str, items: Json| {
        let line = format!("POST transit/{action}/billing-data");
        caller.ok(&line, json!({ "batch_input": items })).await["batch_results"].take()
    };
    let column = |items: &Json, name: &str| -> Vec<String> {
        let items = items.as_array().unwrap().iter();
        items.map(|it| it[name].as_str().unwrap().into()).collect()
    };
    let row = |number| json!({ "plaintext": BASE64_STANDARD.encode(format!("row {number}")) });
    let rows = Json::from_iter((0..300).map(row));
    let old = column(&batch("encrypt", rows.clone()).await, "ciphertext");
    let items =
        |texts: &[String]| Json::from_iter(texts.iter().map(|it| json!({ "ciphertext": it })));

    operator.ok("transit rotate billing-data --now").await;
    let by_agent = column(&batch("rewrap", items(&old)).await, "ciphertext");
    let by_kvctl = piped(&operator, "rewrap", &old.join("\n")).await;
    for new in [by_agent, by_kvctl.lines().map(String::from).collect()] {
        assert!(new.iter().all(|it| it.starts_with("vault:v2:")), "{new:?}");
        let decrypted = batch("decrypt", items(&new)).await;
        assert_eq!(column(&decrypted, "plaintext"), column(&rows, "plaintext"));
    }

    cluster.stop(0).unwrap();
    let rewrap = "POST transit/rewrap/billing-data";
    let body = json!({ "ciphertext": old[0] });
    caller.fails(rewrap, body, 503, "majority").await;
    assert!(caller.encrypt("new").await.starts_with("vault:v2:"));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn no_ordinary_command_and_no_restore_loses_a_key() {
    let (mut cluster, operator) = prepared(1).await;
    let old = piped(&operator, "encrypt", "iban").await;
    assert!(
        operator
            .ok("transit rotate billing-data")
            .await
            .contains("version 2")
    );
    assert!(
        operator
            .ok("transit show billing-data")
            .await
            .contains("decrypts")
    );
    for (command, words) in [
        (
            "delete holdfast/transit/billing-data/versions/1",
            "transit retire",
        ),
        (
            "secret generate holdfast/transit/billing-data/versions/2 --replace --alphabet bytes --length 32",
            "would be lost",
        ),
        (
            "put holdfast/transit/billing-data/versions/3 guessable",
            "only `kvctl transit`",
        ),
        (
            "delete holdfast/transit/billing-data/active",
            "cannot go back",
        ),
        ("transit create billing-data", "exists already"),
        ("transit rotate shop", "no key shop"),
    ] {
        let ran = operator.run(command).await;
        assert!(
            ran.code != Some(0) && ran.stderr.contains(words),
            "{command}: {ran:?}"
        );
    }

    let backup = back_up(&cluster, "all").await;
    restore(&mut cluster, &backup).await;
    let transit = cluster.client().await.unwrap().transit();
    let opened = || async {
        let key = transit
            .key("billing-data".parse().unwrap(), "test")
            .without_reports()
            .open()
            .await
            .ok()?;
        Some((key.decrypt(&old, b"").await.ok()?, key))
    };
    let (plaintext, key) = wait::until("the key", TIMEOUT, opened).await.unwrap();
    assert_eq!(plaintext.expose(), b"iban");
    assert!(
        key.encrypt(b"", b"")
            .await
            .unwrap()
            .starts_with("vault:v2:")
    );
    assert!(matches!(
        key.encrypt(&vec![0; MAX_PLAINTEXT_BYTES + 1], b"").await,
        Err(TransitError::TooLarge)
    ));

    operator.ok("transit retire billing-data all --yes").await;
    assert_eq!(operator.json("transit list").await, json!({ "keys": [] }));
    assert_eq!(
        operator.json("transit create billing-data").await["active"],
        102
    );
}
