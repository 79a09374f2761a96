//! A serde deserializer for the field tree. Errors name the field and the type found there, never
//! its value.

mod buffered;
mod parts;

use std::{fmt, str::FromStr};

use holdfast_proto::{Value, ValueKind};
use holdfast_seal::{SECRET_NEWTYPE, field::Reference};
use serde::de::{
    self, Deserialize, DeserializeOwned, DeserializeSeed, Deserializer, Expected, IntoDeserializer,
    Unexpected, VariantAccess, Visitor,
    value::{SeqDeserializer, StrDeserializer},
};
use serde_json::Value as Json;

pub(super) use self::buffered::read;
use self::parts::{Items, JsonMap, Map, Variant};
use super::{
    error::FieldError,
    tree::{Fields, Stored, Tree},
};
use crate::Entry;

/// Deserializes a single value.
pub(super) fn read_leaf<T: DeserializeOwned>(entry: &Entry) -> Result<T, FieldError> {
    if entry.is_secret() {
        return Err(FieldError::new(
            "it is a secret; read it with `secrets().reveal`",
        ));
    }
    T::deserialize(Reader::new(Node::Stored(&Stored::new("", entry))))
}

#[derive(Clone, Copy)]
enum Node<'t> {
    Branch(&'t Fields<'t>),
    Stored(&'t Stored<'t>),
    Json(&'t Json),
}

#[derive(Clone, Copy)]
struct Reader<'t> {
    node: Node<'t>,
    /// The target is within a [`crate::Secret`].
    in_secret: bool,
}

/// A leaf value that may be read into the target.
enum Plain<'t> {
    Text(&'t str),
    Bytes(&'t [u8]),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    List(&'t [String]),
    Json(&'t Json),
    /// The name of its field.
    Secret(&'t str),
}

impl<'t> Reader<'t> {
    fn new(node: Node<'t>) -> Self {
        Self {
            node,
            in_secret: false,
        }
    }

    fn of(tree: &'t Tree<'t>) -> Self {
        Self::new(match tree {
            Tree::Branch(fields) => Node::Branch(fields),
            Tree::Stored(stored) => Node::Stored(stored),
            Tree::Json(json) => Node::Json(json),
        })
    }

    fn of_json(json: &'t Json, in_secret: bool) -> Self {
        Self {
            node: Node::Json(json),
            in_secret,
        }
    }

    /// The type of the value, for error messages.
    fn found(&self) -> String {
        match self.node {
            Node::Branch(_) => "fields".to_owned(),
            Node::Stored(stored) if stored.entry.is_secret() => "a secret".to_owned(),
            Node::Stored(stored) => match &stored.entry.value {
                Some(value) => value.kind().to_string(),
                None => "nothing".to_owned(),
            },
            Node::Json(json) => kind_of(json).to_owned(),
        }
    }

    fn mismatch(&self, expected: &dyn Expected) -> FieldError {
        FieldError::new(format!("expected {expected}, found {}", self.found()))
    }

    fn plain(&self) -> Result<Option<Plain<'t>>, FieldError> {
        let stored = match self.node {
            Node::Branch(_) => return Ok(None),
            Node::Json(json) => return Ok(Some(Plain::Json(json))),
            Node::Stored(stored) => stored,
        };
        if stored.is_withheld.get() {
            return Ok(Some(Plain::Secret("")));
        }
        if let Some(parsed) = stored.parsed.get() {
            return Ok(Some(Plain::Json(parsed)));
        }
        Ok(Some(match &stored.entry.value {
            None => return Ok(None),
            Some(Value::Sealed(_)) => Plain::Secret(stored.field),
            Some(Value::Text(text)) => Plain::Text(text),
            Some(Value::Bytes(bytes)) => stored.text().map_or(Plain::Bytes(bytes), Plain::Text),
            Some(Value::Integer(number)) => Plain::Integer(*number),
            Some(Value::Float(number)) => Plain::Float(*number),
            Some(Value::Boolean(flag)) => Plain::Boolean(*flag),
            Some(Value::List(items)) => Plain::List(items),
            Some(Value::Json(document)) => {
                let parsed = serde_json::from_str(document).map_err(|error| {
                    let (line, column) = (error.line(), error.column());
                    FieldError::new(format!(
                        "it is not valid JSON (line {line}, column {column})"
                    ))
                })?;
                Plain::Json(stored.parsed.get_or_init(|| parsed))
            }
        }))
    }

    /// Reads a number or flag, also from text.
    fn parsed<T, V>(self, visitor: V) -> Result<V::Value, FieldError>
    where
        T: FromStr + IntoDeserializer<'t, FieldError>,
        V: Visitor<'t>,
    {
        match self.plain()? {
            // `TRUE` and `False`, as spreadsheets and Python write them, are flags, too.
            Some(Plain::Text(text)) => match text.trim().to_ascii_lowercase().parse::<T>() {
                // The target type decides whether to accept the value.
                Ok(value) => value.into_deserializer().deserialize_any(visitor),
                Err(_) => Err(self.mismatch(&visitor)),
            },
            _ => self.deserialize_any(visitor),
        }
    }
}

fn kind_of(json: &Json) -> &'static str {
    match json {
        Json::Null => "null",
        Json::Bool(_) => ValueKind::Boolean.as_str(),
        Json::Number(number) if number.is_f64() => ValueKind::Float.as_str(),
        Json::Number(_) => ValueKind::Integer.as_str(),
        Json::String(_) => ValueKind::Text.as_str(),
        Json::Array(_) => ValueKind::List.as_str(),
        Json::Object(_) => "fields",
    }
}

