//! Converts a state of a prefix into a configuration.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
};

use holdfast_model::{
    layer::{marks_empty, split_layer, split_setting},
    secret::list,
    setting::{Clash, Origin, Variable},
};
use holdfast_proto::{Key, name::decode_or_keep};
use holdfast_seal::field::resolving;
use serde::de::DeserializeOwned;
use serde_json::{Map, Value as Json};

use super::{
    ConfigError, Loaded,
    deserialize::{self, Inquiry, Node, Usage},
    environment,
    layers::{self, Chosen, InvalidKey, Place},
    lists, nulls,
    open::Validator,
    sources::Sources,
    unused,
};
use crate::{
    Entry, MirrorView, Override, Secret, client::SecretFilter, mirror::SecretSnapshot,
    user_code::catch_panic,
};

/// Converts a state of the prefix into a configuration.
pub(super) struct ConfigLoader<T> {
    pub(super) prefix: String,
    pub(super) place: Place,
    pub(super) defaults: Option<Json>,
    pub(super) environment: Vec<Variable>,
    pub(super) validator: Validator<T>,
    /// Whether a prefix without keys is valid. Ends with the first state that has keys.
    pub(super) accepts_empty: AtomicBool,
}

/// Settings whose nodes have their [`Usage`].
pub(super) struct Surveyed {
    pub(super) settings: Node,
    pub(super) chosen: BTreeMap<String, Chosen>,
    /// The keys that have no place in the settings, because their names are invalid or taken.
    pub(super) strays: Vec<Key>,
    /// Whether the type can read them.
    pub(super) fits: bool,
}

impl<T: DeserializeOwned> ConfigLoader<T> {
    /// Builds a configuration from a state and its revealed secrets, with an optional override.
    pub(super) fn build(
        &self,
        view: &MirrorView,
        secrets: &SecretSnapshot,
        active_override: Option<&Arc<Override>>,
    ) -> Result<Loaded<T>, ConfigError> {
        if self.is_empty(view) && !self.accepts_empty.load(Ordering::Relaxed) {
            return Err(ConfigError::Empty {
                prefix: self.prefix.clone(),
            });
        }
        let loaded = self.build_at(&self.place, view, secrets, active_override)?;
        self.record_used(view);
        Ok(loaded)
    }

    /// Fails if a service at this place would reject a state that has keys.
    pub(super) fn check(
        &self,
        place: &Place,
        view: &MirrorView,
        secrets: &SecretSnapshot,
    ) -> Result<(), ConfigError> {
        self.build_at(place, view, secrets, None).map(drop)
    }

    /// The value that a service at this place would get from a state that has keys.
    pub(super) fn value_at(
        &self,
        place: &Place,
        view: &MirrorView,
        secrets: &SecretSnapshot,
    ) -> Result<T, ConfigError> {
        let loaded = self.build_at(place, view, secrets, None)?;
        Ok(Arc::into_inner(loaded.value).expect("a value that was just built is not shared"))
    }

    /// Finds out what the type does with each value of a state, also of one that it rejects.
    pub(super) fn survey(
        &self,
        place: &Place,
        view: &MirrorView,
        secrets: &SecretSnapshot,
    ) -> Surveyed {
        let (chosen, invalid) = self.choose(place, view, secrets, None);
        let (mut settings, clashes) = self.combine(place, view, &chosen, secrets, None);
        let (fits, _) = resolving(revealed(&chosen, secrets), || {
            let fits = deserialize::read::<T>(&mut settings).is_ok();
            deserialize::survey::<T>(&mut settings, Inquiry::All);
            fits
        });
        let displaced = clashes.iter().map(|clash| {
            let (Clash::Below(field, _) | Clash::Spelling(field, _)) = clash;
            chosen[&**field].entry.key.clone()
        });
        let strays = invalid
            .into_iter()
            .map(|it| it.key)
            .chain(displaced)
            .collect();
        Surveyed {
            settings,
            chosen,
            strays,
            fits,
        }
    }

