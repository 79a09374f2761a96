//! An imported `null` is `None` where the type has that, and otherwise as if the file lacked it.

use std::collections::BTreeMap;

use holdfast_model::layer::null_mark;
use rand::{RngExt as _, rngs::StdRng};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::laws::for_seeds;
use crate::{
    Key, Place, SchemaChecker, Value, config::schema::generate::schema_of, testing::MemoryStore,
};

#[derive(Deserialize, Serialize, JsonSchema)]
#[serde(deny_unknown_fields)]
struct Shop {
    days: Option<u32>,
    port: u16,
    tags: Vec<String>,
    rates: BTreeMap<String, u8>,
    db: Db,
    spare: Option<Db>,
}

#[derive(Deserialize, Serialize, JsonSchema)]
struct Db {
    host: String,
    pool: Option<u8>,
}

#[derive(Deserialize, Serialize, JsonSchema)]
struct Flat<T> {
    #[serde(flatten)]
    all: T,
}

/// Also checks that the schema of the type accepts the keys.
fn read<T>(values: &Json, nulls: &[&str], defaults: &Json) -> Result<Json, String>
where
    T: DeserializeOwned + Serialize + JsonSchema + Send + Sync + 'static,
{
    let values = values.as_object().unwrap().iter();
    let values = values.map(|(field, json)| (field.clone(), json.to_string()));
    let nulls = nulls.iter().map(|it| (null_mark(it), "null".to_owned()));
    let keys = BTreeMap::from_iter(
        values
            .chain(nulls)
            .map(|(key, json)| (key, Value::Json(json))),
    );
    let store = MemoryStore::new();
    store.put_all(keys.clone());
    let config = store.config::<T>("").defaults(defaults).open_blocking();
    let config = config.map_err(|error| error.to_string())?;

    let mut schema = schema_of::<T>("", "web", "1");
    schema.defaults = defaults.clone();
    let keys = keys
        .into_iter()
        .map(|(key, value)| (Key::try_from(key).unwrap(), value));
    let checker = SchemaChecker::new(schema).unwrap();
    assert_eq!(
        checker.check(&Place::default(), &BTreeMap::from_iter(keys)),
        []
    );
    Ok(json!(*config.load()))
}

#[test]
fn each_null_is_none_or_leaves_the_default() {
    fn law(random: &mut StdRng) {
        let db = json!({"host": "db1", "pool": 4});
        let defaults = json!({"days": 30, "port": 80, "tags": ["a"], "rates": {"eur": 1}, "db": db, "spare": db});
        let optional = ["days", "db/pool", "spare"];
        let others = ["port", "tags", "rates", "db/host", "unknown"];
        let nulls = optional.into_iter().chain(others);
        let nulls = Vec::from_iter(nulls.filter(|_| random.random()));
        let mut expected = defaults.clone();
        for field in nulls.iter().filter(|it| optional.contains(it)) {
            *expected.pointer_mut(&format!("/{field}")).unwrap() = Json::Null;
        }
        let values = json!({"db/host@node:other": "db2"});
        let expected = Ok(expected);
        assert_eq!(
            read::<Shop>(&values, &nulls, &defaults),
            expected,
            "{nulls:?}"
        );
        assert_eq!(
            read::<Flat<Shop>>(&values, &nulls, &defaults),
            expected,
            "{nulls:?}"
        );
    }
    for_seeds("Shop", law);
}

#[test]
fn a_refused_null_costs_neither_a_variant_nor_an_option() {
    #[derive(Deserialize, Serialize, JsonSchema)]
    struct Disk {
        path: String,
        #[serde(default)]
        size: u8,
    }
    #[derive(Deserialize, Serialize, JsonSchema)]
    #[serde(untagged)]
    enum Storage {
        Disk(Disk),
        Memory {},
    }
    let (values, none) = (json!({"path": "a"}), json!({}));
    let expected = Ok(json!({"path": "a", "size": 0}));
    assert_eq!(read::<Storage>(&values, &["size"], &none), expected);
    assert_eq!(
        read::<Flat<Option<Disk>>>(&values, &["size"], &none),
        expected
    );
}

#[test]
fn a_group_of_nulls_is_absent_and_other_errors_keep_their_field() {
    let defaults = json!({"port": 80, "tags": [], "db": {"host": "db1"}});
    let shop = read::<Shop>(&json!({}), &["spare/host", "spare/pool"], &defaults);
    assert_eq!(shop.unwrap()["spare"], Json::Null);
    let error = read::<Shop>(&json!({"port": "many"}), &["days", "tags"], &defaults).unwrap_err();
    assert!(error.starts_with("port"), "{error}");
}
