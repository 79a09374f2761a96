//! Converts a state of a prefix into a configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::SystemTime,
};

use holdfast_model::layer::split_name;
use holdfast_proto::{Key, Timestamp};
use serde::de::DeserializeOwned;
use serde_json::Value as Json;

use super::{
    ConfigError, Explanation, Loaded, deserialize,
    layers::{Chosen, InvalidKey, Place},
    open::Validator,
    tree::{self, Fields},
    unused,
};
use crate::{
    Entry, Layer, MirrorView, Override, client::SecretFilter, config::mirror::SecretSnapshot,
};

/// Converts a state of the prefix into a configuration.
pub(super) struct ConfigLoader<T> {
    pub(super) prefix: String,
    pub(super) place: Place,
    pub(super) defaults: Option<Json>,
    pub(super) validator: Validator<T>,
    /// Whether a prefix without keys is valid. Ends with the first state that has keys.
    pub(super) accepts_empty: AtomicBool,
}

impl<T: DeserializeOwned> ConfigLoader<T> {
    /// Builds a configuration from a state and its revealed secrets, with an optional override.
    pub(super) fn build(
        &self,
        view: &MirrorView,
        secrets: &SecretSnapshot,
        active_override: Option<&Arc<Override>>,
    ) -> Result<Loaded<T>, ConfigError> {
        if view.is_empty() && !self.accepts_empty.load(Ordering::Relaxed) {
            return Err(ConfigError::Empty {
                prefix: self.prefix.clone(),
            });
        }
        let chosen = self.choose(view)?;
        let overlay = active_override.map(|active_override| active_override.tree());
        let fields = tree::build(self.defaults.as_ref(), &chosen, overlay)?;
        let (value, secrets) = read(&fields, &chosen, secrets)?;
        (self.validator)(&value).map_err(ConfigError::Invalid)?;
        self.record_used(view);
        Ok(Loaded {
            value: Arc::new(value),
            revision: view.revision(),
            secrets,
            sources: sources(
                self.defaults.as_ref(),
                chosen,
                active_override.map(|active_override| &**active_override),
            ),
            active_override: active_override.cloned(),
        })
    }

    /// Once the service has had keys, their deletion does not return it to its defaults.
    pub(super) fn record_used(&self, view: &MirrorView) {
        self.accepts_empty
            .fetch_and(view.is_empty(), Ordering::Relaxed);
    }

    /// Selects the secrets that this configuration may read: not those of other nodes, roles or fields.
    pub(super) fn secret_filter(&self) -> SecretFilter {
        let (prefix, selector) = (self.prefix.clone(), self.place.selector.clone());
        let is_ignored: fn(&str) -> bool = unused::is_ignored::<T>;
        Arc::new(move |key| {
            split_name(name_of(key, &prefix)).is_ok_and(|(field, layer)| {
                selector.rank(&layer, true).is_some() && !is_ignored(field)
            })
        })
    }

    /// The entry of each field. Secrets that the type ignores are left out, whatever their names are.
    fn choose(&self, view: &MirrorView) -> Result<BTreeMap<String, Chosen>, ConfigError> {
        let counts = |entry: &Arc<Entry>| {
            let name = name_of(&entry.key, &self.prefix);
            let field = name.split_once('@').map_or(name, |(field, _)| field);
            !entry.is_secret() || !unused::is_ignored::<T>(field)
        };
        let (mut chosen, mut invalid) = self.place.choose_valid(&self.prefix, view);
        chosen.retain(|_, chosen| counts(&chosen.entry));
        invalid.retain(|invalid| view.get(invalid.key.as_bytes()).is_some_and(counts));
        match invalid.into_iter().next() {
            Some(InvalidKey { key, .. }) if lacks_slash(&self.prefix, &key) => {
                Err(ConfigError::PrefixLacksSlash {
                    prefix: self.prefix.clone(),
                })
            }
            Some(InvalidKey { key, why }) => Err(ConfigError::Key { key, why }),
            None => Ok(chosen),
        }
    }
}

