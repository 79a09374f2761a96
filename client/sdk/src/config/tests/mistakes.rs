//! No layer hides a mistake in the settings.

use rand::{RngExt as _, rngs::StdRng, seq::IteratorRandom as _};
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};

use super::{
    family::{Generate, Settings, any},
    laws::{Keys, LAYERS, add_layer, for_seeds, key, open, problems, retype},
};
use crate::Value;

/// Each part would also be valid without one of its fields.
#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
struct Lenient {
    limit: Limit,
    login: Login,
    #[serde(flatten)]
    retry: Option<Retry>,
    #[serde(flatten)]
    transport: Option<Transport>,
    #[serde(flatten)]
    archive: Archive,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", content = "content")]
enum Limit {
    Count(Option<u16>),
    Size { bytes: Option<u16> },
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(tag = "kind", deny_unknown_fields)]
enum Login {
    Pin { pin: u16 },
    Card { slot: u16 },
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
struct Retry {
    attempts: u16,
    pause: Option<u16>,
    jitter: Option<u16>,
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
enum Transport {
    Tcp { port: u16 },
    Socket(u16),
}

#[derive(Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[serde(untagged)]
enum Archive {
    Disk { days: u16 },
    Remote { shard: u16, copies: u16 },
}

impl Settings for Lenient {}

impl Generate for Lenient {
    fn generate(random: &mut StdRng) -> Self {
        let [first, second]: [u16; 2] = [any(random), any(random)];
        let limits = [
            Limit::Count(Some(first)),
            Limit::Size { bytes: Some(first) },
        ];
        let logins = [Login::Pin { pin: first }, Login::Card { slot: first }];
        let transports = [Transport::Tcp { port: first }, Transport::Socket(first)];
        let archives = [
            Archive::Disk { days: first },
            Archive::Remote {
                shard: first,
                copies: second,
            },
        ];
        Self {
            limit: limits.into_iter().choose(random).unwrap(),
            login: logins.into_iter().choose(random).unwrap(),
            retry: Some(Retry {
                attempts: any(random),
                pause: Some(first),
                jitter: Some(second),
            }),
            transport: transports.into_iter().choose(random),
            archive: archives.into_iter().choose(random).unwrap(),
        }
    }
}

#[test]
fn a_flattened_option_excludes_no_variant_beside_it() {
    fn law(random: &mut StdRng) {
        let json = json!(any::<Lenient>(random));
        let mut stored = json.clone();
        retype(&mut stored, random);
        let mut keys = with_repetitions(&stored, random);
        let mut defaults = json!(any::<Lenient>(random));
        if any(random) {
            // Only the defaults have the enum.
            keys.retain(|name, _| {
                !["days", "shard", "copies"]
                    .iter()
                    .any(|it| name.to_string().starts_with(it))
            });
            defaults = json.clone();
        }
        assert_reads_like_a_file(&keys, &defaults, &json);
    }
    for_seeds("Lenient", law);
}

#[test]
fn an_override_that_repeats_a_value_excuses_no_mistake() {
    fn law(random: &mut StdRng) {
        let mut json = json!(any::<Lenient>(random));
        let defaults = json!(any::<Lenient>(random));
        make_mistake(&mut json, random);
        let keys = with_repetitions(&json, random);
        assert_hides_no_mistake(&keys, &defaults, &json);
        assert_eq!(
            problems::<Lenient>(&keys, &defaults),
            problems::<Lenient>(&keys_of(&json), &defaults)
        );
    }
    for_seeds("Lenient", law);
}

#[test]
fn a_tag_that_repeats_the_defaults_or_a_json_value_excuses_no_mistake() {
    fn law(random: &mut StdRng) {
        let defaults = json!(any::<Lenient>(random));
        let mut json = defaults.clone();
        make_mistake(&mut json, random);
        let mut keys = keys_of(&json);
        for group in ["limit", "login"] {
            let tag = keys.remove(&key(&format!("{group}/kind"))).unwrap();
            if any(random) {
                keys.retain(|name, _| !name.to_string().starts_with(group));
                keys.insert(key(group), Value::Json(json[group].to_string()));
            }
            keys.insert(key(&format!("{group}/kind{}", LAYERS[1])), tag);
        }
        assert_hides_no_mistake(&keys, &defaults, &json);
    }
    for_seeds("Lenient", law);
}

#[test]
fn a_layer_that_returns_to_the_default_variant_displaces_the_one_between() {
    fn law(random: &mut StdRng) {
        let json = json!(any::<Lenient>(random));
        let mut keys = keys_of(&json!(any::<Lenient>(random)));
        add_layer(&mut keys, "", &json, LAYERS[1]);
        assert_reads_like_a_file(&keys, &json, &json);
        assert_eq!(problems::<Lenient>(&keys, &json), [""; 0], "{keys:?}");
    }
    for_seeds("Lenient", law);
}

/// Replaces a number by a word, or adds an unknown field.
fn make_mistake(json: &mut Json, random: &mut StdRng) {
    json["login"]["typo"] = json!(1);
    let mut fields = FIELDS.to_vec();
    fields.retain(|field| json.pointer(&format!("/{field}")).is_some_and(Json::is_u64));
    let field = fields.into_iter().choose(random).unwrap();
    *json.pointer_mut(&format!("/{field}")).unwrap() = json!("many");
    if field != "login/typo" {
        json["login"].as_object_mut().unwrap().remove("typo");
    }
}

fn keys_of(json: &Json) -> Keys {
    let mut keys = Keys::new();
    add_layer(&mut keys, "", json, LAYERS[0]);
    keys
}

/// Higher layers repeat some of the keys.
fn with_repetitions(json: &Json, random: &mut StdRng) -> Keys {
    let mut keys = keys_of(json);
    for (name, value) in keys_of(json) {
        for layer in LAYERS[1..].iter().filter(|_| random.random_bool(0.3)) {
            keys.insert(key(&format!("{name}{layer}")), value.clone());
        }
    }
    keys
}

/// Also where serde would turn a flattened option into `None`.
fn assert_hides_no_mistake(keys: &Keys, defaults: &Json, file: &Json) {
    let read = open::<Lenient>(keys, defaults).map(|it| it.load());
    assert!(
        read.is_err(),
        "{read:?} from {file} as {:?} over {defaults}",
        keys.keys()
    );
}

fn assert_reads_like_a_file(keys: &Keys, defaults: &Json, file: &Json) {
    let expected = serde_json::from_value::<Lenient>(file.clone()).ok();
    let read = open::<Lenient>(keys, defaults).map(|it| it.load());
    let context = format!("{read:?} from {file} as {:?} over {defaults}", keys.keys());
    assert_eq!(read.as_deref().ok(), expected.as_ref(), "{context}");
}

const FIELDS: [&str; 10] = [
    "limit/content",
    "limit/content/bytes",
    "login/typo",
    "attempts",
    "pause",
    "jitter",
    "Tcp/port",
    "Socket",
    "days",
    "copies",
];
