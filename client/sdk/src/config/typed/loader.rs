//! Converts a state of a prefix into a configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use holdfast_model::{layer::split_name, setting::Clash};
use holdfast_proto::{Key, name::decode_or_keep};
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use super::{
    ConfigError, Loaded,
    deserialize::{self, Node},
    layers::{Chosen, InvalidKey, Place},
    open::Validator,
    sources::Sources,
    unused,
};
use crate::{
    Entry, MirrorView, Override, client::SecretFilter, config::mirror::SecretSnapshot,
    user_code::catch_panic,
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
        let overlay = active_override.map(|it| with_decoded_names(it.tree()));
        let keys = self.place.ranked(&chosen);
        let (mut settings, clashes) =
            Node::of_layers(self.defaults.as_ref(), keys, overlay.as_ref());
        if let Some(clash) = clashes.first() {
            return Err(clash_error(clash, &chosen));
        }
        let (value, secrets) = catch_panic(|| read(&mut settings, &chosen, secrets))??;
        catch_panic(|| (self.validator)(&value))?.map_err(ConfigError::Invalid)?;
        self.record_used(view);
        let sources = Sources::of(&settings, &chosen, active_override.map(Arc::as_ref));
        Ok(Loaded {
            value: Arc::new(value),
            revision: view.revision(),
            secrets,
            sources: sources.fields,
            unused: sources.unused,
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

/// An override spells names as keys do.
fn with_decoded_names(fields: &Map<String, Json>) -> Json {
    let decoded = fields.iter().map(|(name, value)| {
        let below = value.as_object().map(with_decoded_names);
        (decode_or_keep(name), below.unwrap_or_else(|| value.clone()))
    });
    decoded.collect()
}

fn clash_error(clash: &Clash, chosen: &BTreeMap<String, Chosen>) -> ConfigError {
    let key = |field: &str| chosen[field].entry.key.clone();
    match clash {
        Clash::Below(above, below) => ConfigError::Clash {
            key: key(above),
            below: key(below),
        },
        Clash::Spelling(_, field) => ConfigError::Key {
            key: key(field),
            why: "another key has the same name without its encoding; delete one of them",
        },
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
    settings: &mut Node,
    chosen: &BTreeMap<String, Chosen>,
    secrets: &SecretSnapshot,
) -> Result<(T, BTreeSet<Key>), ConfigError> {
    let revealed = chosen
        .iter()
        .filter_map(|(field, chosen)| Some((field.clone(), secrets.get(&chosen.entry)?.clone())));
    let (value, requested) =
        holdfast_seal::field::resolving(revealed.collect(), || deserialize::read(settings));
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
