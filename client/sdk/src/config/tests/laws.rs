//! Each law of reading, for each type of the family. The schema of the type must agree with each result.

use std::{any::type_name, collections::BTreeMap, io::Write as _, sync::Arc};

use holdfast_formats::{Format, SettingsFile};
use holdfast_proto::name;
use proptest::test_runner::{Config as Cases, TestError, TestRunner};
use rand::{RngExt as _, SeedableRng as _, rngs::StdRng, seq::IteratorRandom as _};
use serde_json::{Value as Json, json};
use tempfile::NamedTempFile;

use super::family::{
    Enums, FlatChoices, FlatEnums, FlatKinds, FlatMap, FlatParts, FlatPlain, Plain, Settings, Wide,
    any,
};
use crate::{
    Config, ConfigError, ConfigProvider, ConfigSchema, Entry, Key, Layer, MirrorView, Place,
    SchemaChecker, Value,
    config::{schema::generate::schema_of, typed::read_value, values::fields},
    testing::MemoryStore,
};

pub(super) type Keys = BTreeMap<Key, Value>;

macro_rules! for_types {
    ($law:ident: $($type:ty),*) => {
        $(for_seeds(type_name::<$type>(), $law::<$type>);)*
    };
}

#[test]
fn the_schema_accepts_what_was_saved() {
    fn law<T: Settings>(random: &mut StdRng) {
        let keys = fields("", &any::<T>(random)).unwrap();
        assert_eq!(problems::<T>(&keys, &json!({})), [""; 0], "{keys:?}");
    }
    for_types!(law: Plain, FlatPlain, Enums, FlatEnums, FlatMap, Wide);
}

/// They refuse `null`, and apply no defaults to `{}`.
#[test]
fn released_services_see_no_key_for_what_is_empty() {
    fn law<T: Settings>(random: &mut StdRng) {
        let keys = fields("", &any::<T>(random)).unwrap();
        let mut seen = keys.clone();
        seen.retain(|key, _| !key.as_bytes().contains(&b'@'));
        let empty = [null(), Value::Json("{}".to_owned())];
        assert!(!seen.values().any(|it| empty.contains(it)), "{seen:?}");

        let mut schema = ConfigSchema::new("", "web", "1", schema_of::<T>("", "web", "1").schema);
        schema.defaults = json!(any::<T>(random));
        let checker = SchemaChecker::new(schema).unwrap();
        let place = Place::default();
        assert_eq!(checker.check(&place, &keys), checker.check(&place, &seen));
    }
    for_types!(law: Plain, Enums);
}

#[test]
fn an_imported_file_gives_the_value_that_its_library_wrote() {
    fn law<T: Settings>(random: &mut StdRng) {
        let value: T = any(random);
        let json = json!(value);
        let files = [
            (Format::Json, serde_json::to_string(&json).ok()),
            (Format::Yaml, serde_yaml_ng::to_string(&json).ok()),
            // It has no `None` within lists.
            (Format::Toml, toml::to_string(&value).ok()),
        ];
        let files = (files.into_iter()).filter_map(|(format, text)| Some((format, text?)));
        let (format, text) = files.choose(random).unwrap();
        let file = SettingsFile::new(format.into());
        let content = file.read(text.as_bytes()).unwrap();
        let entries = content.document.entries.into_iter();
        let mut keys: Keys = entries.map(|it| (key(&it.key), it.value)).collect();
        keys.extend(content.nulls.iter().map(|name| (key(name), null())));
        assert_reads(&keys, &json!({}), &value);

        let entries = keys.into_iter();
        let entries = entries.map(|(key, value)| Arc::new(Entry::local(key, value, 1)));
        let view = MirrorView::of(entries, 1..=1);
        let provider = ConfigProvider::new(String::new(), &Place::default(), &view).unwrap();
        let of_figment: Json = figment::Figment::from(provider).extract().unwrap();
        let whole = Entry::local(key("whole"), Value::Json(of_figment.to_string()), 1);
        assert_eq!(read_value::<T>(&whole).unwrap(), value);

        let mut file = NamedTempFile::with_suffix(format!(".{format}")).unwrap();
        file.write_all(text.as_bytes()).unwrap();
        let config = Config::<T>::from_file(file.path()).open_blocking();
        assert_eq!(*config.unwrap().load(), value);
    }
    for_types!(law: Plain, FlatPlain, Enums, FlatEnums, FlatMap);
}

#[test]
fn integers_and_booleans_are_read_from_text_and_as_text() {
    fn law<T: Settings>(random: &mut StdRng) {
        let value: T = any(random);
        let mut json = json!(value);
        retype(&mut json, random);
        assert_reads(&fields("", &json).unwrap(), &json!({}), &value);
    }
    // Two different enums fail after the same number of complaints.
    law::<FlatEnums>(&mut StdRng::seed_from_u64(17_733_745_829_433_760_258));
    for_types!(law: Plain, FlatPlain, Enums, FlatEnums, FlatMap);
}

