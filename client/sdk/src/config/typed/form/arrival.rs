//! Checks that the type reads each part of the values that a form has written, and that the secrets among them are encrypted.

use std::collections::BTreeSet;

use holdfast_model::setting::{Content, Origin};
use serde_json::Value as Json;

use super::{
    FieldPath, SaveError,
    difference::Change,
    draft::Start,
    reading::{Reading, below},
};
use crate::config::typed::deserialize::{Node, Usage};

/// `after` is how the type reads the keys with these changes.
pub(super) fn check(
    start: Start<'_>,
    changes: &[Change],
    after: &Reading,
) -> Result<(), SaveError> {
    let plain_moves = start.kept.plain_moves().iter();
    let mut arrival = Arrival {
        after,
        moved_plain: plain_moves.map(|(_, to)| to.as_slice()).collect(),
        names_in_lists: BTreeSet::new(),
    };
    add_names(start.before.settings(), false, &mut arrival.names_in_lists);
    for Change { field, value } in changes {
        if let Some(value) = value {
            arrival.check(field, value)?;
        }
    }
    Ok(())
}

struct Arrival<'a> {
    after: &'a Reading,
    /// The fields for secrets that may stay plain, because their values have only moved.
    moved_plain: BTreeSet<&'a FieldPath>,
    /// The names that the items of lists had before.
    names_in_lists: BTreeSet<&'a str>,
}

impl Arrival<'_> {
    fn check(&self, field: &FieldPath, value: &Json) -> Result<(), SaveError> {
        let node = self.after.node(field);
        let is_sealed = node.is_some_and(|node| matches!(node.content, Content::Secret(_)));
        match (self.after.usage(field), node, value) {
            (Usage::Secret, ..) if is_sealed || self.moved_plain.contains(field) => Ok(()),
            (Usage::Secret | Usage::Unknown, ..) => Err(SaveError::at(field, UNCLEAR)),
            (_, Some(node), _) if self.after.is_leased(node) => Err(SaveError::at(field, LEASED)),
            (Usage::Plain | Usage::Discarded, _, Json::Null) => Ok(()),
            (Usage::Plain | Usage::Discarded, _, Json::Object(parts)) if !parts.is_empty() => {
                let mut parts = parts.iter();
                parts.try_for_each(|(name, part)| {
                    self.check(&[field, std::slice::from_ref(name)].concat(), part)
                })
            }
            (Usage::Plain, Some(node), _) => self.check_items(node, field),
            _ => Err(SaveError::at(field, NOT_READ)),
        }
    }

    fn check_items(&self, node: &Node, field: &FieldPath) -> Result<(), SaveError> {
        let parts = node.content.parts().iter();
        for part in parts.filter(|part| part.origin != Origin::Absent) {
            let field = below(field, part);
            match part.state.usage {
                _ if matches!(part.content, Content::Secret(_)) => {}
                Usage::Secret if self.moved_plain.contains(&field[..]) => {}
                Usage::Secret | Usage::DiscardedSecret | Usage::Unknown => {
                    return Err(SaveError::at(&field, UNCLEAR));
                }
                // Items keep the fields of a newer version. A name that no item had is a mistake.
                Usage::Ignored if self.names_in_lists.contains(part.name.as_str()) => {}
                Usage::Ignored => return Err(SaveError::at(&field, NOT_READ)),
                Usage::Plain | Usage::Discarded => self.check_items(part, &field)?,
            }
        }
        Ok(())
    }
}

fn add_names<'a>(node: &'a Node, in_list: bool, names: &mut BTreeSet<&'a str>) {
    if in_list {
        names.insert(&node.name);
    }
    let in_list = in_list || matches!(node.content, Content::List(_));
    for part in node.content.parts() {
        add_names(part, in_list, names);
    }
}

const UNCLEAR: &str = "the type of the settings does not tell whether this value is a secret; give its variants a tag, or its secret a name of its own";
const NOT_READ: &str =
    "the service would not use this value; check its name, and the fields that belong with it";
const LEASED: &str =
    "a running program has set this value for as long as its lease lasts; change it there";
