//! Applications that keep their mounts and their way to log in.

use std::fs;

use serde_json::{Value as Json, json};

use super::{Caller, PASSWORD, Served, TOKENS, prepared};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_login_lasts_until_it_is_revoked_or_its_credential_is_replaced() {
    let (cluster, _) = prepared(1).await;
    let mut served = Served::with(&cluster, "n1", "role_id = 'viewer'").await;
    let (anyone, viewer) = (served.caller("missing"), served.caller("viewer"));
    let (login, lookup) = ("POST auth/apps/login", "GET auth/token/lookup-self");
    let body = |role: &str, secret: &str| json!({ "role_id": role, "secret_id": secret });
    let log_in = async || {
        let (_, answer) = anyone.call(login, body("viewer", &viewer.token)).await;
        let token = answer["auth"]["client_token"].as_str().unwrap().to_owned();
        Caller {
            token,
            ..anyone.clone()
        }
    };
    let (kept, revoked) = (log_in().await, log_in().await);
    for wrong in [
        body("other", &viewer.token),
        body("viewer", "x"),
        body("viewer", &kept.token),
    ] {
        anyone
            .fails(login, wrong, 400, "invalid role or secret ID")
            .await;
    }
    kept.fails(
        "GET secret/data/billing/db",
        Json::Null,
        403,
        "reveal = true",
    )
    .await;
    let mut mistyped = kept.clone();
    mistyped.token.replace_range(4..36, &"0".repeat(32));
    mistyped
        .fails(lookup, Json::Null, 403, "invalid token")
        .await;

    revoked.ok("POST auth/token/revoke-self", Json::Null).await;
    for is_restarted in [false, true] {
        if is_restarted {
            served.start().await;
        }
        revoked
            .fails(lookup, Json::Null, 403, "invalid token")
            .await;
        for caller in [&kept, &viewer] {
            // With 0, Vault's agent would log in every second.
            assert!(caller.ok(lookup, Json::Null).await["ttl"].as_u64() > Some(3_600));
        }
    }
    fs::remove_dir_all(served.agent.join("state/vault")).unwrap();
    served.start().await;
    revoked
        .fails(lookup, Json::Null, 403, "invalid token")
        .await;
    let kept = log_in().await;
    fs::remove_file(served.agent.join("viewer.token")).unwrap();
    served.start().await;
    kept.fails(lookup, Json::Null, 403, "invalid token").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn mounts_have_any_name_and_prefix() {
    let (cluster, _) = prepared(1).await;
    let mounts =
        "kv_mounts = { 'team/kv' = 'billing/', shop = 'shop/' }\ntransit_mounts = ['crypto']";
    let served = Served::with_settings(&cluster, "n1", &format!("{mounts}{TOKENS}")).await;
    let caller = served.caller("billing");
    let ask = async |line| caller.ok(line, Json::Null).await;
    assert_eq!(
        ask("GET team/kv/data/db").await["data"]["password"],
        PASSWORD
    );
    assert_eq!(ask("LIST team/kv/metadata").await["keys"], json!(["db"]));
    assert_eq!(
        ask("GET sys/internal/ui/mounts/team/kv/db").await["path"],
        "team/kv/"
    );
    caller
        .ok(
            "POST crypto/encrypt/billing-data",
            json!({ "plaintext": "" }),
        )
        .await;
    for (line, status, words) in [
        ("GET shop/data/billing/db", 403, "needs a prefix"),
        ("GET secret/data/billing/db", 405, "kv_mounts"),
        ("DELETE team/kv/data", 400, "empty"),
    ] {
        caller.fails(line, Json::Null, status, words).await;
    }
}
