//! Keys with an `@` in `kvctl put` and `kvctl change propose`.

use holdfast_client::Value;
use holdfast_tests::{harness::Cluster, operator::Operator, recovery};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_override_takes_the_type_of_its_key() {
    let cluster = Cluster::of(1).await.unwrap();
    let (operator, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    for (key, value, text, expected) in [
        (
            "app/debug",
            Value::Boolean(true),
            "false",
            Value::Boolean(false),
        ),
        ("/app/port", Value::Integer(80), "81", Value::Integer(81)),
        (
            "app/hosts",
            Value::from(vec!["a"]),
            "b",
            Value::from(vec!["b"]),
        ),
        ("app/zip", Value::from("a"), "1", Value::from("1")),
        (
            "app/none",
            Value::Json("null".to_owned()),
            "a",
            Value::from("a"),
        ),
    ] {
        client.put(key, value).await.unwrap();
        let key = format!("{key}@node:web1");
        operator.ok(&format!("put {key} {text}")).await;
        assert_eq!(
            *client.get(key.as_str()).await.unwrap().unwrap().value(),
            expected
        );
    }
    let refused = operator.run("put app/debug@role:web nope").await;
    refused.fails(2, &["app/debug has the type boolean"]);
    operator.ok("put app/debug@role:web nope --type text").await;
    operator.ok("put app/debug@role:web still").await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_stray_at_sign_and_a_plain_override_of_a_secret_are_refused() {
    let cluster = Cluster::of(1).await.unwrap();
    let (operator, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    let shares = cluster.folder().join("shares");
    recovery::set_up(&operator.context, &shares).await.unwrap();
    client.secrets().put("app/pin", "1234").await.unwrap();
    for command in ["put", "put --type text", "change propose"] {
        for key in [
            "app/a@web3",
            "app/a@node:",
            "app/a@role:b/c",
            "app/@node:b",
            "app/a@b/c",
        ] {
            let refused = operator.run(&format!("{command} {key} 1")).await;
            refused.fails(2, &[key, "nothing was written"]);
        }
        let refused = operator.run(&format!("{command} app/pin@node:b 1")).await;
        refused.fails(1, &["kvctl secret put 'app/pin@node:b'"]);
    }
    assert_eq!(operator.json("list app/").await["count"], 1);

    operator.ok("put app/pin@node:b 1 --replace-secret").await;
    client.put("app/pin@node:c", "1").await.unwrap_err();
    client.put("users/me@example.com", "a").await.unwrap();
    let written = operator.run("put users/me@example.com b").await;
    assert!(!written.stderr.contains("warning"), "{written:?}");
    written.success();
    operator.ok("put users/me@example.com@node:b c").await;
}