#[test]
fn a_required_group_without_keys_is_empty() {
    fn law<T: Settings>(random: &mut StdRng) {
        let value: T = any(random);
        let mut keys = fields("", &value).unwrap();
        for group in ["rates", "pages", "pool", "tenants"] {
            keys.remove(&key(&format!("{group}/_@role:_empty")));
        }
        assert_reads(&keys, &json!({}), &value);
    }
    for_types!(law: Plain, FlatPlain);
}

#[test]
fn lower_layers_only_fill_what_higher_ones_leave_out() {
    fn fill(higher: &mut Json, lower: &Json) {
        if let (Json::Object(higher), Json::Object(lower)) = (higher, lower) {
            for (name, value) in lower {
                fill(higher.entry(name).or_insert(value.clone()), value);
            }
        }
    }
    fn thin_out(json: &mut Json, random: &mut StdRng) {
        if let Json::Object(fields) = json {
            fields.retain(|name, _| name == "flag" || random.random_bool(0.7));
            fields.values_mut().for_each(|it| thin_out(it, random));
        }
    }
    fn law<T: Settings>(random: &mut StdRng) {
        let mut defaults = json!(any::<T>(random));
        let mut expected = defaults.clone();
        let mut keys = Keys::new();
        for layer in &LAYERS[..random.random_range(1..=3)] {
            let mut json = json!(any::<T>(random));
            thin_out(&mut json, random);
            // Of one key, only the highest layer counts, so `{}` would also hide a lower `null`.
            if json["spare"] == json!({}) {
                json["spare"] = Json::Null;
            }
            add_layer(&mut keys, "", &json, layer);
            fill(&mut json, &expected);
            expected = json;
        }
        if keys.contains_key(&key("server/user")) {
            defaults["server"].as_object_mut().unwrap().remove("user");
        }
        let expected = json!(serde_json::from_value::<Plain>(expected).unwrap());
        let config = open::<T>(&keys, &defaults).unwrap();
        assert_eq!(json!(*config.load()), expected, "{keys:?}");
        assert_eq!(problems::<T>(&keys, &defaults), [""; 0]);

        let with_aliases = keys.into_iter().map(|(name, value)| {
            let name = name.to_string().replace("limit", "old_limit");
            let is_renamed = ["pool", "server"].contains(&name.split(['/', '@']).next().unwrap());
            let old = if is_renamed { "old_" } else { "" };
            (key(&format!("{old}{name}")), value)
        });
        let config = open::<T>(&with_aliases.collect(), &defaults).unwrap();
        assert_eq!(json!(*config.load()), expected);
    }
    for_types!(law: Plain, FlatPlain);
}

#[test]
fn the_highest_layer_chooses_the_variant_and_keeps_common_fields() {
    fn law<T: Settings>(random: &mut StdRng) {
        let defaults = json!(any::<T>(random));
        let mut expected = defaults.clone();
        let mut keys = Keys::new();
        let mut inherited = Vec::new();
        for layer in &LAYERS[random.random_range(0..3)..] {
            let mut json = json!(any::<T>(random));
            add_layer(&mut keys, "", &json, layer);
            inherited.clear();
            for field in fields("", &json).unwrap().keys().map(Key::to_string) {
                let pointer = format!("/{field}");
                let lower = expected.pointer(&pointer).filter(|_| random.random());
                if let Some(lower) = lower.filter(|_| field.ends_with("timeout")) {
                    keys.remove(&key(&format!("{field}{layer}")));
                    *json.pointer_mut(&pointer).unwrap() = lower.clone();
                    inherited.push(field);
                }
            }
            expected = json;
        }
        let value: T = serde_json::from_value(expected).unwrap();
        let config = assert_reads(&keys, &defaults, &value);
        for field in fields("", &value).unwrap().keys().map(Key::to_string) {
            let field = field.replace("/_@role:_empty", "");
            let is_highest = matches!(config.explain(&field).expect(&field).layer, Layer::Node(_));
            assert_eq!(is_highest, !inherited.contains(&field), "{field}");
        }
    }
    for_types!(law: Enums, FlatEnums, FlatKinds);
}

#[test]
fn each_enum_gets_its_variant_whichever_layers_the_others_have() {
    fn law<T: Settings>(random: &mut StdRng) {
        let (defaults, value) = (json!(any::<T>(random)), any::<T>(random));
        let mut keys = Keys::new();
        let mut json = json!(value);
        retype(&mut json, random);
        for (name, field) in json.as_object().unwrap() {
            let layer = LAYERS[random.random_range(0..3)];
            add_layer(&mut keys, "", &json!({name: field}), layer);
        }
        assert_reads(&keys, &defaults, &value);
    }
    for_types!(law: Enums, FlatEnums, FlatChoices, FlatKinds);
}

