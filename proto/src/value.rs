//! Typed values.
//!
//! The `Debug` output of a [`Value`] and of its wire format shows the kind and the size, never the content, because
//! any value may be confidential.

use std::{fmt, str::FromStr, time::Duration};

use bytes::Bytes;

use crate::{key::write_bytes, v1};

/// The typed value of a key.
///
/// Text, numbers, booleans, durations, bytes, lists of strings and a `serde_json::Value` convert into a value, so a write takes
/// them directly. `Debug` shows only the kind and the size, because any value may be confidential.
#[derive(Clone, PartialEq)]
pub enum Value {
    /// UTF-8 text.
    Text(String),
    /// A signed integer.
    Integer(i64),
    /// A floating-point number. A write of NaN is refused.
    Float(f64),
    /// True or false.
    Boolean(bool),
    /// A JSON document, stored unchanged.
    Json(String),
    /// Binary data.
    Bytes(Bytes),
    /// A list of strings.
    List(Vec<String>),
    /// The encrypted payload of a secret. It is empty for clients.
    Sealed(Bytes),
}

/// The kind of a [`Value`].
#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub enum ValueKind {
    /// UTF-8 text.
    Text,
    /// A signed integer.
    Integer,
    /// A floating-point number.
    Float,
    /// True or false.
    Boolean,
    /// A JSON document.
    Json,
    /// Binary data.
    Bytes,
    /// A list of strings.
    List,
    /// A secret.
    Sealed,
}

/// Why a wire message is not a valid value.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ValueError {
    /// No kind is set, or it is from a newer version.
    #[error("the value has no known kind; set one, or update this program")]
    NoKind,
    /// NaN has no order and no JSON representation.
    #[error("NaN cannot be stored")]
    NotANumber,
}

impl Value {
    /// The kind of the value.
    pub fn kind(&self) -> ValueKind {
        match self {
            Self::Text(_) => ValueKind::Text,
            Self::Integer(_) => ValueKind::Integer,
            Self::Float(_) => ValueKind::Float,
            Self::Boolean(_) => ValueKind::Boolean,
            Self::Json(_) => ValueKind::Json,
            Self::Bytes(_) => ValueKind::Bytes,
            Self::List(_) => ValueKind::List,
            Self::Sealed(_) => ValueKind::Sealed,
        }
    }

    /// The value as text, even if it is stored as bytes, as etcd clients write it. `None` for other
    /// types, and for bytes that are not UTF-8 or contain control characters.
    pub fn printable(&self) -> Option<&str> {
        let is_text = |text: &&str| {
            let is_binary =
                |character: char| character.is_control() && !"\t\n\r".contains(character);
            !text.contains(is_binary)
        };
        match self {
            Self::Text(text) => Some(text),
            Self::Bytes(bytes) => std::str::from_utf8(bytes).ok().filter(is_text),
            _ => None,
        }
    }

    /// The text of a [`Value::Text`], [`Value::Json`] or, if it is text, [`Value::Bytes`].
    pub fn as_str(&self) -> Option<&str> {
        match self {
            Self::Json(text) => Some(text),
            other => other.printable(),
        }
    }

    /// The number of a [`Value::Integer`].
    pub fn as_i64(&self) -> Option<i64> {
        match self {
            Self::Integer(number) => Some(*number),
            _ => None,
        }
    }

    /// The number of a [`Value::Float`] or [`Value::Integer`].
    pub fn as_f64(&self) -> Option<f64> {
        match self {
            Self::Float(number) => Some(*number),
            Self::Integer(number) => Some(*number as f64),
            _ => None,
        }
    }

    /// The flag of a [`Value::Boolean`].
    pub fn as_bool(&self) -> Option<bool> {
        match self {
            Self::Boolean(flag) => Some(*flag),
            _ => None,
        }
    }

    /// The items of a [`Value::List`].
    pub fn as_list(&self) -> Option<&[String]> {
        match self {
            Self::List(items) => Some(items),
            _ => None,
        }
    }

    /// The content of a [`Value::Bytes`] or [`Value::Text`].
    pub fn as_bytes(&self) -> Option<&[u8]> {
        match self {
            Self::Bytes(bytes) => Some(bytes),
            Self::Text(text) => Some(text.as_bytes()),
            _ => None,
        }
    }

    /// The size of the value, as counted for limits, in bytes.
    pub fn size(&self) -> usize {
        match self {
            Self::Text(text) | Self::Json(text) => text.len(),
            Self::Integer(_) | Self::Float(_) => 8,
            Self::Boolean(_) => 1,
            Self::Bytes(bytes) | Self::Sealed(bytes) => bytes.len(),
            Self::List(items) => items.iter().map(|item| item.len() + 1).sum(),
        }
    }

