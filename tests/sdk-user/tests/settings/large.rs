//! Forms of settings with many keys, and keys with many parts.

use std::{collections::BTreeMap, ops::Range, time::Duration};

use holdfast_client::{
    Config, ConfigError, Key, LockOptions, Operation, SaveError, Secret, Transaction,
    testing::MemoryStore,
};
use serde_json::{Value as Json, json};

use crate::{Cluster, assert_refused, edit, open, remove};

type Numbers = BTreeMap<String, u8>;

async fn set(config: &Config<Numbers>, names: Range<usize>, value: u8) -> Result<u64, SaveError> {
    let change = |it: &mut Json| names.for_each(|name| it[name.to_string()] = json!(value));
    Ok(edit(config, change).await?.revision)
}

#[tokio::test]
async fn a_save_changes_2000_of_10000_keys_in_one_revision() {
    let cluster = Cluster::start().await;
    let mut filled = 0;
    for start in (0..10_000).step_by(2_000) {
        let keys = (start..start + 2_000).map(|name| Key::new(format!("app/{name}")).unwrap());
        let puts = keys.map(|key| Operation::put(&key, 1));
        let transaction = puts.fold(Transaction::new(), Transaction::then);
        filled = cluster
            .client
            .transact(transaction, "")
            .await
            .unwrap()
            .revision;
    }
    let config = cluster.open::<Numbers>("app/").await;
    assert_eq!(set(&config, 0..2_000, 2).await.unwrap(), filled + 1);
    assert_eq!(config.load().len(), 10_000);
    assert_eq!(config.load().values().filter(|it| **it == 2).count(), 2_000);
}

#[tokio::test]
async fn a_save_creates_as_many_keys_as_fit_into_a_transaction() {
    let cluster = Cluster::start().await;
    let config = cluster.open::<Numbers>("app/").await;
    assert_refused(
        set(&config, 0..2_048, 1).await,
        "the save changes 2048 keys, but can change only 2047",
    );
    set(&config, 0..2_047, 1).await.unwrap();
}

#[tokio::test]
async fn a_save_writes_more_secrets_than_a_batch_has() {
    let cluster = Cluster::start().await;
    let config = cluster.open::<BTreeMap<u16, Secret<String>>>("app/").await;
    let tokens = (0..600).map(|it| (it.to_string(), "hunter2")).collect();
    edit(&config, |it| *it = tokens).await.unwrap();
    let stored = cluster.client.get("app/599").await.unwrap().unwrap();
    assert!(stored.entry.is_secret());
}

#[tokio::test]
async fn of_two_large_saves_at_once_exactly_one_succeeds() {
    let cluster = Cluster::start().await;
    let config = cluster.open::<Numbers>("app/").await;
    set(&config, 0..600, 1).await.unwrap();
    let changes: [fn(&mut Json, String); 3] = [
        |it, name| it[name] = json!(2),
        |it, name| it[format!("new{name}")] = json!(2),
        |it, name| drop(remove(it, &name)),
    ];
    for (round, change) in changes.into_iter().enumerate() {
        let (mut one, mut other) = (config.form().await.unwrap(), config.form().await.unwrap());
        change(&mut one.settings, (2 * round).to_string());
        change(&mut other.settings, (2 * round + 1).to_string());
        let winner = match tokio::join!(config.save(&one, "Ann"), config.save(&other, "Bob")) {
            (Ok(_), Err(SaveError::Conflict)) => one,
            (Err(SaveError::Conflict), Ok(_)) => other,
            results => panic!("{results:?}"),
        };
        assert_eq!(json!(*config.load()), winner.settings);
    }
}

#[tokio::test]
async fn locks_cause_no_conflict_for_a_large_save() {
    let cluster = Cluster::start().await;
    let config = cluster.open::<Numbers>("app/").await;
    let locking = async {
        loop {
            let guard = cluster.client.lock("app/job", LockOptions::default()).await;
            guard.unwrap().release().await.unwrap();
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    let saving = async {
        for round in 0..5 {
            set(&config, 0..600, round).await.unwrap();
        }
    };
    tokio::select! {
        () = locking => {}
        () = saving => {}
    }
}

#[tokio::test]
async fn a_key_that_is_too_deep_is_rejected_and_a_form_removes_it() {
    let key = |parts: usize| vec!["a"; parts].join("/");
    let store = MemoryStore::new();
    store.put_all([(key(32), 1)]);
    let config = open::<Json>(&store);
    for parts in [33, 500] {
        let deep = format!("b{}", key(parts));
        store.put_all([(&deep, 1)]);
        let error = store.config::<Json>("").open_blocking().err().unwrap();
        assert!(matches!(error, ConfigError::Key { .. }), "{error}");
        assert!(error.to_string().contains("more than 32 parts"), "{error}");
        edit(&config, |it| drop(remove(it, &deep))).await.unwrap();
        assert!(config.status().rejected.is_none());
    }
}
