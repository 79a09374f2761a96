//! A client of Vault cannot turn a plain placeholder into a plain password.

use serde_json::json;

use super::{Served, prepared};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_password_in_place_of_a_placeholder_is_refused() {
    let (cluster, _) = prepared(1).await;
    let client = cluster.client().await.unwrap();
    let served = Served::on(&cluster, "n1").await;
    let caller = served.caller("billing");
    let put = "PUT secret/data/billing/mail";
    let body = |password: &str| json!({ "data": { "host": "mail2", "password": password } });
    client.put("billing/mail/host", "changeme").await.unwrap();
    let stored = async |key: &str| client.get(key).await.unwrap().unwrap().value().clone();

    for placeholder in ["", "${PASSWORD}", "changeme"] {
        client
            .put("billing/mail/password", placeholder)
            .await
            .unwrap();
        let advice = "kvctl secret put billing/mail/password";
        caller.fails(put, body("hunter2"), 400, advice).await;
        assert_eq!(stored("billing/mail/password").await, placeholder.into());
        assert_eq!(stored("billing/mail/host").await, "changeme".into());
    }
    caller.ok(put, body("changeme")).await;
    assert_eq!(stored("billing/mail/host").await, "mail2".into());

    // Someone has chosen plaintext for this password.
    client
        .put("billing/mail/password", "hunter1")
        .await
        .unwrap();
    caller.ok(put, body("hunter2")).await;
    assert_eq!(stored("billing/mail/password").await, "hunter2".into());
}