    /// The canonical bytes, which `kvctl -o raw` prints and etcd clients read. Text, JSON and binary data are unchanged,
    /// numbers and booleans are converted to text, and lists have one item per line. Secrets are empty.
    pub fn to_canonical(&self) -> Bytes {
        match self {
            Self::Text(text) | Self::Json(text) => Bytes::copy_from_slice(text.as_bytes()),
            Self::Integer(number) => number.to_string().into(),
            Self::Float(number) => number.to_string().into(),
            Self::Boolean(flag) => flag.to_string().into(),
            Self::Bytes(bytes) => bytes.clone(),
            Self::List(items) => items.join("\n").into(),
            Self::Sealed(_) => Bytes::new(),
        }
    }
}

impl ValueKind {
    /// All kinds.
    pub const ALL: [Self; 8] = [
        Self::Text,
        Self::Integer,
        Self::Float,
        Self::Boolean,
        Self::Json,
        Self::Bytes,
        Self::List,
        Self::Sealed,
    ];

    /// The name of the kind on the command line and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Json => "json",
            Self::Bytes => "bytes",
            Self::List => "list",
            Self::Sealed => "secret",
        }
    }
}

impl fmt::Display for ValueKind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}

/// Why a text is not the name of a kind.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("{0:?} is not a type; use text, integer, float, boolean, json, bytes or list")]
pub struct ValueKindError(String);

impl FromStr for ValueKind {
    type Err = ValueKindError;

    fn from_str(name: &str) -> Result<Self, ValueKindError> {
        Self::ALL
            .into_iter()
            .find(|kind| kind.as_str() == name)
            .ok_or_else(|| ValueKindError(name.to_owned()))
    }
}

impl TryFrom<v1::Value> for Value {
    type Error = ValueError;

    fn try_from(wire: v1::Value) -> Result<Self, ValueError> {
        use v1::value::Kind;
        Ok(match wire.kind.ok_or(ValueError::NoKind)? {
            Kind::Text(text) => Self::Text(text),
            Kind::Integer(number) => Self::Integer(number),
            Kind::Float(number) if number.is_nan() => return Err(ValueError::NotANumber),
            Kind::Float(number) => Self::Float(number),
            Kind::Boolean(flag) => Self::Boolean(flag),
            Kind::Json(text) => Self::Json(text),
            Kind::Bytes(bytes) => Self::Bytes(bytes),
            Kind::List(list) => Self::List(list.items),
            Kind::Sealed(sealed) => Self::Sealed(sealed.payload),
        })
    }
}

impl From<Value> for v1::Value {
    fn from(value: Value) -> Self {
        use v1::value::Kind;
        Self {
            kind: Some(match value {
                Value::Text(text) => Kind::Text(text),
                Value::Integer(number) => Kind::Integer(number),
                Value::Float(number) => Kind::Float(number),
                Value::Boolean(flag) => Kind::Boolean(flag),
                Value::Json(text) => Kind::Json(text),
                Value::Bytes(bytes) => Kind::Bytes(bytes),
                Value::List(items) => Kind::List(v1::TextList { items }),
                Value::Sealed(payload) => Kind::Sealed(v1::Sealed { payload }),
            }),
        }
    }
}

impl From<&str> for Value {
    fn from(text: &str) -> Self {
        Self::Text(text.to_owned())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text)
    }
}

impl From<&String> for Value {
    fn from(text: &String) -> Self {
        Self::Text(text.clone())
    }
}

macro_rules! from_integers {
    ($($number:ty)*) => {
        $(impl From<$number> for Value {
            fn from(number: $number) -> Self {
                Self::Integer(number.into())
            }
        })*
    };
}

from_integers!(i8 i16 i32 i64 u8 u16 u32);

/// A number above `i64::MAX` becomes text, which a typed read accepts as a number, too.
impl From<u64> for Value {
    fn from(number: u64) -> Self {
        match i64::try_from(number) {
            Ok(number) => Self::Integer(number),
            Err(_) => Self::Text(number.to_string()),
        }
    }
}

/// A number above `i64::MAX` becomes text, which a typed read accepts as a number, too.
impl From<usize> for Value {
    fn from(number: usize) -> Self {
        Self::from(number as u64)
    }
}

/// A duration becomes text with one unit, such as `30s` or `1500ms`.
impl From<Duration> for Value {
    fn from(duration: Duration) -> Self {
        const UNITS: [(u128, &str); 6] = [
            (3_600_000_000_000, "h"),
            (60_000_000_000, "m"),
            (1_000_000_000, "s"),
            (1_000_000, "ms"),
            (1_000, "us"),
            (1, "ns"),
        ];
        let nanoseconds = duration.as_nanos();
        let unit = UNITS
            .iter()
            .find(|(size, _)| nanoseconds > 0 && nanoseconds.is_multiple_of(*size));
        let (size, unit) = unit.unwrap_or(&UNITS[2]);
        Self::Text(format!("{}{unit}", nanoseconds / size))
    }
}

impl From<Vec<u8>> for Value {
    fn from(bytes: Vec<u8>) -> Self {
        Self::Bytes(bytes.into())
    }
}

