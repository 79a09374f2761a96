//! A leased key is not a stored setting: no change of the settings deletes it, or brings it back without its lease.

use std::{fs, time::Duration};

use holdfast_client::{
    Client, Entry, Key, Lease, LockGuard, LockOptions, NewRollout, Operation, PutOptions,
    RangeOptions, RolloutStep, Secret, Transaction, Value,
    formats::{self, Format, ImportError, ImportPlan, Rest, Setting, Storage, Stored, Wanted},
};
use holdfast_model::proposal::ProposedChange;
use holdfast_tests::{
    harness::{Cluster, wait},
    operator::Operator,
    recovery,
};

struct Shop {
    cluster: Cluster,
    admin: Operator,
    client: Client,
}

impl Shop {
    async fn start() -> Self {
        let cluster = Cluster::of(1).await.unwrap();
        wait::until_upgraded(&cluster).await.unwrap();
        let admin = Operator::of(&cluster);
        recovery::set_up(&admin.context, &cluster.folder().join("shares"))
            .await
            .unwrap();
        let client = cluster.client().await.unwrap();
        Self {
            cluster,
            admin,
            client,
        }
    }

    async fn lock(&self, name: &str) -> LockGuard {
        let options = LockOptions {
            ttl: TTL,
            ..LockOptions::default()
        };
        self.client.lock(name, options).await.unwrap()
    }

    /// Writes a key with a new lease.
    async fn publish(&self, key: &str, value: &str) -> Lease {
        let lease = self.client.grant_lease(TTL).await.unwrap();
        let options = PutOptions {
            lease: Some(lease.id()),
            ..PutOptions::default()
        };
        self.client.put_with(key, value, options).await.unwrap();
        lease
    }

    async fn put(&self, key: &str, value: i64) -> u64 {
        self.client.put(key, value).await.unwrap().revision.get()
    }

    /// Writes this many keys below `folder`.
    async fn fill(&self, folder: &str, keys: usize) {
        let keys = (0..keys).map(|number| Key::new(format!("{folder}{number:06}")).unwrap());
        for batch in Vec::from_iter(keys).chunks(500) {
            let puts = batch.iter().map(|key| Operation::put(key, 1));
            let puts = puts.fold(Transaction::new(), Transaction::then);
            self.client.transact(puts, "").await.unwrap();
        }
    }

    async fn entries(&self, prefix: &str) -> Vec<Entry> {
        let page = self.client.range_all(prefix, RangeOptions::default());
        page.await.unwrap().entries
    }

    async fn leased(&self, prefix: &str) -> Vec<Entry> {
        let mut entries = self.entries(prefix).await;
        entries.retain(|entry| entry.lease.is_some());
        entries
    }

    /// The names and values of the keys without a lease.
    async fn stored(&self, prefix: &str) -> Vec<(String, Option<Value>)> {
        let entries = self.entries(prefix).await.into_iter();
        let stored = entries.filter(|entry| entry.lease.is_none());
        let named = |entry: Entry| (entry.key.to_string().replacen(prefix, "", 1), entry.value);
        stored.map(named).collect()
    }

    fn file(&self, name: &str, content: &str) -> String {
        let path = self.cluster.folder().join(name);
        fs::write(&path, content).unwrap();
        path.display().to_string()
    }

    async fn back_up(&self) -> String {
        let made = self.admin.json("backup create").await;
        let (name, path) = (
            made["name"].as_str().unwrap(),
            self.cluster.folder().join("copy"),
        );
        let path = path.display().to_string();
        let fetch = format!("backup fetch {name} --out {path}");
        self.admin.ok(&fetch).await;
        path
    }
}

