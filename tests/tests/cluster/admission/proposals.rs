//! A proposal stays as it was made, and needs the rights of its proposer and its approver.

use super::{User, start};

pub(super) const EDITOR: &str = "--deny write:app/ --allow read:app/ --allow read,write:changes/app/ --allow write:approvals/app/";

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn only_a_rule_that_names_approvals_grants_them_against_a_deny() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/limit 100").await;
    let olga = User::with(&cluster, "olga", "--allow read,write: --deny write:app/").await;
    let name = olga.ok("change propose app/limit 1").await;
    olga.refused(
        &format!("change approve {name} --emergency x"),
        "may not write app/limit",
    )
    .await;
    assert_eq!(
        admin.run("can olga write approvals/app/limit").await.code,
        Some(1)
    );
    // Writing a key is not deleting it.
    admin.ok("put other/key 1").await;
    let deletion = olga.ok("change propose other/key --delete").await;
    olga.refused(
        &format!("change approve {deletion} --emergency x"),
        "may not delete",
    )
    .await;

    let ann = User::with(
        &cluster,
        "ann",
        &format!("{EDITOR} --deny write:emergency/app/"),
    )
    .await;
    let own = ann.ok("change propose app/limit 2").await;
    ann.refused(
        &format!("change approve {own} --emergency x"),
        "emergency/app/",
    )
    .await;
    assert_eq!(
        admin.run("can ann write emergency/app/limit").await.code,
        Some(1)
    );
    assert_eq!(admin.ok("get app/limit").await, "100");
    let audit = admin.ok("-o json audit tail --from 1").await;
    assert!(
        !audit
            .lines()
            .any(|line| line.contains("Approve") && line.contains("\"allowed\":true")),
        "{audit}"
    );

    admin.ok("can ann write approvals/app/limit").await;
    let dora = User::with(
        &cluster,
        "dora",
        "--allow read,write: --deny write:approvals/app/",
    )
    .await;
    dora.refused(&format!("change approve {name}"), "approvals/app/")
        .await;
    ann.ok(&format!("change approve {name}")).await;
    ann.refused("change list", "add the prefix").await;
    assert!(
        ann.ok("change list app --all")
            .await
            .contains("client/ann (proposed by client/olga)")
    );
    let stale = ann.run(&format!("change show {own}")).await;
    assert!(
        stale.stderr.contains("app/limit has changed since"),
        "{stale:?}"
    );
    let bob = User::with(&cluster, "bob", EDITOR).await;
    let own = bob.ok("change propose app/limit 3").await;
    admin.ok("can bob write emergency/app/limit").await;
    bob.ok(&format!("change approve {own} --emergency outage"))
        .await;
    admin
        .refused(&format!("delete changes/{own}"), "stays a finding")
        .await;
    let finding = admin.finding("emergency-change", &own).await;
    assert!(
        finding["description"].as_str().unwrap().contains("outage"),
        "{finding}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_proposal_is_never_edited_and_stays_in_its_prefix() {
    let (cluster, admin) = start(1).await;
    admin.ok("put app/t 30 --type integer").await;
    let ann = User::with(
        &cluster,
        "ann",
        &format!("{EDITOR} --allow delete:changes/"),
    )
    .await;
    let name = ann.ok("change propose app/t 63").await;
    let key = format!("changes/{name}");
    let stored = ann.ok(&format!("-o raw get {key}")).await;
    for edited in [
        stored.replace(":63", ":9999"),
        stored.clone(),
        "text".to_owned(),
    ] {
        ann.refused(
            &format!("put {key} {edited} --type text"),
            "cannot be edited",
        )
        .await;
    }
    ann.refused(
        &format!("put {key} {}", stored.replace("proposed", "approved")),
        "only `kvctl change approve`",
    )
    .await;
    ann.refused(&format!("delete {key}"), "reject it first")
        .await;
    ann.refused(
        &format!(
            "put changes/app/other {}",
            stored.replace("app/t", "bank/t")
        ),
        "not under app",
    )
    .await;
    ann.refused(
        &format!(
            "put changes/app/other {}",
            stored.replace("app/t", "apple/t")
        ),
        "may not propose",
    )
    .await;
    let mut etcd = cluster.etcd().unwrap().client().await.unwrap();
    let refused = etcd
        .put(key.as_str(), stored.replace(":63", ":9999"), None)
        .await
        .unwrap_err();
    assert!(
        refused.to_string().contains("cannot be edited"),
        "{refused}"
    );

    admin.ok(&format!("change reject {name}")).await;
    assert!(
        admin
            .ok("change list --all")
            .await
            .contains("proposed by client/ann")
    );
    ann.ok(&format!("delete {key}")).await;
    ann.refused(
        &format!("put {key} {}", stored.replace(":63", ":9999")),
        "used before",
    )
    .await;

    // It acts only with the rights that its author still has.
    let name = ann.ok("change propose app/t 64").await;
    admin.ok("grant remove ann ann").await;
    admin
        .refused(
            &format!("change approve {name}"),
            "client/ann may not propose",
        )
        .await;
    let finding = admin
        .finding("record-invalid", &format!("changes/{name}"))
        .await;
    admin
        .ok(finding["solution"]
            .as_str()
            .unwrap()
            .trim_start_matches("kvctl "))
        .await;
    assert_eq!(admin.ok("get app/t").await, "30");
}
