//! `secret list --known-to`, and what `identity revoke` says.

use holdfast_tests::operator::Operator;

use super::{listed, put, start};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_revocation_counts_secrets_and_names_the_certificates_that_the_leaver_may_have_kept() {
    let (_cluster, admin, _) = start().await;
    for key in ["shared/password", "shared/unseen"] {
        put(&admin, key, key).await.success();
    }
    admin.ok("role set web --allow read,reveal:shared/").await;
    let service = admin.create("identity issue webshop --role web").await;
    let leaver = admin
        .create("identity issue leaver --role admin --role web")
        .await;
    leaver.ok("secret get shared/password").await;
    let kept = give_certificates(&leaver).await;
    leaver.create("identity issue gone --role web").await;
    admin.ok("identity revoke gone --yes").await;

    let revoked = admin.run("identity revoke leaver --yes").await;
    for words in [
        "knows 1 secret;",
        "the audit log reaches back to 20",
        "--known-to leaver",
    ] {
        assert!(revoked.stderr.contains(words), "{revoked:?}");
    }
    end_certificates(&admin, &revoked.success(), &kept).await;
    service.ok("secret get shared/password").await;

    put(&admin, "shared/password", "new").await.success();
    let again = admin.json("identity revoke leaver --yes").await;
    assert_eq!(again["known_secrets"], 0);
    assert_eq!(again["certificates"], serde_json::json!([]));
}

/// Returns a certificate of `webshop`, and one of a machine.
pub(super) async fn give_certificates(leaver: &Operator) -> [Operator; 2] {
    let token = leaver.token("--role web --name pc").await;
    [
        leaver.create("identity issue webshop --role web").await,
        leaver
            .create(&format!("enroll --token {token} --name pc"))
            .await,
    ]
}

/// Runs the commands that a revocation has printed, which must be those for the kept certificates.
pub(super) async fn end_certificates(admin: &Operator, commands: &str, kept: &[Operator]) {
    assert_eq!(commands.lines().count(), kept.len(), "{commands}");
    for holder in kept {
        holder.ok("list shared/").await;
    }
    for line in commands.lines() {
        let command = line.split(" # ").next().unwrap().strip_prefix("kvctl ");
        admin.ok(&format!("{} --yes", command.unwrap())).await;
    }
    for holder in kept {
        let denied = holder.run("list shared/").await;
        assert!(denied.stderr.contains("revoked"), "{denied:?}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_known_value_is_found_also_if_the_version_that_was_seen_is_gone() {
    let (_cluster, admin, client) = start().await;
    admin
        .ok("role set shop --allow read,reveal,write:shop/ --allow read,write:changes/shop/")
        .await;
    let alice = admin.create("identity issue alice --role shop").await;
    let secrets = client.secrets();
    let destroy = async |key, revision| {
        admin
            .ok(&format!("secret destroy {key} --revision {revision} --yes"))
            .await
    };
    for (key, seen) in [("shop/first", "a"), ("shop/second", "b")] {
        let first = secrets.put(key, "a").await.unwrap().revision;
        let second = secrets.put(key, "b").await.unwrap().revision;
        let revision = if seen == "a" { first } else { second };
        alice
            .ok(&format!("secret get {key} --revision {revision}"))
            .await;
        admin
            .ok(&format!("rollback {key} --to {first} --yes"))
            .await;
        destroy(key, revision).await;
    }
    let ended = secrets.put("shop/changed", "a").await.unwrap().revision;
    alice.ok("secret get shop/changed").await;
    secrets.put("shop/changed", "b").await.unwrap();
    destroy("shop/changed", ended).await;

    alice.ok("put shop/was_plain 4711").await;
    secrets.put("shop/was_plain", "4711").await.unwrap();
    let proposed = put(&alice, "shop/proposed --propose -o json", "a").await;
    let name = proposed.json::<serde_json::Value>()["name"]
        .as_str()
        .unwrap()
        .to_owned();
    admin.ok(&format!("change approve {name}")).await;

    let keys = [
        "shop/first",
        "shop/proposed",
        "shop/second",
        "shop/was_plain",
    ];
    assert_eq!(listed(&admin, "--known-to alice", "key").await, keys);
    assert_eq!(
        listed(&admin, "--known-to alice", "certain").await,
        [true, true, false, true]
    );
    let of_approver = listed(&admin, "shop/proposed --known-to admin", "key").await;
    assert!(of_approver.is_empty(), "{of_approver:?}");
    let mistyped = admin.run("secret list --known-to alise").await;
    assert!(
        mistyped.stderr.contains("no identity client/alise"),
        "{mistyped:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn the_list_tells_nothing_about_equal_values_to_a_caller_who_may_not_reveal() {
    let (_cluster, admin, client) = start().await;
    admin.ok("role set shop --allow read,reveal:shop/").await;
    admin
        .ok("role set auditor --allow list:shop/ --allow admin:audit")
        .await;
    let alice = admin.create("identity issue alice --role shop").await;
    let auditor = admin.create("identity issue auditor --role auditor").await;
    for (key, guess) in [("shop/right", "1234"), ("shop/wrong", "5678")] {
        client.secrets().put(key, "1234").await.unwrap();
        alice.ok(&format!("secret get {key}")).await;
        client.secrets().put(key, guess).await.unwrap();
    }
    assert_eq!(
        listed(&admin, "--known-to alice", "key").await,
        ["shop/right"]
    );
    assert_eq!(
        listed(&auditor, "--known-to alice", "certain").await,
        [false, false]
    );
    let denied = alice.run("secret list --known-to alice").await;
    assert!(denied.stderr.contains("admin:audit"), "{denied:?}");
}
