//! The tree of fields that keys stand for. The SDK reads it into a service's type, and servers check it against a schema.
//!
//! Invariants:
//! 1. A higher layer replaces the values of lower ones. Groups are merged field by field.
//! 2. Each part knows its layer, because only the type or the schema can tell which fields exclude each other.
//! 3. Each value knows those that it replaces, because a tag that repeats a lower one chooses no other variant.

mod content;
mod variant;

use std::{collections::BTreeMap, sync::Arc};

use holdfast_proto::{Value, name};
use serde_json::Value as Json;

pub use self::{
    content::{Content, Scalar},
    variant::{Member, choose_variants},
};
use crate::layer::ENVIRONMENT_RANK;

/// A group of fields, a list or a value. `S` is what a reader notes about it.
#[derive(Clone)]
pub struct Setting<S = ()> {
    /// Its name in its group, or its position in its list.
    pub name: String,
    /// Its value or its parts.
    pub content: Content<S>,
    /// The [priority](crate::layer::Selector::rank) of the highest layer that sets it or a part of it.
    pub rank: usize,
    /// What that layer has it from.
    pub origin: Origin,
    /// The notes of a reader.
    pub state: S,
    /// What lower layers have instead of its value, with their ranks.
    replaced: Vec<(usize, Option<Scalar>)>,
}

/// Where a setting comes from. Keys are named by their fields, without prefix and layer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Origin {
    /// No layer has it, but the type requires it.
    Absent,
    /// The defaults.
    Default,
    /// The field of a key or of a variable, which lies below this group.
    Path(Arc<str>),
    /// The value of a key.
    Key(Arc<str>),
    /// The environment variable with this name.
    Environment(Arc<str>),
    /// An emergency override.
    Override,
}

/// An environment variable that sets a field. It has no `Debug`, because its text may be a secret.
#[derive(Clone)]
pub struct Variable {
    /// Its name in the environment.
    pub name: String,
    /// Its field, spelled as in a key.
    pub field: String,
    /// Its value.
    pub text: String,
}

/// Two keys of one layer that set the same field.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Clash {
    /// The first has a value, and the second is below it.
    Below(Arc<str>, Arc<str>),
    /// They are two spellings of one name, such as `50%` and `50%25`.
    Spelling(Arc<str>, Arc<str>),
}

