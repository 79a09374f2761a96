//! The preview of an approval names a problem exactly if the approval then fails, and changes nothing.

use holdfast_client::{
    Client, ConfigSchema, Key, ReadError, Secret, StoredChange, Value, kv::DestroyOptions,
};
use holdfast_tests::{nightly, scenario};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::SliceRandom as _};
use serde_json::json;

use super::{User, proposals::EDITOR, start};

/// What can happen around a proposal.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Event {
    KeyComesAndGoes,
    OtherKeyChanges,
    KeyChanges,
    SecretIsDestroyed,
    SchemaRefuses,
    AuthorLosesRole,
    AuthorRegainsRole,
}

const EVENTS: [Event; 7] = [
    Event::KeyComesAndGoes,
    Event::OtherKeyChanges,
    Event::KeyChanges,
    Event::SecretIsDestroyed,
    Event::SchemaRefuses,
    Event::AuthorLosesRole,
    Event::AuthorRegainsRole,
];

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preview_agrees_with_the_approval_of_someone_who_is_no_administrator() {
    let seed = scenario::seed();
    eprintln!("seed {seed} (HOLDFAST_SEED)");
    let mut random = StdRng::seed_from_u64(seed);
    let (cluster, admin) = start(1).await;
    let admin = admin.client().await;
    let ann = User::with(&cluster, "ann", EDITOR).await.client().await;
    let bob = User::with(&cluster, "bob", EDITOR).await.client().await;

    let mut cases = Vec::from(EVENTS.map(|event| vec![event]));
    for _ in 0..nightly::or(20, 300) {
        let mut events = Vec::from(EVENTS);
        events.shuffle(&mut random);
        events.truncate(random.random_range(0..4));
        cases.push(events);
    }
    for (number, events) in cases.into_iter().enumerate() {
        let folder = format!("app/{number}/");
        let found = propose(&ann, &folder).await;
        for event in &events {
            event.happen(&admin, &folder, &found).await;
        }
        let problem = bob.changes().preview(&found).await.unwrap().problem;
        let afterwards = bob.changes().get(&found.key).await.unwrap();
        assert_eq!(afterwards.as_ref(), Some(&found), "{events:?}");
        match bob.changes().approve(&found).await {
            Ok(_) => assert!(problem.is_empty(), "{events:?}: {problem}"),
            Err(refusal) => assert!(
                !problem.is_empty() && refusal.to_string().contains(&problem),
                "{events:?}: {problem:?}, but {refusal}"
            ),
        }
        Event::AuthorRegainsRole
            .happen(&admin, &folder, &found)
            .await;
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preview_needs_only_the_right_to_read_the_proposal() {
    let (cluster, admin) = start(1).await;
    let ann = User::with(&cluster, "ann", EDITOR).await.client().await;
    let found = propose(&ann, "app/").await;
    let reader = User::with(
        &cluster,
        "rita",
        "--allow read:app/ --allow read:changes/app/",
    )
    .await;
    for client in [&ann, &reader.client().await] {
        let preview = client.changes().preview(&found).await.unwrap();
        assert!(preview.problem.is_empty(), "{preview:?}");
    }
    let records = admin.ok("audit report").await;
    assert!(!records.contains("denied"), "{records}");

    let name = found.key.to_string().replacen("changes/", "", 1);
    let approve = format!("change approve {name}");
    reader.refused(&approve, "--allow 'write:").await;

    admin.ok("grant remove ann ann").await;
    let shown = reader.run(&format!("change show {name}")).await;
    assert!(
        shown.stderr.contains("client/ann may not propose"),
        "{shown:?}"
    );
    let stranger = User::with(&cluster, "stranger", "--allow read:app/").await;
    let refused = stranger.client().await.changes().preview(&found).await;
    assert!(
        matches!(refused, Err(ReadError::Denied { .. })),
        "{refused:?}"
    );
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_preview_agrees_with_the_approval_for_all_rights_to_write_and_delete() {
    let (cluster, admin) = start(1).await;
    let admin = admin.client().await;
    let ann = User::with(&cluster, "ann", EDITOR).await.client().await;
    let rights = [
        ("read:app/", false, false),
        ("write:app/", true, false),
        ("delete:app/", false, true),
        ("write,delete:app/", true, true),
        ("write:approvals/app/", true, true),
    ];
    for (number, (rule, may_write, may_delete)) in rights.into_iter().enumerate() {
        let rules = format!("--allow read:changes/app/ --allow {rule}");
        let approver = User::with(&cluster, &format!("user{number}"), &rules).await;
        let changes = approver.client().await.changes();
        for (value, is_allowed) in [(Some(Value::Integer(2)), may_write), (None, may_delete)] {
            let key = Key::new("app/limit").unwrap();
            admin.put(key.clone(), 1).await.unwrap();
            let proposed = ann.changes().propose("app/", vec![(key, value)], "").await;
            let found = changes.get(&proposed.unwrap()).await.unwrap().unwrap();
            let preview = changes.preview(&found).await.unwrap();
            let approved = changes.approve(&found).await;
            assert_eq!(
                (!preview.is_denied, approved.is_ok()),
                (is_allowed, is_allowed),
                "{rule}: {approved:?}"
            );
        }
    }
}

async fn propose(author: &Client, folder: &str) -> StoredChange {
    let key = |name: &str| Key::new(format!("{folder}{name}")).unwrap();
    let values = vec![(key("limit"), Some(Value::Integer(100)))];
    let secrets = vec![(key("password"), Secret::from("hunter2"))];
    let changes = author.changes();
    let proposed = changes.propose_with_secrets(folder, values, secrets, "");
    changes
        .get(&proposed.await.unwrap())
        .await
        .unwrap()
        .unwrap()
}

impl Event {
    async fn happen(self, admin: &Client, folder: &str, found: &StoredChange) {
        let key = |name: &str| Key::new(format!("{folder}{name}")).unwrap();
        let access = admin.access();
        match self {
            Self::KeyComesAndGoes => {
                admin.put(key("limit"), 1).await.unwrap();
                admin.delete(key("limit")).await.unwrap();
            }
            Self::OtherKeyChanges => {
                admin.put(key("other"), 1).await.unwrap();
            }
            Self::KeyChanges => {
                admin.put(key("limit"), 1).await.unwrap();
            }
            Self::SecretIsDestroyed => {
                let secret = found.change.secret_keys(&found.key).unwrap().remove(0);
                let options = DestroyOptions::default();
                admin.secrets().destroy(secret, options).await.unwrap();
            }
            Self::SchemaRefuses => {
                let limit = json!({ "properties": { "limit": { "maximum": 50 } } });
                let schema = ConfigSchema::new(folder, "web", "1", limit);
                let record = Value::Json(schema.to_json());
                admin.put(schema.key().unwrap(), record).await.unwrap();
            }
            Self::AuthorLosesRole => access
                .change_grant("client/ann", &[], &["ann"])
                .await
                .unwrap(),
            Self::AuthorRegainsRole => access
                .change_grant("client/ann", &["ann"], &[])
                .await
                .unwrap(),
        }
    }
}
