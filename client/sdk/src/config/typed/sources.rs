//! Where each field of a configuration has its value from.

use std::{
    collections::{BTreeMap, BTreeSet},
    time::SystemTime,
};

use holdfast_model::setting::Origin;
use holdfast_proto::{Key, Timestamp, name};

use super::{Explanation, deserialize::Node, layers::Chosen};
use crate::{Layer, Override};

/// Fields are named as in keys.
pub(super) struct Sources<'a> {
    pub(super) fields: BTreeMap<String, Explanation>,
    /// Those that lower layers have for another variant.
    pub(super) unused: BTreeSet<String>,
    /// The keys that give way to another name of their field in the same layer.
    pub(super) shadowed: BTreeSet<Key>,
    chosen: &'a BTreeMap<String, Chosen>,
    active_override: Option<&'a Override>,
}

impl<'a> Sources<'a> {
    /// Describes settings that have been read.
    pub(super) fn of(
        settings: &Node,
        chosen: &'a BTreeMap<String, Chosen>,
        active_override: Option<&'a Override>,
    ) -> Self {
        let mut sources = Self {
            fields: BTreeMap::new(),
            unused: BTreeSet::new(),
            shadowed: BTreeSet::new(),
            chosen,
            active_override,
        };
        sources.add_fields("", settings, false);
        sources
    }

    fn add_fields(&mut self, above: &str, group: &Node, is_unused: bool) {
        for node in group.content.parts() {
            let field = format!("{above}{}", name::encode_if_needed(&node.name));
            let is_unused = is_unused || node.state.is_unused;
            let shadowed = node.state.shadowed.iter();
            let shadowed = shadowed.map(|field| self.chosen[&**field].entry.key.clone());
            self.shadowed.extend(shadowed);
            let has_fields = node.content.is_group() && !node.content.parts().is_empty();
            if has_fields {
                self.add_fields(&format!("{field}/"), node, is_unused);
            }
            let explanation = match (&node.origin, self.active_override) {
                (Origin::Key(key), _) => {
                    // The key may use an alias or another spelling.
                    let explanation = of_key(&self.chosen[&**key]);
                    self.fields.insert(key.to_string(), explanation.clone());
                    explanation
                }
                _ if has_fields => continue,
                (Origin::Default, _) => of_default(),
                (Origin::Environment(name), _) => of_variable(name),
                (Origin::Override, Some(active_override)) => of_override(active_override),
                _ => continue,
            };
            if is_unused {
                self.unused.insert(field.clone());
            }
            for other in &node.state.other_names {
                let other = format!("{above}{}", name::encode_if_needed(other));
                self.fields.insert(other, explanation.clone());
            }
            self.fields.insert(field, explanation);
        }
    }
}

fn of_key(Chosen { layer, entry }: &Chosen) -> Explanation {
    Explanation {
        layer: layer.clone(),
        key: Some(entry.key.clone()),
        revision: Some(entry.modified),
        author: entry.author.clone(),
        note: entry.note.clone(),
        at: Some(entry.at),
    }
}

fn of_default() -> Explanation {
    Explanation {
        layer: Layer::Default,
        key: None,
        revision: None,
        author: String::new(),
        note: String::new(),
        at: None,
    }
}

fn of_variable(name: &str) -> Explanation {
    Explanation {
        layer: Layer::Override,
        author: "environment".to_owned(),
        note: name.to_owned(),
        ..of_default()
    }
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
