//! How a password ends: its destruction, the removal of its plaintext, and the remarks that the nodes make on a write.

use std::time::Duration;

use holdfast_client::{
    Client, DestroyOptions, Key, KeyRange, RevealOptions, Revision, Value, WatchItem, WatchOptions,
    rollout::NewRollout,
};
use holdfast_tests::{
    harness::{
        Cluster,
        program::{ProgramOutput, kvctl_with_input},
    },
    operator::Operator,
    recovery,
};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng};

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destruction_reaches_exactly_the_versions_of_overrides_with_its_value() {
    let (_cluster, _, client) = start().await;
    let secrets = client.secrets();
    for seed in 0..12 {
        let mut random = StdRng::seed_from_u64(seed);
        let keys =
            ["", "@node:a", "@role:b", "_length"].map(|end| format!("s{seed}/password{end}"));
        let mut versions: Vec<(&String, Revision, String)> = Vec::new();
        for round in 0..8 {
            let key = &keys[if round == 0 {
                0
            } else {
                random.random_range(0..keys.len())
            }];
            let value = format!("value {}", random.random_range(0..3));
            let written = secrets.put(key.as_str(), value.clone()).await.unwrap();
            versions.push((key, written.revision, value));
        }
        let revision = random.random_bool(0.5).then_some(versions[0].1);
        let is_named = |key: &String, at| *key == keys[0] && revision.is_none_or(|it| it == at);
        let named = versions.iter().filter(|(key, at, _)| is_named(key, *at));
        let leaked = Vec::from_iter(named.map(|(.., value)| value));

        let options = DestroyOptions {
            revision,
            ..DestroyOptions::default()
        };
        secrets.destroy(keys[0].as_str(), options).await.unwrap();

        for (key, at, value) in &versions {
            let is_gone = is_named(key, *at) || (key.contains('@') && leaked.contains(&value));
            let options = RevealOptions {
                revision: Some(*at),
                ..RevealOptions::default()
            };
            let revealed = secrets.reveal_with(key.as_str(), options).await;
            assert_eq!(revealed.is_err(), is_gone, "seed {seed}: {key} at {at}");
        }
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_destruction_compares_overrides_only_for_a_caller_who_may_reveal() {
    let (_cluster, admin, client) = start().await;
    for key in ["a/pin", "b/pin", "c/pin"] {
        for (end, value) in [
            ("", "1234"),
            ("@node:same", "1234"),
            ("@node:other", "5678"),
        ] {
            client
                .secrets()
                .put(format!("{key}{end}"), value)
                .await
                .unwrap();
        }
    }
    admin
        .ok("put a/pin@node:plain 1234 --replace-secret --type text")
        .await;
    let proposed = vec![(Key::new("a/pin@role:late").unwrap(), "1234".into())];
    let changes = client.changes();
    let proposal = changes.propose_with_secrets("a/", Vec::new(), proposed, "");
    let proposal = proposal.await.unwrap().to_string().replace("changes/", "");
    let destroyed = admin.run("secret destroy a/pin --yes").await;
    let approved = admin
        .run(&format!("change approve {proposal} --emergency test"))
        .await;
    approved.fails(1, &["destroyed"]);
    let history = admin.run("history a/pin@node:plain").await;
    assert!(!history.stdout.contains("1234"), "{history:?}");
    for words in ["override a/pin@node:same", "a/pin@node:other stays"] {
        assert!(destroyed.stderr.contains(words), "{destroyed:?}");
    }
    assert_eq!(keys(&client, "a/").await, ["a/pin@node:other"]);
    let audit = admin.ok("audit list -o json").await;
    assert!(audit.contains("comparison for a destruction"), "{audit}");

    admin
        .ok("role set cleaner --allow delete:b/ --allow delete:c/")
        .await;
    let cleaner = admin.create("identity issue cleaner --role cleaner").await;
    let refused = cleaner.run("secret destroy b/pin --yes").await;
    refused.fails(1, &["nothing was destroyed", "--overrides keep"]);
    assert_eq!(keys(&client, "b/").await.len(), 3);
    cleaner
        .ok("secret destroy b/pin --yes --overrides keep")
        .await;
    assert_eq!(keys(&client, "b/").await.len(), 2);
    cleaner
        .ok("secret destroy c/pin --yes --overrides destroy")
        .await;
    assert_eq!(keys(&client, "c/").await.len(), 0);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn forgetting_a_history_covers_overrides_and_proposals_and_nothing_else() {
    let (_cluster, admin, client) = start().await;
    for value in [8, 12] {
        client.put("app/word_min_length", value).await.unwrap();
    }
    for key in ["app/word", "app/word@node:a", "app/word@node:gone"] {
        client.put(key, LEAKED).await.unwrap();
    }
    client.delete("app/word@node:gone").await.unwrap();
    let open = propose(&client, "app/", "app/word", &format!("{LEAKED}!")).await;
    let deleted = propose(&client, "", "app/word@node:a", &format!("{LEAKED}?")).await;
    admin
        .ok(&format!("change reject {deleted} --reason no"))
        .await;
    client.delete(format!("changes/{deleted}")).await.unwrap();
    let other = propose(&client, "app/", "app/word_min_length", "16").await;

    let put = secret_put(&admin, "app/word", &[]).await;
    assert!(
        put.stderr.contains(&open) && put.stderr.contains(&deleted),
        "{put:?}"
    );
    assert!(!put.stderr.contains(&other), "{put:?}");
    assert!(replay(&client).await.contains(LEAKED));

    let put = secret_put(&admin, "app/word", &["--forget-history"]).await;
    assert!(
        put.stderr.contains("3 keys and 2 proposals") && !put.stderr.contains("warning"),
        "{put:?}"
    );
    assert!(!replay(&client).await.contains(LEAKED));
    for name in [open, deleted] {
        for command in ["get", "history"] {
            let shown = admin.run(&format!("{command} changes/{name}")).await;
            assert!(!shown.stdout.contains(LEAKED), "{shown:?}");
        }
    }
    for (key, revision) in [
        ("app/word", 3),
        ("app/word@node:a", 4),
        ("app/word@node:gone", 5),
    ] {
        let older = admin
            .run(&format!("secret get {key} --revision {revision}"))
            .await;
        older.fails(1, &["no longer kept"]);
    }
    assert_eq!(
        admin
            .ok("get app/word_min_length --revision 1")
            .await
            .trim(),
        "8"
    );
    admin.ok(&format!("change show {other}")).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn every_command_says_once_that_it_reverts_a_rollout() {
    let (cluster, admin, client) = start().await;
    let folder = cluster.folder();
    let (file, transaction) = (folder.join("new.toml"), folder.join("transaction.json"));
    std::fs::write(&file, "mode = 'urgent'").unwrap();
    for (number, command) in [
        "put KEY urgent",
        "delete KEY",
        "delete --prefix PREFIX --yes",
        "rollback KEY --to FIRST --yes",
        "secret generate KEY --replace",
        &format!("import {} --prefix PREFIX", file.display()),
        &format!("import {} --prefix PREFIX --dry-run", file.display()),
        &format!("txn {}", transaction.display()),
    ]
    .into_iter()
    .enumerate()
    {
        let (prefix, key) = (format!("r{number}/"), format!("r{number}/mode"));
        let first = client.put(key.as_str(), "first").await.unwrap().revision;
        client.put(key.as_str(), "old").await.unwrap();
        let put = serde_json::json!({ "then": [{ "put": key, "value": "urgent" }] });
        std::fs::write(&transaction, put.to_string()).unwrap();
        let service = client.config::<serde_json::Value>(&prefix).open();
        let _service = service.await.unwrap();
        let new = NewRollout {
            prefix: prefix.clone(),
            values: vec![(Key::new(&key).unwrap(), "new".into())],
            steps: vec!["100%".parse().unwrap()],
            wait: Duration::from_secs(3_600),
            note: String::new(),
        };
        client.rollouts().start(new).await.unwrap();

        let beside = admin.run(&format!("put {prefix}other 1")).await;
        assert!(!beside.stderr.contains("rollout"), "{beside:?}");
        let command = command.replace("KEY", &key).replace("PREFIX", &prefix);
        let done = admin
            .run(&command.replace("FIRST", &first.to_string()))
            .await;
        assert_eq!(
            done.stderr.matches("reverts the whole rollout").count(),
            1,
            "{command}: {done:?}"
        );
        done.success();
    }
}

async fn start() -> (Cluster, Operator, Client) {
    let cluster = Cluster::of(1).await.unwrap();
    let (admin, client) = (Operator::of(&cluster), cluster.client().await.unwrap());
    let shares = cluster.folder().join("shares");
    recovery::set_up(&admin.context, &shares).await.unwrap();
    (cluster, admin, client)
}

async fn secret_put(operator: &Operator, key: &str, options: &[&str]) -> ProgramOutput {
    let arguments = [&["secret", "put", key, "-"], options].concat();
    kvctl_with_input(&operator.context, &arguments, b"a new one").await
}

/// Returns the name of the proposal.
async fn propose(client: &Client, prefix: &str, key: &str, value: &str) -> String {
    let values = vec![(Key::new(key).unwrap(), Some(Value::from(value)))];
    let proposal = client.changes().propose(prefix, values, "").await.unwrap();
    proposal.to_string().replacen("changes/", "", 1)
}

async fn keys(client: &Client, prefix: &str) -> Vec<String> {
    let all = client.range_all(KeyRange::prefix(prefix), Default::default());
    let entries = all.await.unwrap().entries;
    entries.iter().map(|entry| entry.key.to_string()).collect()
}

/// The texts that a watch of everything gets from the first revision on.
async fn replay(client: &Client) -> String {
    let last = client.put("end", 1).await.unwrap().revision.get();
    let options = WatchOptions {
        from: Revision::new(1),
        previous: true,
        ..WatchOptions::default()
    };
    let (mut watch, mut seen) = (client.watch(KeyRange::all(), options), String::new());
    loop {
        let WatchItem::Events { revision, events } = watch.next().await.unwrap() else {
            continue;
        };
        for event in &events {
            let entries = event.previous.iter().chain([&event.entry]);
            seen.extend(entries.filter_map(|entry| entry.value.as_ref()?.as_str()));
        }
        if revision >= last {
            return seen;
        }
    }
}

const LEAKED: &str = "correct-horse-4711";