impl From<&[u8]> for Value {
    fn from(bytes: &[u8]) -> Self {
        Self::Bytes(Bytes::copy_from_slice(bytes))
    }
}

impl From<Vec<String>> for Value {
    fn from(items: Vec<String>) -> Self {
        Self::List(items)
    }
}

impl From<Vec<&str>> for Value {
    fn from(items: Vec<&str>) -> Self {
        Self::List(items.into_iter().map(str::to_owned).collect())
    }
}

impl From<f64> for Value {
    fn from(number: f64) -> Self {
        Self::Float(number)
    }
}

impl From<bool> for Value {
    fn from(flag: bool) -> Self {
        Self::Boolean(flag)
    }
}

impl From<Bytes> for Value {
    fn from(bytes: Bytes) -> Self {
        Self::Bytes(bytes)
    }
}

/// A JSON value becomes one [`Value::Json`], also if it is only a number or a string.
impl From<serde_json::Value> for Value {
    fn from(json: serde_json::Value) -> Self {
        Self::from(&json)
    }
}

impl From<&serde_json::Value> for Value {
    fn from(json: &serde_json::Value) -> Self {
        Self::Json(json.to_string())
    }
}

/// The canonical text, as `kvctl -o raw` prints it. `Debug` never shows the content.
///
/// Bytes that are not text are escaped, lists have one item per line, and secrets are `(secret)`.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(text) | Self::Json(text) => f.write_str(text),
            Self::Sealed(_) => f.write_str("(secret)"),
            Self::Bytes(bytes) => write_bytes(f, bytes),
            Self::Integer(number) => number.fmt(f),
            Self::Float(number) => number.fmt(f),
            Self::Boolean(flag) => flag.fmt(f),
            Self::List(items) => f.write_str(&items.join("\n")),
        }
    }
}

impl fmt::Debug for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "Value({}, {} bytes)", self.kind(), self.size())
    }
}

impl fmt::Debug for v1::Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(
            f,
            "Value({} bytes encoded)",
            prost::Message::encoded_len(self)
        )
    }
}

impl fmt::Debug for v1::SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue(..)")
    }
}

impl fmt::Debug for v1::value::Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Kind(..)")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn one_of_each() -> [Value; 8] {
        [
            Value::Text("hunter2".into()),
            Value::Integer(-3),
            Value::Float(0.75),
            Value::Boolean(true),
            Value::Json("{\"hunter2\":1}".into()),
            Value::Bytes(Bytes::from_static(b"hunter2")),
            Value::List(vec!["hunter2".into(), "b".into()]),
            Value::Sealed(Bytes::from_static(b"hunter2")),
        ]
    }

    #[test]
    fn values_round_trip_through_the_wire_format() {
        for value in one_of_each() {
            assert_eq!(Value::try_from(v1::Value::from(value.clone())), Ok(value));
        }
    }

    #[test]
    fn debug_output_contains_no_values() {
        for value in one_of_each() {
            let wire = v1::Value::from(value.clone());
            let shown = format!("{value:?} {wire:?} {:?}", wire.kind);
            assert!(!shown.contains("hunter2"), "{shown}");
        }
    }

    #[test]
    fn common_types_become_values_and_text() {
        for (value, kind, shown) in [
            (Value::from(7_u32), ValueKind::Integer, "7"),
            (Value::from(7_u64), ValueKind::Integer, "7"),
            (
                Value::from(u64::MAX),
                ValueKind::Text,
                "18446744073709551615",
            ),
            (Value::from(vec![b'a', 0xff]), ValueKind::Bytes, "a\\xff"),
            (Value::from(vec!["a", "b"]), ValueKind::List, "a\nb"),
            (Value::from(Duration::from_secs(90)), ValueKind::Text, "90s"),
            (Value::from(Duration::from_secs(120)), ValueKind::Text, "2m"),
            (
                Value::from(Duration::from_micros(1_500)),
                ValueKind::Text,
                "1500us",
            ),
            (Value::from(Duration::ZERO), ValueKind::Text, "0s"),
            (
                Value::Sealed(Bytes::from_static(b"x")),
                ValueKind::Sealed,
                "(secret)",
            ),
        ] {
            assert_eq!((value.kind(), value.to_string().as_str()), (kind, shown));
        }
    }

    #[test]
    fn missing_kind_and_nan_are_refused() {
        assert_eq!(
            Value::try_from(v1::Value { kind: None }),
            Err(ValueError::NoKind)
        );
        let nan = v1::Value {
            kind: Some(v1::value::Kind::Float(f64::NAN)),
        };
        assert_eq!(Value::try_from(nan), Err(ValueError::NotANumber));
    }

    #[test]
    fn kind_names_can_be_parsed() {
        for kind in ValueKind::ALL {
            assert_eq!(kind.as_str().parse(), Ok(kind));
        }
        assert!("int".parse::<ValueKind>().is_err());
    }
}