fn lacks_slash(prefix: &str, key: &Key) -> bool {
    prefix.ends_with(|last| last != '/') && name_of(key, prefix).starts_with('/')
}

/// The rest of a key after the prefix; empty if it is not text.
fn name_of<'a>(key: &'a Key, prefix: &str) -> &'a str {
    let text = std::str::from_utf8(key.as_bytes()).unwrap_or_default();
    text.strip_prefix(prefix).unwrap_or(text)
}

/// Returns the value, and the keys of the secrets that it contains.
fn read<T: DeserializeOwned>(
    fields: &Fields<'_>,
    chosen: &BTreeMap<String, Chosen>,
    secrets: &SecretSnapshot,
) -> Result<(T, BTreeSet<Key>), ConfigError> {
    let revealed = chosen
        .iter()
        .filter_map(|(field, chosen)| Some((field.clone(), secrets.get(&chosen.entry)?.clone())));
    let (value, requested) =
        holdfast_seal::field::resolving(revealed.collect(), || deserialize::read(fields));
    let mut used = BTreeSet::new();
    // Also after a success: an untagged enum takes a missing secret for another variant.
    for Chosen { entry, .. } in requested.iter().filter_map(|field| chosen.get(field)) {
        let key = entry.key.clone();
        if secrets.get(entry).is_none() {
            let why = match secrets.refusal(entry) {
                Some(refusal) => refusal.error().to_string(),
                None => "no reason to reveal it was given; set one with `reveal`".to_owned(),
            };
            return Err(ConfigError::Secret { key, why });
        }
        used.insert(key);
    }
    Ok((value?, used))
}

/// Describes the origin of each field.
fn sources(
    defaults: Option<&Json>,
    chosen: BTreeMap<String, Chosen>,
    active_override: Option<&Override>,
) -> BTreeMap<String, Explanation> {
    let mut sources = BTreeMap::new();
    if let Some(Json::Object(fields)) = defaults {
        name_defaults("", fields, &mut sources);
    }
    let of_keys = chosen.into_iter().map(|(field, Chosen { layer, entry })| {
        let explanation = Explanation {
            layer,
            key: Some(entry.key.clone()),
            revision: Some(entry.modified),
            author: entry.author.clone(),
            note: entry.note.clone(),
            at: Some(entry.at),
        };
        (field, explanation)
    });
    sources.extend(of_keys);
    if let Some(active_override) = active_override {
        for field in active_override.fields() {
            // The override also replaces fields above and below.
            let is_of = |name: &str, other: &str| {
                name.strip_prefix(other)
                    .is_some_and(|rest| rest.starts_with('/'))
            };
            sources.retain(|name, _| !is_of(name, &field) && !is_of(&field, name));
            sources.insert(field, of_override(active_override));
        }
    }
    sources
}

fn of_override(active_override: &Override) -> Explanation {
    let signed = active_override
        .signed()
        .duration_since(SystemTime::UNIX_EPOCH);
    let signed_ms = signed.map_or(0, |since| since.as_millis());
    Explanation {
        layer: Layer::Override,
        key: None,
        revision: None,
        author: active_override.signer().to_owned(),
        note: active_override.reason().to_owned(),
        at: Some(Timestamp::from_millis(signed_ms as u64)),
    }
}

fn name_defaults(
    above: &str,
    fields: &serde_json::Map<String, Json>,
    sources: &mut BTreeMap<String, Explanation>,
) {
    for (name, value) in fields {
        let field = format!("{above}{name}");
        if let Json::Object(fields) = value {
            name_defaults(&format!("{field}/"), fields, sources);
            continue;
        }
        let explanation = Explanation {
            layer: Layer::Default,
            key: None,
            revision: None,
            author: String::new(),
            note: String::new(),
            at: None,
        };
        sources.insert(field, explanation);
    }
}