#[test]
fn an_invalid_value_is_refused_by_name_and_never_replaced_by_a_default() {
    fn group_of(field: &str) -> &str {
        field.split(['/', '@']).next().unwrap()
    }
    /// Moves each other group into any layer.
    fn raise_others(keys: Keys, own: &str, random: &mut StdRng) -> Keys {
        let mut layers = BTreeMap::from([(own.to_owned(), "")]);
        let mut raised = Keys::new();
        for (name, value) in keys {
            let name = name.to_string();
            let layer = layers.entry(group_of(&name).to_owned());
            let layer = *layer.or_insert_with(|| LAYERS[random.random_range(0..3)]);
            let layer = if name.contains('@') { "" } else { layer };
            raised.insert(key(&format!("{name}{layer}")), value);
        }
        raised
    }
    fn law<T: Settings>(random: &mut StdRng) {
        let defaults = json!(any::<T>(random));
        let mut keys = fields("", &any::<T>(random)).unwrap();
        let (field, value) = keys.iter_mut().choose(random).unwrap();
        *value = Value::Json(r#"[[["hunter2"]]]"#.to_owned());
        let field = field.to_string();
        let group = group_of(&field);
        let keys = raise_others(keys, group, random);
        let error = open::<T>(&keys, &defaults).expect_err(&field).to_string();
        assert!(error.starts_with(group), "{field}: {error}");
        assert!(!error.contains("hunter2"), "{error}");
        assert!(!problems::<T>(&keys, &defaults).is_empty(), "{field}");
    }
    // One enum can choose its variant only after a later one has.
    for seed in [4_403_995_486_492_905_794, 17_295_736_305_750_516_576] {
        law::<FlatEnums>(&mut StdRng::seed_from_u64(seed));
    }
    for_types!(law: Plain, FlatPlain, FlatParts, Enums, FlatEnums, FlatChoices);
}

/// `PROPTEST_CASES` and `PROPTEST_RNG_SEED` apply. A seed cannot be shrunk.
pub(super) fn for_seeds(name: &str, law: fn(&mut StdRng)) {
    let mut runner = TestRunner::new(Cases {
        cases: Cases::default().cases / 32,
        max_shrink_iters: 0,
        failure_persistence: None,
        ..Cases::default()
    });
    let result = runner.run(&proptest::num::u64::ANY, |seed| {
        law(&mut StdRng::seed_from_u64(seed));
        Ok(())
    });
    if let Err(TestError::Fail(_, seed)) = result {
        panic!("{name} fails with the seed {seed}");
    }
}

fn assert_reads<T: Settings>(keys: &Keys, defaults: &Json, expected: &T) -> Config<T> {
    let config = open::<T>(keys, defaults)
        .unwrap_or_else(|error| panic!("{error}: {expected:?} over {defaults}"));
    assert_eq!(*config.load(), *expected, "over {defaults}");
    assert_eq!(problems::<T>(keys, defaults), [""; 0], "{expected:?}");
    config
}

pub(super) fn open<T: Settings>(keys: &Keys, defaults: &Json) -> Result<Config<T>, ConfigError> {
    let store = MemoryStore::new();
    store.put_all((keys.iter()).map(|(key, value)| (key.as_str().unwrap(), value.clone())));
    let builder = store.config("").role("web").node("n1");
    builder.defaults(defaults).open_blocking()
}

pub(super) fn problems<T: Settings>(keys: &Keys, defaults: &Json) -> Vec<String> {
    let mut schema = schema_of::<T>("", "web", "1");
    schema.defaults = defaults.clone();
    let place = Place::default().role("web").node("n1");
    let problems = SchemaChecker::new(schema).unwrap().check(&place, keys);
    problems.iter().map(ToString::to_string).collect()
}

/// Turns some integers and booleans into text, and back.
pub(super) fn retype(json: &mut Json, random: &mut StdRng) {
    match json {
        Json::Object(fields) => fields.values_mut().for_each(|it| retype(it, random)),
        Json::Array(items) => items.iter_mut().for_each(|it| retype(it, random)),
        _ if random.random() => {}
        Json::Number(_) | Json::Bool(_) => *json = json.to_string().into(),
        Json::String(text) if ["0", "7", "80", "true"].contains(&text.as_str()) => {
            *json = text.parse().unwrap();
        }
        _ => {}
    }
}

/// Also stores `null`.
pub(super) fn add_layer(keys: &mut Keys, above: &str, json: &Json, layer: &str) {
    for (name, json) in json.as_object().unwrap() {
        let field = format!("{above}{}", name::encode(name));
        if json.as_object().is_some_and(|fields| !fields.is_empty()) {
            add_layer(keys, &format!("{field}/"), json, layer);
        } else {
            let value = Value::Json(json.to_string());
            keys.insert(key(&format!("{field}{layer}")), value);
        }
    }
}

pub(super) fn key(text: &str) -> Key {
    text.parse().unwrap()
}

fn null() -> Value {
    Value::Json("null".to_owned())
}

pub(super) const LAYERS: [&str; 3] = ["", "@role:web", "@node:n1"];