/// Each command returns its own prefix to an earlier state, in which other keys had a lease than now.
#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn settings_return_without_touching_or_reviving_leased_keys() {
    let shop = Shop::start().await;
    // With the number of keys that were added since.
    let commands = [
        ("rollback --prefix PREFIX --to THEN", 1),
        ("rollback --prefix PREFIX --to THEN", 600),
        ("backup restore BACKUP --prefix PREFIX --sync", 1),
        ("backup restore BACKUP --prefix PREFIX --sync", 600),
        ("import FILE --prefix PREFIX --sync --yes", 1),
        ("import FILE --prefix PREFIX --sync --yes", 600),
        ("import FILE --prefix PREFIX --sync --yes --secret taken", 1),
    ];
    let prefixes = Vec::from_iter((0..commands.len()).map(|number| format!("shop{number}/")));
    let (mut earlier, mut then) = (Vec::new(), 0);
    for prefix in &prefixes {
        let lock = shop.lock(&format!("{prefix}job")).await;
        let ended = shop.publish(&format!("{prefix}ended"), "a:1").await;
        let moved = shop.publish(&format!("{prefix}moved"), "a:1").await;
        earlier.push((lock, ended, moved));
        shop.put(&format!("{prefix}taken"), 1).await;
        then = shop.put(&format!("{prefix}port"), 1).await;
    }
    let backup = shop.back_up().await;
    for (lock, ended, moved) in earlier {
        lock.release().await.unwrap();
        ended.revoke().await.unwrap();
        moved.revoke().await.unwrap();
    }
    let file = shop.file("shop.json", r#"{"port": 1, "taken": 1}"#);

    for (prefix, (command, added)) in prefixes.iter().zip(commands) {
        shop.put(&format!("{prefix}port"), 2).await;
        shop.fill(&format!("{prefix}added/"), added).await;
        let _lock = shop.lock(&format!("{prefix}job")).await;
        let election = shop.client.election(format!("{prefix}leader"));
        let options = LockOptions {
            ttl: TTL,
            ..LockOptions::default()
        };
        let _leadership = election.campaign("b:1", options).await.unwrap();
        let mut leases = Vec::new();
        for name in ["moved", "new", "taken"] {
            leases.push(shop.publish(&format!("{prefix}{name}"), "b:1").await);
        }
        let leased = shop.leased(prefix).await;
        assert_eq!(leased.len(), 5);

        let command = command
            .replace("PREFIX", prefix)
            .replace("THEN", &then.to_string())
            .replace("BACKUP", &backup)
            .replace("FILE", &file);
        let preview = shop.admin.ok(&format!("{command} --dry-run")).await;
        for name in ["job", "leader", "ended", "moved", "new", "taken"] {
            let key = format!("{prefix}{name}");
            assert!(!preview.contains(&key), "{command}: {preview}");
        }
        let output = shop.admin.run(&command).await;
        let warns = output.stderr.contains(&format!("they are: {prefix}taken;"));
        assert_eq!(warns, command.starts_with("import"), "{output:?}");
        output.success();
        assert_eq!(shop.leased(prefix).await, leased, "{command}");
        let port = ("port".to_owned(), Some(Value::Integer(1)));
        assert_eq!(shop.stored(prefix).await, [port], "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn changes_that_name_a_leased_key_are_refused() {
    let shop = Shop::start().await;
    let stored = shop.put("shop/address", 1).await;
    let ended = shop.publish("shop/ended", "a:1").await;
    let leased = shop.put("shop/port", 1).await;
    ended.revoke().await.unwrap();
    let _lease = shop.publish("shop/address", "b:1").await;

    // As an earlier release proposes it.
    let address = shop.leased("shop/").await.remove(0);
    let keys = vec![(address.key, address.modified.get(), Some("c:1".into()))];
    let proposal = Value::Json(ProposedChange::new(keys, String::new()).to_json());
    let key = "changes/shop/0000000a";
    shop.client.put(key, proposal).await.unwrap();

    let before = shop.entries("shop/").await;
    let file = shop.file("shop.json", r#"{"port": 2, "address": "c:1"}"#);
    for command in [
        format!("rollback shop/address --to {stored}"),
        format!("rollback shop/ended --to {leased}"),
        format!("rollback shop/ended --to {leased} --dry-run"),
        format!("change propose --file {file} --prefix shop"),
        "change approve shop/0000000a --emergency test".to_owned(),
    ] {
        let output = shop.admin.run(&command).await;
        let is_refused = output.code != Some(0) && output.stderr.contains("has a lease");
        assert!(is_refused, "{command}: {output:?}");
        assert_eq!(shop.entries("shop/").await, before, "{command}");
    }
    let rollout = NewRollout {
        prefix: "shop/".to_owned(),
        values: vec![("shop/address".parse().unwrap(), "c:1".into())],
        steps: vec![RolloutStep::Instances(1)],
        wait: TTL,
        note: String::new(),
    };
    let refusal = shop.client.rollouts().start(rollout).await.unwrap_err();
    assert!(refusal.to_string().contains("has a lease"), "{refusal}");
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_import_spares_what_gets_a_lease_after_its_plan() {
    let shop = Shop::start().await;
    let document = formats::read(br#"{"port": 1}"#, Format::Json).unwrap();
    for (name, conflicts) in [("port", true), ("pin", true), ("old", true), ("new", false)] {
        let prefix = format!("{name}/");
        shop.put(&format!("{prefix}old"), 1).await;
        let mut wanted = Wanted::default();
        wanted.rest = Rest::DeleteSettings;
        wanted
            .add(&prefix, document.clone(), |_| Storage::Plaintext)
            .unwrap();
        let pin = Key::new(format!("{prefix}pin")).unwrap();
        wanted
            .settings
            .insert(pin, Setting::Secret(Secret::from("1234"), None));
        let plan = ImportPlan::new(&wanted, &Stored::read(&shop.client, &wanted).await.unwrap());

        let _lock = shop.lock(&format!("{prefix}job")).await;
        let _lease = shop.publish(&format!("{prefix}{name}"), "a:1").await;
        let leased = shop.leased(&prefix).await;
        match plan.apply(&shop.client, "").await {
            Err(ImportError::Changed { .. }) if conflicts => {}
            Ok(_) if !conflicts => {}
            other => panic!("{name}: {other:?}"),
        }
        assert_eq!(shop.leased(&prefix).await, leased, "{name}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn an_export_leaves_out_locks_and_names_other_leased_keys() {
    let shop = Shop::start().await;
    shop.put("shop/port", 1).await;
    let _lock = shop.lock("shop/job").await;
    let _lease = shop.publish("shop/address", "a:1").await;
    let output = shop.admin.run("export shop --format json").await;
    assert!(output.stderr.contains("contain: address;"), "{output:?}");
    let exported: serde_json::Value = output.json();
    assert_eq!(exported, serde_json::json!({ "address": "a:1", "port": 1 }));
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_deleted_prefix_keeps_its_locks_unless_it_is_their_name() {
    let shop = Shop::start().await;
    let _locks = (shop.lock("c/job").await, shop.lock("changes/job").await);
    let locks = shop.leased("c").await;
    let _lease = shop.publish("c/address", "a:1").await;
    for key in ["c/job/setting", "c/port", "changes/k", "changes/z"] {
        shop.put(key, 1).await;
    }
    // A record between ordinary keys, which the whole prefix leaves out.
    let proposal = shop.admin.ok("change propose shop/port 1").await;

    let preview = shop.admin.json("delete --prefix c* --dry-run").await;
    assert_eq!(preview["deleted"], 5);
    let output = shop.admin.run("delete --prefix c*").await;
    for words in ["5 keys deleted", "2 keys of locks"] {
        assert!(output.stderr.contains(words), "{output:?}");
    }
    assert_eq!(shop.leased("c").await, locks);
    let left = shop.stored("c").await;
    assert_eq!(left.len(), 1, "only {proposal} stays: {left:?}");

    assert_eq!(shop.admin.json("delete --prefix c").await["deleted"], 0);
    assert_eq!(shop.admin.json("delete --prefix c/job").await["deleted"], 1);
    assert_eq!(shop.entries("c/").await, []);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_prefix_is_not_deleted_without_the_right_to_list_it() {
    let shop = Shop::start().await;
    let _lock = shop.lock("shop/job").await;
    shop.put("shop/port", 1).await;
    let (admin, before) = (&shop.admin, shop.entries("shop/").await);
    admin.ok("role set cleaner --allow delete:shop/").await;
    let cleaner = admin.create("identity issue cleaner --role cleaner").await;
    let refused = cleaner.run("delete --prefix shop/").await;
    refused.fails(1, &["must list the keys", "may not list"]);
    assert_eq!(shop.entries("shop/").await, before);
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn locks_that_are_taken_during_a_change_survive() {
    let shop = Shop::start().await;
    let empty = shop.put("other", 1).await;
    let file = shop.file("shop.json", r#"{"port": 1}"#);
    for (round, command) in [
        "delete --prefix PREFIX".to_owned(),
        format!("rollback --prefix PREFIX --to {empty}"),
        format!("import {file} --prefix PREFIX --sync --yes"),
    ]
    .into_iter()
    .enumerate()
    {
        let prefix = format!("shop{round}/");
        let command = command.replace("PREFIX", &prefix);
        shop.fill(&prefix, 200).await;
        let mut locks = Vec::new();
        let contend = async {
            for number in 0..100 {
                // Between the keys of the settings.
                locks.push(shop.lock(&format!("{prefix}{number:06}-job")).await);
            }
        };
        tokio::join!(shop.admin.ok(&command), contend);
        assert_eq!(shop.leased(&prefix).await.len(), locks.len(), "{command}");
        assert!(shop.stored(&prefix).await.len() <= 1, "{command}");
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
#[ignore = "nightly: writes 80,000 keys"]
async fn a_prefix_that_is_deleted_in_steps_keeps_its_locks() {
    let shop = Shop::start().await;
    let _lock = shop.lock("shop/040000-job").await;
    let locks = shop.entries("shop/").await;
    for keys in [80_000, 80_001] {
        shop.fill("shop/", keys).await;
        let before = shop.put("other", 1).await;
        let deleted = shop.admin.json("delete --prefix shop").await;
        assert_eq!(deleted["deleted"], keys);
        assert_eq!(deleted["revision"] == before + 1, keys == 80_000);
        assert_eq!(shop.entries("shop/").await, locks);
    }
}

const TTL: Duration = Duration::from_secs(600);
