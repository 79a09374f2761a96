//! The tree of fields that serde deserializes.

use std::{
    cell::{Cell, OnceCell},
    collections::BTreeMap,
};

use serde_json::{Map, Value as Json};

use super::{ConfigError, layers::Chosen};
use crate::{Entry, Value};

pub(super) type Fields<'a> = BTreeMap<&'a str, Tree<'a>>;

/// A group of fields, or a value.
pub(super) enum Tree<'a> {
    Branch(Fields<'a>),
    Stored(Stored<'a>),
    /// From the defaults or an override.
    Json(&'a Json),
}

/// A value or a secret from the store.
pub(super) struct Stored<'a> {
    /// With its parts joined with `/`.
    pub(super) field: &'a str,
    pub(super) entry: &'a Entry,
    /// What is read instead of the text: a JSON document, or the number or flag that a field has asked for.
    pub(super) parsed: OnceCell<Json>,
    /// While set, no type can read it, which shows whether a field needs it.
    pub(super) is_withheld: Cell<bool>,
}

impl<'a> Stored<'a> {
    pub(super) fn new(field: &'a str, entry: &'a Entry) -> Self {
        Self {
            field,
            entry,
            parsed: OnceCell::new(),
            is_withheld: Cell::new(false),
        }
    }

    /// Its text, or its bytes if they are text.
    pub(super) fn text(&self) -> Option<&'a str> {
        match self.entry.value.as_ref()? {
            Value::Text(text) => Some(text),
            Value::Bytes(bytes) => std::str::from_utf8(bytes).ok(),
            _ => None,
        }
    }
}

/// The first value from the store with a property.
pub(super) fn find<'a>(
    fields: &'a Fields<'a>,
    is_wanted: &impl Fn(&Stored<'_>) -> bool,
) -> Option<&'a Stored<'a>> {
    fields.values().find_map(|tree| match tree {
        Tree::Branch(below) => find(below, is_wanted),
        Tree::Stored(stored) => is_wanted(stored).then_some(stored),
        Tree::Json(_) => None,
    })
}

/// Combines the defaults, the selected entries and an emergency override, in increasing priority.
pub(super) fn build<'a>(
    defaults: Option<&'a Json>,
    chosen: &'a BTreeMap<String, Chosen>,
    overlay: Option<&'a Map<String, Json>>,
) -> Result<Fields<'a>, ConfigError> {
    let mut root = match defaults {
        Some(Json::Object(fields)) => of_json(fields),
        _ => Fields::new(),
    };
    // Ordered by name, so that a key precedes those below it.
    for (field, Chosen { entry, .. }) in chosen {
        insert(&mut root, field, Stored::new(field, entry))?;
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
                fields.insert(name, Tree::Json(value));
            }
        }
    }
}

fn insert<'a>(
    fields: &mut Fields<'a>,
    field: &'a str,
    stored: Stored<'a>,
) -> Result<(), ConfigError> {
    let Some((part, rest)) = field.split_once('/') else {
        fields.insert(field, Tree::Stored(stored));
        return Ok(());
    };
    let below = fields
        .entry(part)
        .or_insert_with(|| Tree::Branch(Fields::new()));
    // An imported table or section without names is filled by later keys.
    if matches!(below, Tree::Stored(above) if matches!(&above.entry.value, Some(Value::Json(text)) if text == "{}"))
    {
        *below = Tree::Branch(Fields::new());
    }
    match below {
        Tree::Branch(fields) => insert(fields, rest, stored),
        Tree::Stored(above) => Err(ConfigError::Clash {
            key: above.entry.key.clone(),
            below: stored.entry.key.clone(),
        }),
        // Keys have priority over a default.
        Tree::Json(_) => {
            let mut fields = Fields::new();
            insert(&mut fields, rest, stored)?;
            *below = Tree::Branch(fields);
            Ok(())
        }
    }
}

fn of_json(fields: &Map<String, Json>) -> Fields<'_> {
    let fields = fields.iter().map(|(name, value)| {
        let tree = match value {
            Json::Object(fields) => Tree::Branch(of_json(fields)),
            value => Tree::Json(value),
        };
        (name.as_str(), tree)
    });
    fields.collect()
}
