//! What a setting holds, and in which other forms a field may read it.

use std::{mem, sync::Arc};

use holdfast_proto::Value;
use serde::{Serialize, Serializer};
use serde_json::Number;

use super::Setting;

/// The value or the parts of a [`Setting`].
#[derive(Clone)]
pub enum Content<S> {
    /// A single value.
    Scalar(Scalar),
    /// Bytes, which may also be text.
    Bytes(Vec<u8>),
    /// A secret, named by the field of its key.
    Secret(Arc<str>),
    /// A document with an error at this line and column. It matters only if a field reads it.
    InvalidJson(usize, usize),
    /// Items.
    List(Vec<Setting<S>>),
    /// Fields, or the entries of a map.
    Group(Vec<Setting<S>>),
}

/// A value without parts.
#[derive(Clone, PartialEq, Serialize)]
#[serde(untagged)]
pub enum Scalar {
    /// No value.
    Null,
    /// `true` or `false`.
    Boolean(bool),
    /// An integer.
    Signed(i64),
    /// An integer that is not negative.
    Unsigned(u64),
    /// Any other number.
    Float(f64),
    /// Text.
    Text(String),
}

impl<S> Content<S> {
    /// What a field gets if it refuses the stored form, in this order.
    pub fn other_forms(&self) -> Vec<Self> {
        let text = |value: &dyn ToString| Some(Scalar::Text(value.to_string()));
        // A type that was written for TOML may know only signed integers, and one for JSON only unsigned ones.
        let forms = match self.scalar() {
            Some(Scalar::Null) => return vec![Self::Group(Vec::new())],
            Some(Scalar::Boolean(flag)) => vec![text(&flag)],
            Some(Scalar::Signed(number)) => {
                vec![text(&number), number.try_into().ok().map(Scalar::Unsigned)]
            }
            Some(Scalar::Unsigned(number)) => {
                vec![text(&number), number.try_into().ok().map(Scalar::Signed)]
            }
            // Not text, because `1.10` is stored as 1.1.
            Some(Scalar::Float(number)) => vec![Scalar::whole(number)],
            Some(Scalar::Text(text)) => vec![Scalar::parse(&text)],
            None => vec![self.date()],
        };
        forms.into_iter().flatten().map(Self::Scalar).collect()
    }

    /// Its single value. Bytes count if they are text.
    pub fn scalar(&self) -> Option<Scalar> {
        match self {
            Self::Scalar(scalar) => Some(scalar.clone()),
            Self::Bytes(bytes) => String::from_utf8(bytes.clone()).ok().map(Scalar::Text),
            _ => None,
        }
    }

    /// Whether it has named fields.
    pub fn is_group(&self) -> bool {
        matches!(self, Self::Group(_))
    }

    /// Its fields or items; a value has none.
    pub fn parts(&self) -> &[Setting<S>] {
        match self {
            Self::List(parts) | Self::Group(parts) => parts,
            _ => &[],
        }
    }

    /// The same, to change them.
    pub fn parts_mut(&mut self) -> Option<&mut Vec<Setting<S>>> {
        match self {
            Self::List(parts) | Self::Group(parts) => Some(parts),
            _ => None,
        }
    }

    /// Removes its fields or items.
    pub fn take_parts(&mut self) -> Vec<Setting<S>> {
        self.parts_mut().map(mem::take).unwrap_or_default()
    }

    /// The text of a date that was imported within a list.
    pub fn date(&self) -> Option<Scalar> {
        match self.parts() {
            [only] if only.name == "$datetime" => only.content.scalar(),
            _ => None,
        }
    }
}

impl Scalar {
    /// The number or boolean that a text spells. `TRUE` and `False`, as spreadsheets and Python write them, count too.
    pub fn parse(text: &str) -> Option<Self> {
        let text = text.trim().to_ascii_lowercase();
        (text.parse().map(Self::Unsigned))
            .or_else(|_| text.parse().map(Self::Signed))
            .or_else(|_| text.parse().map(Self::Float))
            .or_else(|_| text.parse().map(Self::Boolean))
            .ok()
    }

    /// The integer that a number such as 3.0 is, also for JSON Schema. A larger one may have been rounded.
    fn whole(number: f64) -> Option<Self> {
        let is_exact = number.abs() < (1_u64 << f64::MANTISSA_DIGITS) as f64;
        (is_exact && number.fract() == 0.0).then_some(Self::Signed(number as i64))
    }

    pub(super) fn of_number(number: &Number) -> Self {
        match (number.as_u64(), number.as_i64(), number.as_f64()) {
            (Some(number), ..) => Self::Unsigned(number),
            (_, Some(number), _) => Self::Signed(number),
            (.., Some(number)) => Self::Float(number),
            _ => Self::Text(number.to_string()),
        }
    }
}

impl<S> From<Scalar> for Content<S> {
    fn from(scalar: Scalar) -> Self {
        Self::Scalar(scalar)
    }
}

/// A secret and an invalid document are `null`.
impl<S> Serialize for Content<S> {
    fn serialize<T: Serializer>(&self, to: T) -> Result<T::Ok, T::Error> {
        match self {
            Self::Scalar(scalar) => scalar.serialize(to),
            Self::Bytes(bytes) => match Value::from(bytes.clone()).printable() {
                Some(text) => to.serialize_str(text),
                None => to.collect_seq(bytes),
            },
            Self::Group(_) if let Some(date) = self.date() => date.serialize(to),
            Self::List(items) => to.collect_seq(items.iter().map(|item| &item.content)),
            Self::Group(fields) => to.collect_map(fields.iter().map(|it| (&it.name, &it.content))),
            _ => to.serialize_none(),
        }
    }
}
