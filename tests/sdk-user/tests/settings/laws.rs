//! The laws of saving, on a real node, for generated values over earlier ones.

use std::{any::type_name, env, fs, path::Path};

use holdfast_client::{Config, Entry, RangeOptions, Revision, SaveError};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};
use serde_json::{Value as Json, json};

use crate::{
    Cluster, TIMEOUT, edit,
    family::{
        Enums, FlatChoices, FlatEnums, FlatKinds, FlatMap, FlatParts, FlatPlain, Plain, Settings,
        Wide, any,
    },
    passwords::{FlatLogins, Logins, MARK},
};

macro_rules! for_types {
    ($cluster:ident, $law:ident: $($type:ty),*) => {$(
        for seed in seeds() {
            println!("{} with the seed {seed}", type_name::<$type>());
            let prefix = format!("{}/{seed}/", stringify!($type));
            $law::<$type>(&$cluster, &prefix, &mut StdRng::seed_from_u64(seed)).await;
        }
    )*};
}

#[tokio::test]
async fn what_put_config_has_saved_reads_back_equal() {
    async fn law<T: Settings>(cluster: &Cluster, prefix: &str, random: &mut StdRng) {
        let config = start_with::<T>(cluster, prefix, random).await;
        for _ in 0..STEPS {
            let value: T = any(random);
            let written = cluster.client.put_config(prefix, &value).await.unwrap();
            assert!(config.wait_for(written.revision, TIMEOUT).await);
            assert_eq!(*config.load(), value);
        }
    }
    let cluster = Cluster::start().await;
    for_types!(cluster, law: Plain, FlatPlain, FlatParts, Enums, FlatEnums, FlatChoices, FlatKinds, FlatMap, Wide);
}

#[tokio::test]
async fn what_a_form_has_saved_or_undone_reads_back_equal() {
    async fn law<T: Settings>(cluster: &Cluster, prefix: &str, random: &mut StdRng) {
        let config = start_with::<T>(cluster, prefix, random).await;
        let mut history = vec![(config.status().revision, json!(*config.load()))];
        for _ in 0..STEPS {
            let (last_revision, last) = history.last().unwrap().clone();
            let stale = config.form().await.unwrap();
            let mut wanted = json!(any::<T>(random));
            mix(&mut wanted, &last, random);
            let saved = edit(&config, |shown| {
                *shown = with_placeholders(&wanted, &last, shown)
            });
            let revision = saved.await.unwrap().revision;
            assert_eq!(json!(*config.load()), wanted, "over {last}");
            assert_secrets_are_hidden(cluster, prefix, &config, revision - 1).await;

            let is_written = |entry: &&Entry| entry.modified.get() > last_revision;
            let entries = entries(cluster, prefix).await;
            for entry in entries.iter().filter(is_written) {
                assert_eq!(entry.modified.get(), revision, "a save is one revision");
                let pointer = format!("/{}", &entry.key.to_string()[prefix.len()..]);
                let was = last.pointer(&pointer).filter(|_| !entry.is_secret());
                assert!(
                    was.is_none() || was != wanted.pointer(&pointer),
                    "{pointer} is unchanged"
                );
            }
            if wanted != last {
                let late = config.save(&stale, "").await;
                assert!(matches!(late, Err(SaveError::Conflict)), "{late:?}");
            }
            assert_eq!(edit(&config, |_| {}).await.unwrap().revision, revision);
            history.push((revision, wanted));
        }
        for _ in 0..2 {
            let (revision, value) = history.choose(random).unwrap();
            let (form, to) = (config.form().await.unwrap(), Revision::new(*revision));
            config.undo(&form, to.unwrap(), "").await.unwrap();
            assert_eq!(json!(*config.load()), *value);
        }
    }
    let cluster = Cluster::start().await;
    for_types!(cluster, law: Plain, FlatPlain, Enums, FlatEnums, FlatMap, Logins, FlatLogins);
    cluster.node.shutdown().await;
    assert_no_file_has_a_secret(cluster.folder.path());
}

/// The defaults fill what a new group leaves out, so only what the form has is compared.
#[tokio::test]
async fn over_defaults_a_save_arrives_or_writes_nothing() {
    async fn law<T: Settings>(cluster: &Cluster, prefix: &str, random: &mut StdRng) {
        let builder = cluster.client.config::<T>(prefix).allow_empty_start();
        let builder = builder.defaults(any::<T>(random)).reveal("test");
        let config = builder.open().await.unwrap();
        for _ in 0..STEPS {
            assert_secrets_are_hidden(cluster, prefix, &config, 0).await;
            let (last, before) = (json!(*config.load()), entries(cluster, prefix).await);
            let mut wanted = json!(any::<T>(random));
            mix(&mut wanted, &last, random);
            match edit(&config, |shown| {
                *shown = with_placeholders(&wanted, &last, shown)
            })
            .await
            {
                Ok(_) => assert_contains(&json!(*config.load()), &wanted),
                Err(error) => {
                    let message = error.to_string();
                    assert!(
                        message.contains("the defaults would bring it back"),
                        "{message}"
                    );
                    assert_eq!(entries(cluster, prefix).await, before);
                }
            }
        }
    }
    let cluster = Cluster::start().await;
    // A secret refuses `null` with as many complaints as an enum beside it raises.
    law::<FlatLogins>(&cluster, "tie/", &mut StdRng::seed_from_u64(3_989_543_089)).await;
    for_types!(cluster, law: Plain, FlatPlain, Enums, FlatEnums, Logins, FlatLogins);
}

