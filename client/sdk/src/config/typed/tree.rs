//! The tree of fields that serde deserializes.

use std::collections::BTreeMap;

use serde_json::{Map, Value as Json};

use super::{ConfigError, layers::Chosen};
use crate::{Entry, Secret, Value, config::mirror::SecretSnapshot};

pub(super) type Fields<'a> = BTreeMap<&'a str, Tree<'a>>;

/// A group of fields, or a value.
pub(super) enum Tree<'a> {
    Branch(Fields<'a>),
    Leaf(Leaf<'a>),
}

/// A value.
#[derive(Clone, Copy)]
pub(super) enum Leaf<'a> {
    /// From the store.
    Value(&'a Entry),
    /// A revealed secret from the store.
    Secret(&'a Entry, &'a Secret),
    /// From the defaults, an override or a JSON value.
    Json(&'a Json),
}

/// Combines the defaults, the selected entries and an emergency override, in increasing priority.
pub(super) fn build<'a>(
    defaults: Option<&'a Json>,
    chosen: &'a BTreeMap<String, Chosen>,
    secrets: &'a SecretSnapshot,
    overlay: Option<&'a Map<String, Json>>,
) -> Result<Fields<'a>, ConfigError> {
    let mut root = match defaults {
        Some(Json::Object(fields)) => of_json(fields),
        _ => Fields::new(),
    };
    // Ordered by name, so that a key precedes those below it.
    for (field, Chosen { entry, .. }) in chosen {
        let leaf = match (entry.is_secret(), secrets.get(entry)) {
            (false, _) => Leaf::Value(entry),
            (true, Some(secret)) => Leaf::Secret(entry, secret),
            (true, None) => {
                return Err(ConfigError::Secret {
                    key: entry.key.clone(),
                    why: "no reason to reveal it was given; set one with `reveal`".to_owned(),
                });
            }
        };
        insert(&mut root, field, leaf, entry)?;
    }
    if let Some(overlay) = overlay {
        apply_overlay(&mut root, overlay);
    }
    Ok(root)
}

/// Replaces values, and merges groups of fields. A JSON value from the store is replaced as a
/// whole.
fn apply_overlay<'a>(fields: &mut Fields<'a>, overlay: &'a Map<String, Json>) {
    for (name, value) in overlay {
        let name = name.as_str();
        match (fields.get_mut(name), value) {
            (Some(Tree::Branch(below)), Json::Object(overlay)) => apply_overlay(below, overlay),
            (_, Json::Object(overlay)) => {
                fields.insert(name, Tree::Branch(of_json(overlay)));
            }
            (_, value) => {
                fields.insert(name, Tree::Leaf(Leaf::Json(value)));
            }
        }
    }
}

fn insert<'a>(
    fields: &mut Fields<'a>,
    field: &'a str,
    leaf: Leaf<'a>,
    entry: &Entry,
) -> Result<(), ConfigError> {
    let Some((part, rest)) = field.split_once('/') else {
        fields.insert(field, Tree::Leaf(leaf));
        return Ok(());
    };
    let below = fields
        .entry(part)
        .or_insert_with(|| Tree::Branch(Fields::new()));
    // An imported table or section without names is filled by later keys.
    if matches!(below, Tree::Leaf(Leaf::Value(above)) if matches!(&above.value, Some(Value::Json(text)) if text == "{}"))
    {
        *below = Tree::Branch(Fields::new());
    }
    match below {
        Tree::Branch(fields) => insert(fields, rest, leaf, entry),
        Tree::Leaf(Leaf::Value(above) | Leaf::Secret(above, _)) => Err(ConfigError::Clash {
            key: above.key.clone(),
            below: entry.key.clone(),
        }),
        // Keys have priority over a default.
        Tree::Leaf(Leaf::Json(_)) => {
            let mut fields = Fields::new();
            insert(&mut fields, rest, leaf, entry)?;
            *below = Tree::Branch(fields);
            Ok(())
        }
    }
}

fn of_json(fields: &Map<String, Json>) -> Fields<'_> {
    let fields = fields.iter().map(|(name, value)| {
        let tree = match value {
            Json::Object(fields) => Tree::Branch(of_json(fields)),
            value => Tree::Leaf(Leaf::Json(value)),
        };
        (name.as_str(), tree)
    });
    fields.collect()
}