impl<S: Default> Setting<S> {
    /// Combines the defaults, the keys and an emergency override. A key comes as its field, its rank and its value.
    pub fn of_layers<'a>(
        defaults: Option<&Json>,
        keys: impl IntoIterator<Item = (&'a str, usize, &'a Value)>,
        overlay: Option<&Json>,
    ) -> (Self, Vec<Clash>) {
        Self::with_environment(defaults, keys, &[], overlay)
    }

    /// The same, with variables between the keys and the override. No variable may set a field at or below that of another.
    pub fn with_environment<'a>(
        defaults: Option<&Json>,
        keys: impl IntoIterator<Item = (&'a str, usize, &'a Value)>,
        environment: &[Variable],
        overlay: Option<&Json>,
    ) -> (Self, Vec<Clash>) {
        let mut layers = vec![Self::new(Content::Group(Vec::new()), 0, Origin::Default)];
        layers.extend(defaults.map(|json| Self::of_json(json, 0, &Origin::Default)));
        for (field, rank, value) in keys {
            layers.push(Self::of_value(field, rank, value).within_groups(field));
        }
        layers.extend(environment.iter().map(Self::of_variable));
        layers.extend(overlay.map(|json| Self::of_json(json, usize::MAX, &Origin::Override)));
        let mut clashes = Vec::new();
        (Self::merge(layers, &mut clashes), clashes)
    }

    /// Takes note of the keys that do not count, because a higher layer has a key for the same field.
    pub fn note_overridden<'a>(
        &mut self,
        keys: impl IntoIterator<Item = (&'a str, usize, &'a Value)>,
    ) {
        let (overridden, _) = Self::of_layers(None, keys, None);
        self.note_replaced(&overridden);
    }

    /// The rank of the layer that has changed it to its value. Higher layers only repeat that value.
    pub fn rank_of_change(&self) -> usize {
        let own = self.content.scalar();
        let lower = self.replaced.iter().filter(|(rank, _)| *rank < self.rank);
        let others = lower.clone().filter(|(_, value)| *value != own);
        let last_other = others.map(|(rank, _)| *rank).max();
        let repetitions = lower.map(|(rank, _)| *rank);
        let repetitions = repetitions.filter(|rank| Some(*rank) > last_other);
        repetitions.min().unwrap_or(self.rank)
    }

    /// The value of one key.
    pub fn of_value(field: &str, rank: usize, value: &Value) -> Self {
        let origin = Origin::Key(field.into());
        let content = match value {
            Value::Text(text) => Scalar::Text(text.clone()).into(),
            Value::Integer(number) => Scalar::Signed(*number).into(),
            Value::Float(number) => Scalar::Float(*number).into(),
            Value::Boolean(flag) => Scalar::Boolean(*flag).into(),
            Value::Bytes(bytes) => Content::Bytes(bytes.to_vec()),
            Value::Sealed(_) => Content::Secret(field.into()),
            Value::List(items) => return Self::of_json(&items.as_slice().into(), rank, &origin),
            Value::Json(text) => match serde_json::from_str(text) {
                Ok(json) => return Self::of_json(&json, rank, &origin),
                Err(error) => Content::InvalidJson(error.line(), error.column()),
            },
        };
        Self::new(content, rank, origin)
    }

    /// A required field without a key. It is `null`, whose [other form](Content::other_forms) is an empty group.
    pub fn absent(name: &str) -> Self {
        Self::new(Scalar::Null.into(), 0, Origin::Absent).named(name)
    }

    /// Combines what several layers have for one field. There must be at least one.
    pub fn merge(mut layers: Vec<Self>, clashes: &mut Vec<Clash>) -> Self {
        layers.sort_by_key(|layer| (layer.rank, layer.origin != Origin::Absent));
        clashes.extend(layers.windows(2).filter_map(|two| two[0].clash(&two[1])));
        let mut top = layers.pop().expect("a field is in at least one layer");
        top.state = S::default();
        let replaced = layers.iter().rposition(|lower| top.replaces(lower));
        let mut groups = layers.split_off(replaced.map_or(0, |last| last + 1));
        if !top.content.is_group() {
            layers.iter().for_each(|lower| top.note_replaced(lower));
        }
        if groups.is_empty() {
            return top;
        }
        let mut fields = BTreeMap::<String, Vec<Self>>::new();
        for group in groups.iter_mut().chain([&mut top]) {
            for field in group.content.take_parts() {
                fields.entry(field.name.clone()).or_default().push(field);
            }
        }
        let mut merged = Vec::new();
        for layers in fields.into_values() {
            merged.push(Self::merge(layers, clashes));
        }
        top.content = Content::Group(merged);
        top
    }

    /// Gives it another name.
    #[must_use]
    pub fn named(self, name: impl Into<String>) -> Self {
        Self {
            name: name.into(),
            ..self
        }
    }

    /// Whether a key has set it or a part of it.
    pub fn contains_key(&self, field: &str) -> bool {
        matches!(&self.origin, Origin::Key(own) if **own == *field)
            || (self.content.parts().iter()).any(|part| part.contains_key(field))
    }

    fn new(content: Content<S>, rank: usize, origin: Origin) -> Self {
        Self {
            name: String::new(),
            content,
            rank,
            origin,
            state: S::default(),
            replaced: Vec::new(),
        }
    }

    fn of_variable(Variable { name, field, text }: &Variable) -> Self {
        let origin = Origin::Environment(name.as_str().into());
        Self::new(Scalar::Text(text.clone()).into(), ENVIRONMENT_RANK, origin).within_groups(field)
    }

    /// Puts a value within the groups that its field names.
    fn within_groups(self, field: &str) -> Self {
        let (path, rank) = (Origin::Path(field.into()), self.rank);
        let mut setting = self;
        for part in field.rsplit('/') {
            let fields = vec![setting.named(name::decode_or_keep(part))];
            setting = Self::new(Content::Group(fields), rank, path.clone());
        }
        setting
    }

    fn of_json(json: &Json, rank: usize, origin: &Origin) -> Self {
        let part = |name: String, json| Self::of_json(json, rank, origin).named(name);
        let content = match json {
            Json::Null => Scalar::Null.into(),
            Json::Bool(flag) => Scalar::Boolean(*flag).into(),
            Json::Number(number) => Scalar::of_number(number).into(),
            Json::String(text) => Scalar::Text(text.clone()).into(),
            Json::Array(items) => {
                let items = items.iter().enumerate();
                Content::List(items.map(|(at, it)| part(at.to_string(), it)).collect())
            }
            Json::Object(fields) => {
                let fields = fields.iter();
                Content::Group(fields.map(|(name, it)| part(name.clone(), it)).collect())
            }
        };
        Self::new(content, rank, origin.clone())
    }

    fn note_replaced(&mut self, lower: &Self) {
        let Content::Group(fields) = &mut self.content else {
            self.replaced.push((lower.rank, lower.content.scalar()));
            self.replaced.extend_from_slice(&lower.replaced);
            return;
        };
        let parts = lower.content.parts().iter();
        let by_name: BTreeMap<_, _> = parts.map(|part| (&part.name, part)).collect();
        for field in fields {
            if let Some(lower) = by_name.get(&field.name) {
                field.note_replaced(lower);
            }
        }
    }

    fn replaces(&self, lower: &Self) -> bool {
        let are_groups = self.content.is_group() && lower.content.is_group();
        // The format of overrides promises that a JSON value is replaced as a whole.
        let overrides_value = self.origin == Origin::Override && lower.key_with_value().is_some();
        !are_groups || overrides_value
    }

    fn clash(&self, next: &Self) -> Option<Clash> {
        let key = self.key_with_value().filter(|_| self.rank == next.rank)?;
        match &next.origin {
            Origin::Path(below) => Some(Clash::Below(key.clone(), below.clone())),
            Origin::Key(other) => Some(Clash::Spelling(key.clone(), other.clone())),
            _ => None,
        }
    }

    /// `{}` is no value: it stands for an empty table or section, which later keys fill.
    fn key_with_value(&self) -> Option<&Arc<str>> {
        match (&self.origin, &self.content) {
            (_, Content::Group(fields)) if fields.is_empty() => None,
            (Origin::Key(key), _) => Some(key),
            _ => None,
        }
    }
}
