//! Which of several keys applies to a field: the node's own key, then those of its roles, then that of a
//! rollout, then the cluster-wide one.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_model::{
    layer::{Layer, Selector, drop_outdated_marks, is_lock, marks_null, split_setting},
    rollout,
};

use super::ConfigError;
use crate::{Entry, Key, MirrorView, Value};

/// The roles and node of a service, which select the layers that apply.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Place {
    pub(super) selector: Selector,
    /// The name in reports, by which rollouts select instances.
    pub(super) instance: Option<String>,
}

/// The entry that applies to a field of a configuration, from [`Place::choose`].
#[derive(Clone, Debug, PartialEq)]
pub struct Chosen {
    /// The layer to which the entry belongs.
    pub layer: Layer,
    /// The entry with its complete key.
    pub entry: Arc<Entry>,
}

impl Place {
    /// Adds a role. A later one has priority over earlier ones. The reserved role `rollout` is ignored.
    #[must_use]
    pub fn role(mut self, name: impl Into<String>) -> Self {
        self.selector
            .roles
            .extend(Some(name.into()).filter(|name| name != holdfast_model::rollout::ROLE));
        self
    }

    /// Sets the node, which has priority over all roles.
    #[must_use]
    pub fn node(mut self, name: impl Into<String>) -> Self {
        self.selector.node = Some(name.into());
        self
    }

    /// Returns the roles of the service, in increasing priority.
    pub fn roles(&self) -> &[String] {
        &self.selector.roles
    }

    /// Returns the name of the service's node, if one is set.
    pub fn node_name(&self) -> Option<&str> {
        self.selector.node.as_deref()
    }

    /// Sets the name in reports, by which rollouts select instances.
    #[must_use]
    pub fn instance(mut self, name: impl Into<String>) -> Self {
        self.instance = Some(name.into());
        self
    }

    /// Returns the entry that applies to each field under a prefix. Field names have their parts joined with `/`. The keys of
    /// locks and elections are no fields, and neither is a `null` of an imported file.
    ///
    /// # Errors
    ///
    /// Returns [`ConfigError::Key`] if a key is neither a valid field nor an override.
    pub fn choose(
        &self,
        prefix: &str,
        view: &MirrorView,
    ) -> Result<BTreeMap<String, Chosen>, ConfigError> {
        let (chosen, invalid) = self.choose_valid(prefix, view);
        match invalid.into_iter().next() {
            Some(InvalidKey { key, why }) => Err(ConfigError::Key { key, why }),
            None => Ok(chosen),
        }
    }

    /// Returns the entry that applies to each field under a prefix, and the keys that are neither a valid field nor an
    /// override. [`Place::choose`] fails for such keys instead.
    pub fn choose_valid(
        &self,
        prefix: &str,
        view: &MirrorView,
    ) -> (BTreeMap<String, Chosen>, Vec<InvalidKey>) {
        let (mut chosen, invalid) = self.choose_with_nulls(prefix, view);
        chosen.retain(|_, chosen| !marks_null(chosen.entry.key.as_bytes()));
        (chosen, invalid)
    }

    /// Like [`Place::choose_valid`], for a reader that knows where it can use the `null`s of an imported file.
    #[doc(hidden)]
    pub fn choose_with_nulls(
        &self,
        prefix: &str,
        view: &MirrorView,
    ) -> (BTreeMap<String, Chosen>, Vec<InvalidKey>) {
        let mut chosen = BTreeMap::<String, Chosen>::new();
        let mut invalid = Vec::new();
        let in_rollout = self.is_in_rollout(prefix, view);
        let rank = |layer: &Layer| self.selector.rank(layer, in_rollout);
        for entry in settings(prefix, view) {
            let (field, layer) = match split(prefix, entry) {
                Ok(split) => split,
                Err(why) => {
                    let key = entry.key.clone();
                    invalid.push(InvalidKey { key, why });
                    continue;
                }
            };
            if field == rollout::INSTANCES_FIELD {
                continue;
            }
            let Some(own) = rank(&layer) else {
                continue;
            };
            let current = chosen.get(field).and_then(|current| rank(&current.layer));
            if current.is_none_or(|current| current < own) {
                let entry = Arc::clone(entry);
                chosen.insert(field.to_owned(), Chosen { layer, entry });
            }
        }
        drop_outdated_marks(&mut chosen, |it| (&it.layer, it.entry.value.as_ref()));
        (chosen, invalid)
    }