    /// Once the service has had keys, their deletion does not return it to its defaults.
    pub(super) fn record_used(&self, view: &MirrorView) {
        self.accepts_empty
            .fetch_and(self.is_empty(view), Ordering::Relaxed);
    }

    fn is_empty(&self, view: &MirrorView) -> bool {
        layers::settings(&self.prefix, view).next().is_none()
    }

    /// Whether a key may only begin like the prefix, as `shopping/port` does with `shop`, and is no field of the type.
    pub(super) fn is_neighbour(&self, key: &Key) -> bool {
        let (field, _) = split_layer(name_of(key, &self.prefix));
        let top = field.split('/').next().unwrap_or_default();
        self.prefix.ends_with(char::is_alphanumeric) && unused::is_ignored::<T>(top)
    }

    /// Selects the secrets that a service at this place may read: not those of other nodes, roles or fields.
    pub(super) fn secret_filter(&self, place: &Place) -> SecretFilter {
        let (prefix, selector) = (self.prefix.clone(), place.selector.clone());
        let is_ignored: fn(&str) -> bool = unused::is_ignored::<T>;
        Arc::new(move |key| {
            split_setting(name_of(key, &prefix)).is_ok_and(|(field, layer)| {
                selector.rank(&layer, true).is_some() && !is_ignored(field)
            })
        })
    }

    fn build_at(
        &self,
        place: &Place,
        view: &MirrorView,
        secrets: &SecretSnapshot,
        active_override: Option<&Arc<Override>>,
    ) -> Result<Loaded<T>, ConfigError> {
        let overlay = active_override.map(|it| with_decoded_names(it.tree()));
        let (chosen, invalid) = self.choose(place, view, secrets, overlay.as_ref());
        if let Some(invalid) = invalid.into_iter().next() {
            return Err(key_error(&self.prefix, invalid));
        }
        let combine = || self.combine(place, view, &chosen, secrets, overlay.as_ref());
        let (mut settings, clashes) = combine();
        if let Some(clash) = clashes.first() {
            return Err(clash_error(clash, &chosen));
        }
        let (value, used_secrets) = read(&mut settings, || combine().0, &chosen, secrets)
            .map_err(|error| environment::name_variable(error, &settings))?;
        catch_panic(|| (self.validator)(&value))??;
        let sources = Sources::of(&settings, &chosen, active_override.map(Arc::as_ref));
        let (shadowed_keys, unused) = (sources.shadowed, sources.unused);
        let sources = sources.fields;
        Ok(Loaded {
            value: Arc::new(value),
            revision: view.revision(),
            secrets: used_secrets,
            plain_secrets: plain_secrets::<T>(&mut settings, &chosen, secrets),
            shadowed_keys,
            sources,
            unused,
            active_override: active_override.cloned(),
        })
    }

    fn combine(
        &self,
        place: &Place,
        view: &MirrorView,
        chosen: &BTreeMap<String, Chosen>,
        secrets: &SecretSnapshot,
        overlay: Option<&Json>,
    ) -> (Node, Vec<Clash>) {
        let (mut settings, clashes) = Node::with_environment(
            self.defaults.as_ref(),
            place.ranked(chosen),
            &self.environment,
            overlay,
        );
        lists::expand(&mut settings, chosen, secrets);
        settings.note_overridden(place.overridden(&self.prefix, view, chosen));
        (settings, clashes)
    }

