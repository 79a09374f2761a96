//! The stored values that the placeholders in changed settings stand for, and how lists with secrets are written.
//!
//! A value that was stored or read as a secret is written as one, so no form can move it to a field that shows it. Only a plain
//! value that moves from one field for a secret to another stays plain here: an older version may still read it.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{
    secret::{self, list},
    setting::{Content, Origin},
};
use serde_json::Value as Json;

use super::{
    FieldPath, Fields, Form, SaveError,
    difference::{Change, SecretFields},
    draft::check_size,
    index::Name,
    moves::Moves,
    placeholder,
    reading::{Reading, has_secret},
};
use crate::{
    Key, Secret, Value,
    config::{
        typed::{
            deserialize::{Node, Usage},
            keys::{Keys, Write},
        },
        values::leaf_value,
    },
};

pub(super) struct Kept {
    /// By the text of their placeholders.
    values: BTreeMap<String, Parted>,
    moves: Moves,
    /// The old and the new field of each placeholder whose value was stored without any encryption.
    plain_moves: Vec<(Vec<String>, Vec<String>)>,
    /// The lists that are secrets already.
    packed: BTreeSet<Key>,
}

/// A value whose secrets are apart from it.
#[derive(Clone, Default)]
struct Parted {
    /// It has `null` for each secret.
    json: Json,
    /// By their paths within the value. An empty path is the whole value.
    secrets: BTreeMap<Vec<String>, Secret>,
    /// The paths of the placeholders whose values were stored without any encryption.
    plain: Fields,
}

impl Kept {
    /// Fails unless each placeholder in the changes was shown, and may go where it is now.
    pub(super) fn of(
        prefix: &str,
        stored: &Keys,
        before: &Reading,
        form: &Form,
        changes: &[Change],
    ) -> Result<Self, SaveError> {
        let mut kept = Self::without_placeholders(stored);
        let values = changes
            .iter()
            .filter_map(|it| Some((it.value.as_ref()?, &it.field)));
        let returned = values.flat_map(|(value, field)| placeholder::find(value, field));
        let returned = Vec::from_iter(returned);
        if returned.is_empty() {
            return Ok(kept);
        }

        let shown = before.shown();
        let mut sources = placeholder::find(&shown, &[]);
        sources.retain(|(field, text)| placeholder::of(field) == *text);
        let sources = BTreeMap::from_iter(sources.into_iter().map(|(field, text)| (text, field)));
        let changed = BTreeSet::from_iter(changes.iter().map(|it| it.field.as_slice()));
        let secrets = before.revealed(stored);
        let mut moves = Vec::new();
        for (to, text) in returned {
            let refused = |message| SaveError::at(&to, message);
            let from = sources.get(text).ok_or_else(|| refused(MANGLED))?;
            let has_left = (1..=from.len()).any(|depth| changed.contains(&from[..depth]));
            if !has_left || kept.values.contains_key(text) {
                return Err(refused(COPIED));
            }
            let value = before.node(from).and_then(|it| Parted::of(it, &secrets));
            // The fields of a group outside of lists need several keys.
            let value =
                value.filter(|it| !it.json.is_object() || before.list_above(from).is_some());
            let mut value = value.ok_or_else(|| refused(UNREADABLE))?;
            if before
                .key(from)
                .is_some_and(|key| !stored.entries[key].is_secret())
            {
                value.plain.insert(Vec::new());
                kept.plain_moves.push((from.clone(), to.clone()));
            }
            kept.values.insert(text.to_owned(), value);
            moves.push((from.clone(), to));
        }
        kept.moves = Moves::of(prefix, stored, before, &form.settings, moves)?;
        Ok(kept)
    }

    pub(super) fn without_placeholders(stored: &Keys) -> Self {
        let revealed = stored.secrets.iter();
        let packed = revealed.filter(|(_, it)| list::is_packed(&it.secret));
        Self {
            values: BTreeMap::new(),
            moves: Moves::default(),
            plain_moves: Vec::new(),
            packed: packed.map(|(key, _)| key.clone()).collect(),
        }
    }

    pub(super) fn moves(&self) -> &Moves {
        &self.moves
    }

    pub(super) fn plain_moves(&self) -> &[(Vec<String>, Vec<String>)] {
        &self.plain_moves
    }

    /// Whether a value contains one of the placeholders.
    pub(super) fn is_in(&self, value: &Json) -> bool {
        let mut found = placeholder::find(value, &[]).into_iter();
        found.any(|(_, text)| self.values.contains_key(text))
    }

