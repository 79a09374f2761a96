//! The first copy.

use etcd_client::{DeleteOptions, PutOptions};
use holdfast_client::limits::{KEY_BYTES, VALUE_BYTES};
use holdfast_tests::recovery;
use rustix::process::Signal;
use serde_json::{Value, json};

use super::{Import, Stores};

#[tokio::test]
async fn keys_and_values_are_copied_byte_for_byte() {
    let mut stores = Stores::start().await;
    for bytes in [
        &b"/service//a/"[..],
        b"\0",
        b"\0\0",
        b"\xff\xff",
        b"007",
        b" 1.0\n",
        &[b'k'; KEY_BYTES],
    ] {
        stores.put(bytes, bytes).await;
    }
    stores.put("empty", "").await;
    stores.put_many("many/", 1200, "1").await;

    let planned = stores.copy(&["--dry-run"]).await.success();
    assert!(planned.contains("1208 added"), "{planned}");
    assert_eq!(stores.count().await, 0);
    stores.copy(&[]).await.success();
    stores.assert_equal().await;
    let again = stores.copy(&[]).await.success();
    assert!(again.contains(" 0 added, 0 changed, 0 deleted"), "{again}");
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn large_values_are_split_into_smaller_pages_and_transactions() {
    let mut stores = Stores::start().await;
    let value = "v".repeat(VALUE_BYTES);
    for key in 0..17 {
        stores.put(key.to_string(), &*value).await;
    }
    stores.copy(&[]).await.success();
    assert_eq!(stores.count().await, 17);
    assert!(stores.value("9").await == Some(value));
    assert!(stores.copy(&[]).await.success().contains(" 0 added"));
}

#[tokio::test]
async fn all_problems_are_named_before_anything_is_written() {
    let mut stores = Stores::start().await;
    stores.put_many("a/", 600, "1").await;
    stores.put("bad/large", vec![0; VALUE_BYTES + 1]).await;
    stores
        .put(format!("bad/{}", "k".repeat(KEY_BYTES)), "")
        .await;
    for key in [
        "secret",
        "schemas/a",
        "holdfast/services/a",
        "holdfast/transit/a",
        "taken",
    ] {
        stores.put(key, "hunter2").await;
    }
    let shares = stores.cluster.folder().join("shares");
    recovery::set_up(&stores.cluster.context_file(), &shares)
        .await
        .unwrap();
    stores
        .kvctl(&["secret", "generate", "secret"])
        .await
        .success();
    for key in ["taken", "unrelated"] {
        stores.target.put(key, "mine", None).await.unwrap();
    }

    let refused = stores.copy(&[]).await;
    assert!(!refused.stderr.contains("hunter2"));
    refused.fails(
        1,
        &[
            "7 keys",
            "bad/large: ",
            "1028 bytes",
            "secret: ",
            "schemas/a: ",
            "holdfast/services/a: ",
            "holdfast/transit/a: ",
            "taken: ",
        ],
    );
    stores
        .copy(&["--overwrite"])
        .await
        .fails(1, &["6 keys", "is a secret"]);
    assert_eq!(stores.count().await, 2);

    let arguments = [
        "--overwrite",
        "--exclude=bad",
        "--exclude=s*",
        "--exclude=holdfast",
    ];
    let copied = stores.copy(&arguments).await;
    assert!(copied.stderr.contains("taken: the import replaces"));
    assert!(copied.success().contains("6 excluded, 1 only in Holdfast"));
    assert_eq!(stores.value("taken").await.unwrap(), "hunter2");
    assert_eq!(stores.value("unrelated").await.unwrap(), "mine");
}

#[tokio::test]
async fn a_key_with_a_lease_in_holdfast_is_not_overwritten() {
    let mut stores = Stores::start().await;
    stores.put("address", "theirs").await;
    let lease = stores.target.lease_grant(600, None).await.unwrap().id();
    let options = Some(PutOptions::new().with_lease(lease));
    stores.target.put("address", "mine", options).await.unwrap();
    let refused = stores.copy(&["--overwrite"]).await;
    refused.fails(1, &["address: it has a lease"]);
    assert_eq!(stores.value("address").await.unwrap(), "mine");
}

#[tokio::test]
async fn leased_keys_are_reported_and_never_become_permanent() {
    let mut stores = Stores::start().await;
    let lease = format!("{:016x}", stores.put_leased("lock").await);
    stores.put("later", "1").await;
    let summary: Value = stores.copy(&["-o", "json"]).await.json();
    assert_eq!(
        summary["leases"],
        json!([{ "id": lease, "keys": 1, "first_key": "lock" }])
    );
    assert_eq!(stores.count().await, 1);

    let mut import = stores.follow(&[]).await;
    import.says(&format!("{lease}: lock")).await;
    stores.put_leased("new").await;
    stores.put_leased("later").await;
    stores.wait_for("later", None).await;
    assert_eq!(stores.count().await, 0);
    import.0.signal(Signal::INT);
    import.exits(0, "stop their owners").await;
}

#[tokio::test]
async fn copy_has_one_revision_although_etcd_changes() {
    let (mut stores, mut import) = paused_copy().await;
    stores.put(LAST, "new").await;
    import.0.signal(Signal::CONT);
    import.exits(0, "run the import again").await;
    assert_eq!(stores.value(LAST).await.unwrap(), "old");
}

#[tokio::test]
async fn copy_starts_again_after_a_compaction() {
    let (mut stores, mut import) = paused_copy().await;
    let revision = stores.put(FIRST, "new").await;
    stores.source.compact(revision, None).await.unwrap();
    import.0.signal(Signal::CONT);
    import.exits(0, "safe to switch").await;
    stores.assert_equal().await;
}

#[tokio::test]
async fn write_of_another_client_during_the_copy_is_kept() {
    let (mut stores, mut import) = paused_copy().await;
    stores.target.put(LAST, "mine", None).await.unwrap();
    import.0.signal(Signal::CONT);
    import.exits(1, "another client changed").await;
    assert_eq!(stores.value(LAST).await.unwrap(), "mine");
}

#[tokio::test]
async fn killed_copy_can_be_repeated_and_asks_before_it_deletes() {
    let (mut stores, mut import) = paused_copy().await;
    import.0.kill();
    stores.source.delete(FIRST, None).await.unwrap();
    stores.put("k0001", "new").await;
    stores.copy(&[]).await.fails(2, &[FIRST, "--yes"]);
    stores.copy(&["--yes"]).await.success();
    stores.assert_equal().await;
}

#[tokio::test]
async fn keys_imported_with_force_and_a_note_are_recognized() {
    let mut stores = Stores::start().await;
    stores.put("a", "1").await;
    stores.copy(&["--force", "--note=move"]).await.success();
    stores.put("a", "2").await;
    stores.copy(&[]).await.success();
    stores.assert_equal().await;
}

/// An import that has written its first keys and has not read the last page.
async fn paused_copy() -> (Stores, Import) {
    let mut stores = Stores::start().await;
    stores.put_many("k", 4000, "old").await;
    for _ in 0..20 {
        let mut import = stores.spawn(&["--no-follow"]);
        stores.wait_for(FIRST, Some("old")).await;
        import.0.signal(Signal::STOP);
        if stores.count().await < 2000 {
            return (stores, import);
        }
        import.0.signal(Signal::CONT);
        import.exits(0, "4000 added").await;
        let all = Some(DeleteOptions::new().with_prefix());
        stores.target.delete("k", all).await.unwrap();
    }
    panic!("the import was never paused in time");
}

const FIRST: &str = "k0000";
const LAST: &str = "k3999";