    /// The entry of each field, and the keys that cannot be fields. Secrets that the type ignores are left out, whatever their
    /// names are, and so are the imported `null`s that it refuses.
    fn choose(
        &self,
        place: &Place,
        view: &MirrorView,
        secrets: &SecretSnapshot,
        overlay: Option<&Json>,
    ) -> (BTreeMap<String, Chosen>, Vec<InvalidKey>) {
        let counts = |entry: &Arc<Entry>| {
            let (field, _) = split_layer(name_of(&entry.key, &self.prefix));
            !entry.is_secret() || !unused::is_ignored::<T>(field)
        };
        let (mut chosen, mut invalid) = place.choose_with_nulls(&self.prefix, view);
        chosen.retain(|_, chosen| counts(&chosen.entry));
        invalid.retain(|invalid| view.get(invalid.key.as_bytes()).is_some_and(counts));
        resolving(revealed(&chosen, secrets), || {
            nulls::drop_refused::<T>(&mut chosen, |it| {
                self.combine(place, view, it, secrets, overlay).0
            });
        });
        (chosen, invalid)
    }
}

fn key_error(prefix: &str, InvalidKey { key, why }: InvalidKey) -> ConfigError {
    if lacks_slash(prefix, &key) {
        let prefix = prefix.to_owned();
        ConfigError::PrefixLacksSlash { prefix }
    } else {
        ConfigError::Key { key, why }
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

/// Returns the value, and the keys of the secrets that it contains. `unread` makes the same settings again.
fn read<T: DeserializeOwned>(
    settings: &mut Node,
    unread: impl FnOnce() -> Node,
    chosen: &BTreeMap<String, Chosen>,
    secrets: &SecretSnapshot,
) -> Result<(T, BTreeSet<Key>), ConfigError> {
    let (value, mut requested) =
        resolving(revealed(chosen, secrets), || deserialize::read(settings));
    let is_packed = |it: &Chosen| secrets.get(&it.entry).is_some_and(list::is_packed);
    let packed = chosen.iter().filter(|(_, it)| is_packed(it));
    requested.extend(packed.map(|(field, _)| field.clone()));
    let is_sealed = |it: &Chosen| it.entry.is_secret() && secrets.get(&it.entry).is_none();
    if let Err(error) = &value
        && chosen.values().any(is_sealed)
    {
        let needed = || lists::needed_for::<T>(error, unread());
        requested.extend(resolving(revealed(chosen, secrets), needed).0);
    }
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

/// The keys that fill fields for secrets although they are not encrypted, in settings that were read.
fn plain_secrets<T: DeserializeOwned>(
    settings: &mut Node,
    chosen: &BTreeMap<String, Chosen>,
    secrets: &SecretSnapshot,
) -> BTreeSet<Key> {
    if !deserialize::may_feed_secret(settings) {
        return BTreeSet::new();
    }
    resolving(revealed(chosen, secrets), || {
        deserialize::survey::<T>(settings, Inquiry::Secrets);
    });
    plain_keys_in_secrets(settings, chosen)
}

/// The same for settings that were surveyed.
pub(super) fn plain_keys_in_secrets(
    settings: &Node,
    chosen: &BTreeMap<String, Chosen>,
) -> BTreeSet<Key> {
    fn add<'a>(node: &'a Node, in_secret: bool, fields: &mut Vec<&'a str>) {
        let in_secret = in_secret || node.state.usage == Usage::Secret;
        if in_secret && let Origin::Key(field) = &node.origin {
            fields.push(field);
        }
        for part in node.content.parts() {
            add(part, in_secret, fields);
        }
    }
    let mut fields = Vec::new();
    add(settings, false, &mut fields);
    let entries = fields.into_iter().map(|field| &chosen[field].entry);
    let plain = entries.filter(|it| !it.is_secret() && !marks_empty(it.key.as_bytes()));
    plain.map(|entry| entry.key.clone()).collect()
}

/// By their fields, and with the parts of lists.
pub(super) fn revealed(
    chosen: &BTreeMap<String, Chosen>,
    secrets: &SecretSnapshot,
) -> BTreeMap<String, Secret> {
    let mut revealed = BTreeMap::new();
    for (field, chosen) in chosen {
        if let Some(secret) = secrets.get(&chosen.entry) {
            revealed.extend(lists::parts(field, secret));
            revealed.insert(field.clone(), secret.clone());
        }
    }
    revealed
}
