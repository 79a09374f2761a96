//! The same requests to the agent and to a real Vault.

use std::process::Command;

use holdfast_tests::harness::{Cluster, Process, ports, program::run, wait};
use serde_json::{Value as Json, json};

use super::{Caller, Served, prepared};
use crate::TIMEOUT;

/// Requests with their bodies. `$V` is the version of the last write, `$F` that of the first, and `$C` the last ciphertext.
const SAME: &str = r#"GET secret/data/billing/a
PATCH secret/data/billing/a {"data":{"x":"1"}}
PUT secret/data/billing/a {"data":{"x":"1"},"options":{"cas":7}}
PUT secret/data/billing/a {"data":{"x":"1","n":5,"o":{"p":[1,null],"q":true},"e":"","ü /@%":"ß"},"options":{"cas":0}}
GET secret/data/billing/a
PUT secret/data/billing/a {"data":{"x":"2"},"options":{"cas":0}}
PUT secret/data/billing/a {"x":"2"}
PATCH secret/data/billing/a {"data":{"x":null,"o":{"q":null,"r":1.5}},"options":{"cas":$V}}
GET secret/data/billing/a
PUT secret/data/billing/a {"data":{"y":"5","z":null},"options":{"cas":$V}}
GET secret/data/billing/a
GET secret/data/billing/a?version=$F
GET secret/data/billing/a?version=0
GET secret/data/billing/a?version=99999
PUT secret/data/billing/a/b%20c {"data":{"x":"1"}}
LIST secret/metadata/billing/a
GET secret/metadata/billing/a/?list=true
LIST secret/metadata/billing/none
GET secret/metadata/billing/none
DELETE secret/data/billing/a/
GET secret/data/billing/a
DELETE secret/data/billing/a
GET secret/data/billing/a
GET secret/metadata/billing/a
POST secret/undelete/billing/a {}
POST secret/delete/billing/a/b%20c {"versions":[$V]}
GET secret/data/billing/a/b%20c
POST secret/undelete/billing/a/b%20c {"versions":["$V"]}
GET secret/data/billing/a/b%20c
DELETE secret/data/billing/none
DELETE secret/metadata/billing/a/b%20c
GET secret/data/billing/a/b%20c
POST transit/encrypt/billing-data {"plaintext":"YQ==","associated_data":"Yg=="}
POST transit/decrypt/billing-data {"ciphertext":"$C","associated_data":"Yg=="}
POST transit/decrypt/billing-data {"ciphertext":"$C"}
POST transit/encrypt/billing-data {"plaintext":""}
POST transit/rewrap/billing-data {"ciphertext":"$C"}
POST transit/decrypt/billing-data {"ciphertext":"$C"}
POST transit/encrypt/billing-data {"plaintext":"not base64"}
POST transit/encrypt/billing-data {}
POST transit/encrypt/billing-data {"batch_input":[]}
POST transit/decrypt/billing-data {"ciphertext":"plain"}
POST transit/decrypt/billing-data {"ciphertext":"vault:v9:AAAA"}
POST transit/decrypt/billing-data {"batch_input":[{"ciphertext":"$C"},{"ciphertext":"x"}]}
POST transit/decrypt/billing-data {"batch_input":[{"ciphertext":"$C"},{"ciphertext":"x"}],"partial_failure_response_code":207}
GET sys/health
GET sys/seal-status
GET sys/leader
GET sys/init
GET sys/internal/ui/mounts/secret/billing/a
GET auth/token/lookup-self"#;

