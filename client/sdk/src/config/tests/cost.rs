//! Ten times the keys take at most 15 times the reads, also where serde buffers them.

#![allow(dead_code, reason = "the fields only have to be read by serde")]

use std::{cell::Cell, collections::BTreeMap};

use serde::{Deserialize, Deserializer, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::edges::Flat;
use crate::{Secret, Value, testing::MemoryStore};

thread_local!(static READS: Cell<usize> = const { Cell::new(0) });

struct Counted(u32);

impl<'de> Deserialize<'de> for Counted {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Self, D::Error> {
        READS.set(READS.get() + 1);
        u32::deserialize(from).map(Self)
    }
}

type Map<T> = BTreeMap<String, T>;

#[derive(Deserialize)]
struct Two<T> {
    port: u16,
    first: Map<T>,
    second: Map<T>,
}

#[derive(Deserialize)]
#[serde(tag = "kind")]
enum Tagged<T> {
    Only(T),
}

#[derive(Deserialize)]
#[serde(untagged)]
enum Either {
    Flag(bool),
    Number(Counted),
}

#[derive(Deserialize)]
struct Login {
    pin: Counted,
    password: Secret<String>,
}

#[derive(Deserialize)]
struct Port {
    port: u16,
}

/// A map that serde reads by itself, and one in its buffer beside a structure and an option.
#[derive(Deserialize)]
struct Mixed {
    first: Map<Counted>,
    #[serde(flatten)]
    port: Port,
    #[serde(flatten)]
    login: Option<Login>,
    #[serde(flatten)]
    rest: Map<Counted>,
}

/// Opens, shows a form, saves one change, and fails to save an invalid one. `entry` gives a key and its value.
async fn assert_linear<T>(beside: Json, entry: fn(usize) -> (String, Json))
where
    T: DeserializeOwned + Send + Sync + 'static,
{
    let mut reads = Vec::new();
    for count in [60, 600] {
        READS.set(0);
        let store = MemoryStore::new();
        let keys = (0..count)
            .map(entry)
            .chain(beside.as_object().unwrap().clone());
        store.put_all(keys.map(|(key, json)| (key, Value::Json(json.to_string()))));
        let builder = store.config::<T>("").defaults(json!({"port": 80}));
        let config = builder.reveal("test").open_blocking().unwrap();
        let mut form = config.form().await.unwrap();
        let (last, value) = entry(count - 1);
        let pointer = format!("/{last}");
        let shown = form.settings.pointer_mut(&pointer).expect(&pointer);
        assert!(
            *shown == value || shown["password"] != value["password"],
            "{shown}"
        );

        *shown = json!([[]]);
        config.save(&form, "invalid").await.unwrap_err();
        let mut form = config.form().await.unwrap();
        form.settings["port"] = json!(81);
        config.save(&form, "valid").await.unwrap();
        reads.push(READS.get());
    }
    let name = std::any::type_name::<T>();
    assert!(reads[1] <= 15 * reads[0], "{name}: {reads:?} reads");
}

fn in_two_maps(number: usize) -> String {
    format!("{}/k{number}", ["first", "second"][number % 2])
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn buffered_maps_take_linear_time() {
    let number = |it| (in_two_maps(it), json!(it));
    assert_linear::<Flat<Two<Counted>>>(json!({}), number).await;
    assert_linear::<Flat<Two<Either>>>(json!({}), number).await;
    assert_linear::<Tagged<Two<Counted>>>(json!({"kind": "Only"}), number).await;
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn maps_within_maps_take_linear_time() {
    let nested = |it| (format!("{}/k{it}", in_two_maps(it / 10)), json!(it));
    assert_linear::<Flat<Two<Map<Counted>>>>(json!({}), nested).await;
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn a_flattened_map_beside_other_fields_takes_linear_time() {
    let entry = |it: usize| (format!("{}k{it}", ["first/", ""][it % 2]), json!(it));
    assert_linear::<Mixed>(json!({}), entry).await;
}

#[tokio::test]
#[ignore = "nightly: slow"]
async fn buffered_secrets_take_linear_time() {
    let login = |it| (in_two_maps(it), json!({"pin": it, "password": "hunter2"}));
    assert_linear::<Flat<Two<Login>>>(json!({}), login).await;
}
