//! The layers of a configuration key, and the one that applies at a place.

use holdfast_model::{layer::has_layer, rollout, setting::Setting};
use holdfast_proto::{Key, KeyRange, Revision};

use super::layers::{Place, split};
use crate::{Client, Entry, Layer, RangeOptions, ReadError, ReadOptions};

/// The store's layers of a configuration key. Created by [`Client::config_layers`].
#[derive(Clone, Debug, PartialEq)]
pub struct ConfigLayers {
    /// The entries of the key in all layers, in increasing priority. They include those for other roles and nodes.
    pub entries: Vec<LayerEntry>,
    /// The keys that begin like its overrides but are none, such as `billing/timeout@web1`. Services take them for other settings.
    pub odd: Vec<Key>,
    /// The revision of the entries.
    pub revision: u64,
}

/// The entry of a configuration key in one layer.
#[derive(Clone, Debug, PartialEq)]
pub struct LayerEntry {
    /// The layer to which the entry belongs.
    pub layer: Layer,
    /// The current version of the key in this layer. The value of a secret is empty.
    pub entry: Entry,
    /// Whether the layer applies at the requested place.
    pub applies: bool,
    /// Whether a service at the requested place uses the value of this entry.
    pub counts: bool,
}

impl Client {
    /// Returns the layers of a configuration key such as `billing/timeout`, and the one that
    /// applies at a place. Pass the cluster-wide key, and not an override.
    ///
    /// # Errors
    ///
    /// * [`ReadError::Invalid`] if the key is an override or is not UTF-8.
    /// * [`ReadError::Denied`] if the client may not read the key and its overrides.
    /// * [`ReadError::Unreachable`] if no server responds in time, and [`ReadError::Unauthorized`]
    ///   if authentication fails.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// use holdfast_client::{Key, Place};
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let (key, place) = (Key::new("billing/timeout")?, Place::default().node("db7"));
    /// let layers = client.config_layers(&key, &place).await?;
    /// if let Some(used) = layers.entries.iter().find(|layer| layer.counts) {
    ///     println!("db7 uses {}", used.entry.key);
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn config_layers(&self, key: &Key, place: &Place) -> Result<ConfigLayers, ReadError> {
        let text = key.as_str().filter(|text| !has_layer(text));
        let Some(text) = text else {
            return Err(ReadError::Invalid {
                message: format!(
                    "{key} is not a cluster-wide configuration key; omit the part after the last `@`"
                ),
            });
        };
        let overrides = KeyRange::prefix(format!("{text}@"));
        let page = self.range_all(overrides, RangeOptions::default()).await?;
        let options = ReadOptions {
            revision: Revision::new(page.revision),
            ..ReadOptions::default()
        };
        let own = self.get_with(key.clone(), options).await?;
        let is_staged = page
            .entries
            .iter()
            .any(|entry| rollout::unstaged(entry.key.as_bytes()).is_some());
        let is_canary = match &place.instance {
            Some(instance) if is_staged => self.rollouts().canaries(key).await?.contains(instance),
            _ => false,
        };
        let all = own.map(|own| own.entry).into_iter().chain(page.entries);
        let mut layers = layers(text, all, place, is_canary, page.revision);
        if let Some(used) = layers.entries.iter_mut().find(|entry| entry.counts) {
            let mut related = self.related_entries(text, page.revision).await?;
            related.push(used.entry.clone());
            used.counts = is_in_effect(text, &related, place, is_canary);
        }
        Ok(layers)
    }

    /// The keys that can replace this one from a higher layer, as far as this identity may read them: those below it, and
    /// those of the groups above it. The first part of a key is a prefix, and no group.
    async fn related_entries(&self, key: &str, revision: u64) -> Result<Vec<Entry>, ReadError> {
        let groups = key.match_indices('/').skip(1);
        let above = groups.map(|(end, _)| format!("{}@", &key[..end]));
        let mut entries = Vec::new();
        for prefix in above.chain([format!("{key}/")]) {
            let range = KeyRange::prefix(prefix);
            if self.access().refuses_to_read(range.clone()).await {
                continue;
            }
            let options = RangeOptions {
                revision: Revision::new(revision),
                ..RangeOptions::default()
            };
            match self.range_all(range, options).await {
                Ok(page) => entries.extend(page.entries),
                Err(ReadError::Denied { .. }) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(entries)
    }
}

fn is_in_effect(key: &str, entries: &[Entry], place: &Place, is_canary: bool) -> bool {
    let keys = entries.iter().filter_map(|entry| {
        let (field, layer) = split("", entry).ok()?;
        let rank = place.selector.rank(&layer, is_canary)?;
        Some((field, rank, entry.value.as_ref()?))
    });
    let (settings, clashes) = Setting::<()>::of_layers(None, keys, None);
    // A clash is an error of the configuration, and no replacement.
    settings.contains_key(key) || !clashes.is_empty()
}

fn layers(
    key: &str,
    all: impl Iterator<Item = Entry>,
    place: &Place,
    is_canary: bool,
    revision: u64,
) -> ConfigLayers {
    let (mut entries, mut odd) = (Vec::new(), Vec::new());
    for entry in all {
        match split("", &entry) {
            Ok((field, layer)) if field == key => {
                let rank = place.selector.rank(&layer, is_canary);
                let entry = LayerEntry {
                    applies: rank.is_some(),
                    counts: false,
                    layer,
                    entry,
                };
                entries.push((rank, entry));
            }
            _ => odd.push(entry.key),
        }
    }
    // Layers of other places first, then in increasing priority.
    entries.sort_by_key(|(rank, _)| *rank);
    if let Some((Some(_), most)) = entries.last_mut() {
        most.counts = true;
    }
    ConfigLayers {
        entries: entries.into_iter().map(|(_, entry)| entry).collect(),
        odd,
        revision,
    }
}

#[cfg(test)]
mod tests {
    use holdfast_proto::v1;

    use super::*;

    fn entry(key: &str) -> Entry {
        let text = v1::value::Kind::Text(key.to_owned());
        let wire = v1::Entry {
            key: key.as_bytes().to_vec().into(),
            value: Some(v1::Value { kind: Some(text) }),
            modified: 1,
            ..v1::Entry::default()
        };
        Entry::from_wire(wire).unwrap()
    }

    #[test]
    fn the_reported_layer_is_the_one_a_configuration_uses() {
        let keys = [
            "p/a",
            "p/a@node:n1",
            "p/a@role:db",
            "p/a@role:web",
            "p/a@web",
        ];
        let cases: [(Place, &str, usize); 4] = [
            (Place::default(), "p/a", 1),
            (Place::default().role("web").role("db"), "p/a@role:db", 3),
            (Place::default().role("db").node("n1"), "p/a@node:n1", 3),
            (Place::default().node("n2"), "p/a", 1),
        ];
        for (place, counts, applying) in cases {
            let found = layers("p/a", keys.iter().map(|key| entry(key)), &place, false, 1);
            let counting = found.entries.iter().filter(|entry| entry.counts);
            let counting: Vec<_> = counting.map(|entry| entry.entry.key.to_string()).collect();
            assert_eq!(counting, [counts], "{place:?}");
            let applies = found.entries.iter().filter(|entry| entry.applies);
            assert_eq!(applies.count(), applying, "{place:?}");
            assert_eq!(found.odd.len(), 1);
        }
        let elsewhere = layers(
            "p/a",
            std::iter::once(entry("p/a@node:n1")),
            &Place::default(),
            false,
            1,
        );
        assert!(!elsewhere.entries[0].counts);
    }
}