    /// The field, the priority and the value of each entry.
    pub(in crate::config) fn ranked<'a>(
        &self,
        chosen: &'a BTreeMap<String, Chosen>,
    ) -> impl Iterator<Item = (&'a str, usize, &'a Value)> {
        chosen
            .iter()
            .filter_map(|(field, Chosen { layer, entry })| {
                Some((field.as_str(), self.rank(layer)?, entry.value.as_ref()?))
            })
    }

    /// The same for the entries that would apply without the chosen ones.
    pub(super) fn overridden<'a>(
        &self,
        prefix: &'a str,
        view: &'a MirrorView,
        chosen: &BTreeMap<String, Chosen>,
    ) -> impl Iterator<Item = (&'a str, usize, &'a Value)> {
        let in_rollout = self.is_in_rollout(prefix, view);
        let has_layers = settings(prefix, view).any(|entry| entry.key.as_bytes().contains(&b'@'));
        let entries = settings(prefix, view).take_while(move |_| has_layers);
        entries.filter_map(move |entry| {
            let (field, layer) = split(prefix, entry).ok()?;
            let applies = self.selector.rank(&layer, in_rollout).is_some();
            if !applies || chosen.get(field)?.layer == layer {
                return None;
            }
            Some((field, self.rank(&layer)?, entry.value.as_ref()?))
        })
    }

    /// The keys of a rollout end up beside the cluster's, so they are tried there, and replace no other variant or group.
    fn rank(&self, layer: &Layer) -> Option<usize> {
        let is_rollout = matches!(layer, Layer::Role(name) if name == rollout::ROLE);
        let layer = if is_rollout { &Layer::Cluster } else { layer };
        self.selector.rank(layer, false)
    }

    /// Whether a rollout has selected this instance.
    fn is_in_rollout(&self, prefix: &str, view: &MirrorView) -> bool {
        let Some(instance) = &self.instance else {
            return false;
        };
        let entry = view.get(rollout::instances_key(prefix));
        matches!(entry.and_then(|entry| entry.value.as_ref()), Some(Value::List(all)) if all.contains(instance))
    }
}

impl AsRef<Selector> for Place {
    fn as_ref(&self) -> &Selector {
        &self.selector
    }
}

/// A key that no configuration can contain.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{key}: {why}")]
pub struct InvalidKey {
    /// The invalid key.
    pub key: Key,
    /// What is wrong with the key, and what to write instead.
    pub why: &'static str,
}

/// The entries of a view without those of locks and elections.
pub(super) fn settings<'a>(
    prefix: &'a str,
    view: &'a MirrorView,
) -> impl Iterator<Item = &'a Arc<Entry>> {
    view.iter().filter(|entry| {
        let key = entry.key.as_bytes();
        let name = key.strip_prefix(prefix.as_bytes()).unwrap_or(key);
        !is_lock(name, entry.lease, entry.value.as_ref())
    })
}

/// Splits a key into field and layer.
pub(super) fn split<'a>(prefix: &str, entry: &'a Entry) -> Result<(&'a str, Layer), &'static str> {
    let text = std::str::from_utf8(entry.key.as_bytes()).map_err(|_| "it is not valid UTF-8")?;
    split_setting(text.strip_prefix(prefix).unwrap_or(text))
}

#[cfg(test)]
mod tests {
    use holdfast_proto::v1;

    use super::*;

    fn view(keys: &[&str]) -> MirrorView {
        let entries = keys.iter().zip(1..).map(|(key, revision)| {
            let text = v1::value::Kind::Text((*key).to_owned());
            let wire = v1::Entry {
                key: key.as_bytes().to_vec().into(),
                value: Some(v1::Value { kind: Some(text) }),
                modified: revision,
                ..v1::Entry::default()
            };
            Arc::new(Entry::from_wire(wire).unwrap())
        });
        let revision = keys.len() as u64;
        MirrorView::of(entries, revision..=revision)
    }

    fn place(roles: &[&str], node: Option<&str>) -> Place {
        Place {
            selector: Selector {
                roles: roles.iter().map(|role| (*role).to_owned()).collect(),
                node: node.map(str::to_owned),
            },
            instance: None,
        }
    }

    #[test]
    fn nodes_override_roles_and_later_roles_override_earlier_ones() {
        let view = view(&[
            "p/a",
            "p/a@role:db",
            "p/a@role:web",
            "p/a@node:n1",
            "p/b@role:db",
        ]);
        let cases: [(&[&str], Option<&str>, &str, bool); 6] = [
            (&[], None, "p/a", false),
            (&["db"], None, "p/a@role:db", true),
            (&["db", "web"], None, "p/a@role:web", true),
            (&["web", "db"], None, "p/a@role:db", true),
            (&["db", "web"], Some("n1"), "p/a@node:n1", true),
            (&["other"], Some("n2"), "p/a", false),
        ];
        for (roles, node, key, has_b) in cases {
            let chosen = place(roles, node).choose("p/", &view).unwrap();
            assert_eq!(chosen["a"].entry.key.to_string(), key, "{roles:?} {node:?}");
            assert_eq!(chosen.contains_key("b"), has_b && roles.contains(&"db"));
        }
    }

    #[test]
    fn empty_parts_are_rejected() {
        for key in ["p/@role:x", "p//a", "p/a/", "p/"] {
            let refused = place(&[], None).choose("p/", &view(&[key]));
            assert!(
                matches!(refused.err(), Some(ConfigError::Key { key: named, .. }) if named.to_string() == key),
                "{key}"
            );
        }
    }
}