    /// What the key of a single value or a list gets. `secrets` are the fields that the type reads as secrets.
    pub(super) fn write(
        &self,
        name: &Name,
        value: &Json,
        secrets: &SecretFields,
    ) -> Result<Write, SaveError> {
        let mut value = self.resolve(value);
        let within = secrets.range(name.field.clone()..);
        for field in within.take_while(|it| it.starts_with(&name.field)) {
            value.take_secret(&field[name.field.len()..]);
        }
        let was_packed = self.packed.contains(&name.key);
        let is_unchanged = |at: &Vec<String>| {
            value.plain.contains(at) && secrets.contains(&[&name.field[..], at].concat())
        };
        let stays_plain = !was_packed && value.secrets.keys().all(is_unchanged);
        let write = match value.into_write(was_packed) {
            Some(Write::Secret(secret)) if stays_plain => {
                secret::to_value(&list::bare(secret)).map(Write::Plain)
            }
            write => write,
        };
        let write = write.ok_or_else(|| SaveError::at(&name.field, UNREADABLE))?;
        check_size(&name.field, write.size())?;
        Ok(write)
    }

    /// Replaces the placeholders.
    fn resolve(&self, value: &Json) -> Parted {
        let mut whole = Parted {
            json: value.clone(),
            ..Parted::default()
        };
        for (at, text) in placeholder::find(value, &[]) {
            let place = whole.json.pointer_mut(&list::pointer(&at));
            if let (Some(place), Some(part)) = (place, self.values.get(text).cloned()) {
                *place = part.json;
                whole.add_secrets(&at, part.secrets);
                if !part.plain.is_empty() {
                    whole.plain.insert(at);
                }
            }
        }
        whole
    }
}

impl Parted {
    /// The stored value of a node. `None`: a part of it cannot be read, or comes from the environment.
    fn of(node: &Node, secrets: &BTreeMap<String, Secret>) -> Option<Self> {
        let is_secret = node.state.usage == Usage::Secret && !has_secret(node);
        let secret = match &node.content {
            _ if matches!(node.origin, Origin::Environment(_)) => return None,
            Content::InvalidJson(..) => return None,
            Content::Secret(name) => secrets.get(&**name)?.clone(),
            Content::Bytes(bytes) if is_secret => secret::from_value(&Value::from(bytes.clone())),
            _ => {
                let mut value = Self::of_parts(node, secrets)?;
                if is_secret {
                    value.take_secret(&[]);
                }
                return Some(value);
            }
        };
        Some(Self {
            secrets: [(Vec::new(), secret)].into(),
            ..Self::default()
        })
    }

    fn of_parts(node: &Node, secrets: &BTreeMap<String, Secret>) -> Option<Self> {
        let mut whole = Self::default();
        let mut parts = Vec::new();
        for part in node.content.parts() {
            if part.origin != Origin::Absent && !part.state.is_unused {
                let value = Self::of(part, secrets)?;
                whole.add_secrets(std::slice::from_ref(&part.name), value.secrets);
                parts.push((part.name.clone(), value.json));
            }
        }
        whole.json = match &node.content {
            Content::Group(_) => parts.into_iter().collect(),
            Content::List(_) => parts.into_iter().map(|(_, item)| item).collect(),
            value => serde_json::to_value(value).ok()?,
        };
        Some(whole)
    }

    fn add_secrets(&mut self, at: &FieldPath, secrets: BTreeMap<Vec<String>, Secret>) {
        let secrets = secrets.into_iter();
        let secrets = secrets.map(|(path, secret)| ([at, &path].concat(), secret));
        self.secrets.extend(secrets);
    }

    /// Makes a secret of a part, unless it is one or has one.
    fn take_secret(&mut self, at: &FieldPath) {
        let part = self.json.pointer_mut(&list::pointer(at));
        let Some(part) = part.filter(|part| !part.is_null()) else {
            return;
        };
        let next = self.secrets.range(at.to_vec()..).next();
        if next.is_none_or(|(path, _)| !path.starts_with(at)) {
            let secret = secret::from_value(&leaf_value(&part.take()));
            self.secrets.insert(at.to_vec(), secret);
        }
    }

    /// `None` for a group with secrets, which one key cannot hold.
    fn into_write(mut self, was_packed: bool) -> Option<Write> {
        if let Some(secret) = self.secrets.remove(&Vec::new()) {
            return Some(Write::Secret(secret));
        }
        let is_list = self.json.is_array();
        if self.secrets.is_empty() && !(was_packed && is_list) {
            return Some(Write::Plain(leaf_value(&self.json)));
        }
        let parts = self.secrets.into_iter();
        let parts = parts.map(|(at, secret)| (list::pointer(&at), secret));
        is_list.then(|| Write::Secret(list::pack(self.json, parts.collect())))
    }
}

const MANGLED: &str =
    "a placeholder keeps a secret only if it is unchanged; restore it, or enter the value itself";
const COPIED: &str = "a placeholder can move, but cannot be copied; enter the value itself";
const UNREADABLE: &str =
    "the value behind this placeholder cannot be moved; enter the value itself";
