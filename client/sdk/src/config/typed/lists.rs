//! Lists with secrets. Each is [one secret](holdfast_model::secret::list), which the reader replaces with its items.
//!
//! A recorded part becomes a secret of its own, named `FIELD/POINTER`. So only a [`Secret`] field gets it.

use std::collections::BTreeMap;

use holdfast_model::{secret::list, setting::Content};
use serde::de::DeserializeOwned;

use super::{
    FieldError,
    deserialize::{self, Node},
    layers::Chosen,
};
use crate::{Secret, Value, mirror::SecretSnapshot};

/// Replaces each revealed list at or below a node with its items.
pub(super) fn expand(node: &mut Node, chosen: &BTreeMap<String, Chosen>, secrets: &SecretSnapshot) {
    let Content::Secret(field) = &node.content else {
        let parts = node.content.parts_mut().into_iter().flatten();
        return parts.for_each(|part| expand(part, chosen, secrets));
    };
    let secret = chosen.get(&**field).and_then(|it| secrets.get(&it.entry));
    let Some((items, parts)) = secret.and_then(list::unpack) else {
        return;
    };
    let mut list = Node::of_value(field, node.rank, &Value::Json(items.to_string()));
    let names = parts.iter().map(|(at, _)| (&**at, part_name(field, at)));
    mark_parts(&mut list, "", &names.collect());
    node.content = list.content;
}

/// The secret parts of a field's list, by their names. Other secrets have none.
pub(super) fn parts(field: &str, secret: &Secret) -> impl Iterator<Item = (String, Secret)> {
    let parts = list::unpack(secret).into_iter().flat_map(|(_, it)| it);
    parts.map(move |(at, secret)| (part_name(field, &at), secret))
}

/// The field of the secret that has caused an error, if the type has a list there. `settings` must not have been read.
pub(super) fn needed_for<T: DeserializeOwned>(
    error: &FieldError,
    mut settings: Node,
) -> Option<String> {
    let node = error.path().try_fold(&mut settings, |node, name| {
        let mut parts = node.content.parts_mut()?.iter_mut();
        parts.find(|part| part.name == name)
    })?;
    let Content::Secret(field) = &node.content else {
        return None;
    };
    let field = field.to_string();
    node.content = Content::List(Vec::new());
    let next = deserialize::read::<T>(&mut settings).err();
    let is_accepted = next.is_none_or(|next| next.path().ne(error.path()));
    is_accepted.then_some(field)
}

fn mark_parts(node: &mut Node, at: &str, names: &BTreeMap<&str, String>) {
    if let Some(name) = names.get(at) {
        node.content = Content::Secret(name.as_str().into());
    }
    for part in node.content.parts_mut().into_iter().flatten() {
        let step = list::pointer(std::slice::from_ref(&part.name));
        mark_parts(part, &format!("{at}{step}"), names);
    }
}

/// No field has such a name, because a pointer begins with `/`, and no part of a field is empty.
fn part_name(field: &str, pointer: &str) -> String {
    format!("{field}/{pointer}")
}