/// Of each answer, the parts that do not depend on numbers of versions, times or randomness.
async fn answers(caller: &Caller) -> Vec<Json> {
    let (mut versions, mut ciphertext, mut all) = (vec![], String::new(), Vec::new());
    for line in SAME.lines() {
        let number = |version: Option<&u64>| version.map_or_else(String::new, u64::to_string);
        let line = line
            .replace("$V", &number(versions.last()))
            .replace("$F", &number(versions.first()));
        let line = line.replace("$C", &ciphertext);
        let (request, body) = line.split_at(line.find(" {").unwrap_or(line.len()));
        let headers = if request.starts_with("PATCH") {
            "Host: localhost\r\nContent-Type: application/merge-patch+json\r\n"
        } else {
            "Host: localhost\r\n"
        };
        let (status, answer) = caller.raw(request, headers, body).await.unwrap();
        let data = &answer["data"];
        versions.extend(data["version"].as_u64());
        if let Some(text) = data["ciphertext"].as_str() {
            text.clone_into(&mut ciphertext);
        }
        let has_errors = answer["errors"]
            .as_array()
            .is_some_and(|errors| !errors.is_empty());
        let batch = data["batch_results"].as_array().map(Vec::len);
        all.push(json!([
            status,
            has_errors,
            data["data"],
            data["keys"],
            data["plaintext"],
            data["key_version"],
            data["options"],
            batch
        ]));
    }
    all
}

async fn start_vault(cluster: &Cluster) -> (Caller, Process) {
    // Vault also takes the next port.
    let [address, _] = ports::free().map(|port| format!("127.0.0.1:{port}"));
    let mut command = Command::new("vault");
    command.args([
        "server",
        "-dev",
        "-dev-no-store-token",
        "-dev-root-token-id=root",
        "-dev-listen-address",
        &address,
    ]);
    let server = Process::spawn(&mut command, &cluster.folder().join("vault.log")).unwrap();
    let vault = Caller {
        address,
        token: "root".to_owned(),
    };
    let is_ready = || async {
        let answer = vault
            .raw("GET secret/config", "Host: localhost\r\n", "")
            .await;
        answer.ok().filter(|(status, _)| *status == 200)
    };
    wait::until("Vault", TIMEOUT, is_ready).await.unwrap();
    (vault, server)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs vault"]
async fn the_recipe_of_the_manual_copies_a_mount_with_its_types() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let ((vault, _server), ours) = (start_vault(&cluster).await, served.caller("billing"));
    let data = json!({ "debug": false, "port": 5432, "pin": "0042", "flag": "true", "ratio": 0.5, "hosts": ["a"], "id": i64::MAX, "data": { "a/b": null }, "pem": "a\nb\n" });
    for path in ["a", "a/b%20c/d", "deleted", "z"] {
        vault
            .ok(
                &format!("PUT secret/data/billing/{path}"),
                json!({ "data": data }),
            )
            .await;
    }
    vault
        .ok("DELETE secret/data/billing/deleted", Json::Null)
        .await;

    let page = include_str!("../../../../docs/guides/vault-migration.md");
    let recipe = page
        .split("```")
        .find_map(|block| block.strip_prefix("bash\n"))
        .unwrap();
    let recipe = recipe
        .replace("127.0.0.1:8200", &served.address)
        .replace("/run/kvagent/", "");
    let mut shell = tokio::process::Command::new("bash");
    shell
        .args(["-c", &recipe])
        .current_dir(served.agent.join(""))
        .env("HOME", served.agent.join(""))
        .env("VAULT_ADDR", format!("http://{}", vault.address))
        .env("VAULT_TOKEN", &vault.token);
    assert!(
        run(&mut shell)
            .await
            .success()
            .contains("skipped billing/deleted")
    );
    for path in ["a", "a/b%20c/d", "z"] {
        // Vault has rounded the large number.
        let path = format!("billing/{path}");
        assert_eq!(ours.fields(&path).await, vault.fields(&path).await);
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: needs vault"]
async fn the_agent_answers_as_vault_does() {
    let (cluster, _) = prepared(1).await;
    let served = Served::on(&cluster, "n1").await;
    let (vault, _server) = start_vault(&cluster).await;
    vault
        .ok("POST sys/mounts/transit", json!({ "type": "transit" }))
        .await;
    vault.ok("POST transit/keys/billing-data", Json::Null).await;

    let both = answers(&served.caller("billing"))
        .await
        .into_iter()
        .zip(answers(&vault).await);
    let differences = SAME
        .lines()
        .zip(both)
        .filter(|(_, (ours, theirs))| ours != theirs);
    let differences: Vec<_> = differences
        .map(|(line, (ours, theirs))| format!("{line}\n  {ours}\n  Vault: {theirs}"))
        .collect();
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}