/// Opens a configuration whose first value is stored, by `put_config` unless it has secrets.
async fn start_with<T: Settings>(
    cluster: &Cluster,
    prefix: &str,
    random: &mut StdRng,
) -> Config<T> {
    let first: T = any(random);
    if json!(first).to_string().contains(MARK) {
        let builder = cluster.client.config::<T>(prefix).allow_empty_start();
        let config = builder
            .defaults(&first)
            .reveal("test")
            .open()
            .await
            .unwrap();
        // Without a base, each field is new.
        let mut form = json!(config.form().await.unwrap());
        (form["settings"], form["base"]["settings"]) = (json!(first), json!({}));
        let form = serde_json::from_value(form).unwrap();
        config.save(&form, "").await.unwrap();
    } else {
        cluster.client.put_config(prefix, &first).await.unwrap();
    }
    let config = cluster.open::<T>(prefix).await;
    assert_eq!(*config.load(), first);
    config
}

/// Takes over some of the fields at the top, as a person changes only a few.
fn mix(wanted: &mut Json, last: &Json, random: &mut StdRng) {
    for (name, value) in wanted.as_object_mut().unwrap() {
        if let Some(last) = last.get(name).filter(|_| random.random()) {
            *value = last.clone();
        }
    }
}

/// What a page returns: it leaves the placeholders of the secrets that stay.
fn with_placeholders(wanted: &Json, last: &Json, shown: &Json) -> Json {
    match wanted {
        Json::String(text) if text.starts_with(MARK) && wanted == last => shown.clone(),
        Json::Object(fields) => {
            let fields = fields.iter();
            let field = |name, it| with_placeholders(it, &last[name], &shown[name]);
            fields.map(|(name, it)| (name, field(name, it))).collect()
        }
        _ => wanted.clone(),
    }
}

/// From the form, and from the keys that were written after a revision.
async fn assert_secrets_are_hidden<T: Settings>(
    cluster: &Cluster,
    prefix: &str,
    config: &Config<T>,
    after: u64,
) {
    let form = json!(config.form().await.unwrap());
    assert!(!form.to_string().contains(MARK), "{form}");
    let mut entries = entries(cluster, prefix).await;
    entries.retain(|entry| entry.modified.get() > after);
    for value in entries.iter().filter_map(|entry| entry.value.as_ref()) {
        assert!(!value.to_string().contains(MARK), "{entries:?}");
    }
    assert!(config.status().plain_secrets.is_empty());
}

fn assert_contains(read: &Json, wanted: &Json) {
    match wanted {
        Json::Object(fields) if read.is_object() => {
            for (name, value) in fields {
                assert_contains(&read[name], value);
            }
        }
        _ => assert_eq!(read, wanted),
    }
}

fn assert_no_file_has_a_secret(folder: &Path) {
    for path in fs::read_dir(folder).unwrap().map(|it| it.unwrap().path()) {
        if path.is_dir() {
            assert_no_file_has_a_secret(&path);
        } else if path.is_file() {
            let content = fs::read(&path).unwrap();
            let has_secret = String::from_utf8_lossy(&content).contains(MARK);
            assert!(!has_secret, "{}", path.display());
        }
    }
}

async fn entries(cluster: &Cluster, prefix: &str) -> Vec<Entry> {
    let range = holdfast_client::KeyRange::prefix(prefix);
    let page = cluster.client.range_all(range, RangeOptions::default());
    page.await.unwrap().entries
}

/// As in the other property tests, `PROPTEST_RNG_SEED` chooses the cases, and `PROPTEST_CASES` scales their number.
pub(crate) fn seeds() -> impl Iterator<Item = u64> {
    let number = |name| {
        env::var(name)
            .ok()
            .and_then(|text| text.parse::<u64>().ok())
    };
    let first = number("PROPTEST_RNG_SEED").unwrap_or_else(|| rand::random::<u32>().into());
    (first..).take(number("PROPTEST_CASES").unwrap_or(256).div_ceil(128) as usize)
}

const STEPS: usize = 4;