macro_rules! parsed {
    ($($method:ident: $type:ty,)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
            self.parsed::<$type, V>(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for Reader<'de> {
    type Error = FieldError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        let Some(plain) = self.plain()? else {
            return match self.node {
                Node::Branch(fields) => visitor.visit_map(Map::new(fields)),
                _ => Err(self.mismatch(&visitor)),
            };
        };
        match plain {
            Plain::Text(text) => visitor.visit_borrowed_str(text),
            Plain::Secret(field) => visitor.visit_newtype_struct(Reference::new(field)),
            Plain::Bytes(bytes) => visitor.visit_bytes(bytes),
            Plain::Integer(number) => visitor.visit_i64(number),
            Plain::Float(number) => visitor.visit_f64(number),
            Plain::Boolean(flag) => visitor.visit_bool(flag),
            Plain::List(items) => {
                let items = items.iter().map(String::as_str);
                visitor.visit_seq(SeqDeserializer::new(items))
            }
            Plain::Json(json) => match json {
                Json::Null => visitor.visit_unit(),
                Json::Bool(flag) => visitor.visit_bool(*flag),
                Json::Number(number) => match (number.as_u64(), number.as_i64(), number.as_f64()) {
                    (Some(number), ..) => visitor.visit_u64(number),
                    (_, Some(number), _) => visitor.visit_i64(number),
                    (.., Some(number)) => visitor.visit_f64(number),
                    _ => Err(self.mismatch(&visitor)),
                },
                Json::String(text) => visitor.visit_str(text),
                Json::Array(items) => visitor.visit_seq(Items::new(items, self.in_secret)),
                Json::Object(fields) => visitor.visit_map(JsonMap::new(fields, self.in_secret)),
            },
        }
        .map_err(|error: FieldError| self.add_found(error))
    }

    parsed! {
        deserialize_bool: bool,
        deserialize_i8: i8,
        deserialize_i16: i16,
        deserialize_i32: i32,
        deserialize_i64: i64,
        deserialize_i128: i128,
        deserialize_u8: u8,
        deserialize_u16: u16,
        deserialize_u32: u32,
        deserialize_u64: u64,
        deserialize_u128: u128,
        deserialize_f32: f32,
        deserialize_f64: f64,
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match self.node {
            Node::Json(Json::Null) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match self.plain()? {
            // A file cannot tell a password of digits from a number.
            Some(Plain::Integer(number)) if self.in_secret => {
                visitor.visit_string(number.to_string())
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match self.plain()? {
            Some(Plain::Text(text)) => visitor.visit_bytes(text.as_bytes()),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        // A `Secret<Vec<u8>>` accepts the bytes of a secret and those of a plain value.
        let bytes = |bytes: &[u8], visitor: V| {
            visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
        };
        match self.plain()? {
            Some(Plain::Text(text)) if self.in_secret => bytes(text.as_bytes(), visitor),
            Some(Plain::Bytes(all)) => bytes(all, visitor),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        let is_secret = matches!(self.node, Node::Stored(stored) if stored.entry.is_secret());
        let read = match name {
            SECRET_NEWTYPE if is_secret => return self.deserialize_any(visitor),
            SECRET_NEWTYPE => {
                self.in_secret = true;
                visitor.visit_some(self)
            }
            _ => visitor.visit_newtype_struct(self),
        };
        read.map_err(|error| {
            if self.in_secret {
                error.without_secret()
            } else {
                error
            }
        })
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        let unknown = |found: &str| {
            (!variants.is_empty() && !variants.contains(&found)).then(|| {
                let known = variants.join(", ");
                FieldError::new(format!("it is not one of the allowed values ({known})"))
            })
        };
        if let Node::Branch(fields) = self.node {
            let (1, Some((name, tree))) = (fields.len(), fields.iter().next()) else {
                return Err(self.mismatch(&visitor));
            };
            let content = Reader::of(tree);
            return match unknown(name) {
                Some(error) => Err(error),
                None => visitor.visit_enum(Variant { name, content }),
            };
        }
        match self.plain()? {
            Some(Plain::Text(text)) => match unknown(text) {
                Some(error) => Err(error),
                None => visitor.visit_enum(StrDeserializer::new(text)),
            },
            Some(Plain::Json(json)) => match json {
                Json::String(text) => match unknown(text) {
                    Some(error) => Err(error),
                    None => visitor.visit_enum(StrDeserializer::new(text)),
                },
                Json::Object(fields) if fields.len() == 1 => {
                    let Some((name, content)) = fields.iter().next() else {
                        return Err(self.mismatch(&visitor));
                    };
                    match unknown(name) {
                        Some(error) => Err(error),
                        None => visitor.visit_enum(Variant {
                            name,
                            content: Reader::of_json(content, self.in_secret),
                        }),
                    }
                }
                _ => Err(self.mismatch(&visitor)),
            },
            _ => Err(self.mismatch(&visitor)),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        char str unit unit_struct tuple tuple_struct map struct identifier
    }
}

impl Reader<'_> {
    /// Serde's errors state what was expected; this adds what was found.
    fn add_found(&self, error: FieldError) -> FieldError {
        error.with_found(|| self.found())
    }
}

impl<'de> VariantAccess<'de> for Reader<'de> {
    type Error = FieldError;

    fn unit_variant(self) -> Result<(), FieldError> {
        de::IgnoredAny::deserialize(self).map(drop)
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        self,
        seed: T,
    ) -> Result<T::Value, FieldError> {
        seed.deserialize(self)
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, FieldError> {
        self.deserialize_seq(visitor)
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        self.deserialize_any(visitor)
    }
}

/// Serde's default messages quote the value. These do not.
impl de::Error for FieldError {
    fn custom<T: fmt::Display>(message: T) -> Self {
        Self::custom_error(message.to_string())
    }

    fn invalid_type(found: Unexpected<'_>, expected: &dyn Expected) -> Self {
        match found {
            // Only the references to secrets are newtypes.
            Unexpected::NewtypeStruct => Self::new(
                "a secret is stored for a field that is not secret; use the type `Secret`",
            ),
            Unexpected::Str(text) => {
                buffered::record_refusal(text, expected);
                Self::expecting(expected).about(text)
            }
            _ => Self::expecting(expected),
        }
    }

    fn invalid_value(_: Unexpected<'_>, expected: &dyn Expected) -> Self {
        Self::expecting(expected)
    }

    fn unknown_variant(_: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format!(
            "it is not one of the allowed values ({})",
            expected.join(", ")
        ))
    }

    fn unknown_field(field: &str, expected: &'static [&'static str]) -> Self {
        Self::new(format!(
            "there is no field {field}; the known fields are {}",
            expected.join(", ")
        ))
    }

    fn missing_field(field: &'static str) -> Self {
        Self::new("it is missing and has no default").below(field)
    }
}
