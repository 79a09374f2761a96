//! The serde deserializer of a node.

use std::{iter, str::FromStr};

use holdfast_model::setting::{Content, Origin, Scalar};
use holdfast_seal::{SECRET_NEWTYPE, field::Reference};
use serde::de::{
    DeserializeSeed, Deserializer, Error as _, IntoDeserializer, Unexpected, Visitor,
    value::{MapDeserializer, SeqDeserializer},
};

use super::{FieldError, Node, complaint::placeholder, parts::Parts};

pub(super) struct Reader<'n> {
    pub(super) node: &'n mut Node,
    /// The target is within a [`crate::Secret`].
    pub(super) in_secret: bool,
}

impl Reader<'_> {
    /// Offers the node, or its placeholder while it is hidden.
    pub(super) fn offer<'de, S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<S::Value, FieldError> {
        if self.node.state.is_hidden {
            let node = &mut Node::absent("");
            node.content = Content::Bytes(placeholder(self.node.state.id));
            node.state.is_hidden = true;
            seed.deserialize(Reader {
                node,
                in_secret: self.in_secret,
            })
        } else {
            seed.deserialize(self)
        }
    }

    fn text(&self) -> Option<&str> {
        match &self.node.content {
            Content::Scalar(Scalar::Text(text)) => Some(text),
            Content::Bytes(bytes) => str::from_utf8(bytes).ok(),
            _ => None,
        }
    }

    /// Parses text as exactly this type, which may be wider than a [`Scalar`].
    fn parsed<'de, T, V>(self, visitor: V) -> Result<V::Value, FieldError>
    where
        T: FromStr + IntoDeserializer<'de, FieldError>,
        V: Visitor<'de>,
    {
        let text = self.text().map(|text| text.trim().to_ascii_lowercase());
        match text.as_ref().and_then(|text| text.parse::<T>().ok()) {
            Some(value) => {
                self.node.state.parsed = text.as_deref().and_then(Scalar::parse);
                value.into_deserializer().deserialize_any(visitor)
            }
            None => self.deserialize_any(visitor),
        }
    }
}

macro_rules! parsed {
    ($($method:ident: $type:ty,)*) => {
        $(fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
            self.parsed::<$type, V>(visitor)
        })*
    };
}

impl<'de> Deserializer<'de> for Reader<'_> {
    type Error = FieldError;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match &self.node.content {
            Content::Scalar(Scalar::Null) => visitor.visit_unit(),
            Content::Scalar(Scalar::Boolean(flag)) => visitor.visit_bool(*flag),
            Content::Scalar(Scalar::Signed(number)) => visitor.visit_i64(*number),
            Content::Scalar(Scalar::Unsigned(number)) => visitor.visit_u64(*number),
            Content::Scalar(Scalar::Float(number)) => visitor.visit_f64(*number),
            Content::Scalar(Scalar::Text(text)) => visitor.visit_str(text),
            Content::Bytes(_) if let Some(text) = self.text() => visitor.visit_str(text),
            Content::Bytes(bytes) => visitor.visit_bytes(bytes),
            Content::Secret(field) => visitor.visit_newtype_struct(Reference::new(field)),
            Content::InvalidJson(line, column) => Err(FieldError::custom(format!(
                "it is not valid JSON (line {line}, column {column}), or has more than 127 levels"
            ))),
            Content::List(_) => {
                let mut items = Parts::of(self);
                let value = visitor.visit_seq(&mut items)?;
                items.end().map(|()| value)
            }
            Content::Group(_) => visitor.visit_map(Parts::of(self)),
        }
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
        match self.node.content {
            Content::Scalar(Scalar::Null) => visitor.visit_none(),
            _ => visitor.visit_some(self),
        }
    }

    fn deserialize_bytes<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match self.text() {
            Some(text) => visitor.visit_bytes(text.as_bytes()),
            None => self.deserialize_any(visitor),
        }
    }

    fn deserialize_byte_buf<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        self.deserialize_bytes(visitor)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        let bytes = match (&self.node.content, self.text()) {
            // A `Secret<Vec<u8>>` accepts the bytes of a secret and those of a plain value.
            (_, Some(text)) if self.in_secret => text.as_bytes(),
            (Content::Bytes(bytes), None) if !self.node.state.is_hidden => bytes,
            _ => return self.deserialize_any(visitor),
        };
        visitor.visit_seq(SeqDeserializer::new(bytes.iter().copied()))
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        let value = || self.node.content.scalar().or(self.node.content.date());
        match (name, fields) {
            (TOML_DATE, [field]) if let Some(Scalar::Text(text)) = value() => {
                visitor.visit_map(MapDeserializer::new(iter::once((*field, text))))
            }
            _ => {
                self.node.state.field_names = Some(fields);
                self.deserialize_any(visitor)
            }
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        mut self,
        name: &'static str,
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        match (name, &self.node.content) {
            (SECRET_NEWTYPE, Content::Secret(_)) => self.deserialize_any(visitor),
            (SECRET_NEWTYPE, _) => {
                self.in_secret = true;
                visitor.visit_some(self).map_err(FieldError::without_secret)
            }
            _ => visitor.visit_newtype_struct(self),
        }
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        match (&self.node.content, self.text()) {
            (_, Some(text)) => visitor.visit_enum(text.into_deserializer()),
            (Content::Group(fields), _) if fields.len() == 1 => visitor.visit_enum(Parts::of(self)),
            (Content::Group(_), _) => Err(FieldError::invalid_type(
                Unexpected::Map,
                &"the keys of exactly one variant",
            )),
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_identifier<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        match self.node.content {
            // Serde would take a tag for the position of a variant. A name has no origin.
            Content::Scalar(Scalar::Unsigned(tag)) if self.node.origin != Origin::Absent => {
                visitor.visit_string(tag.to_string())
            }
            _ => self.deserialize_any(visitor),
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, FieldError> {
        visitor.visit_unit()
    }

    serde::forward_to_deserialize_any! {
        char str string unit unit_struct tuple tuple_struct map
    }
}

/// The structure for which the date of the crate `toml` asks.
const TOML_DATE: &str = "$__toml_private_Datetime";
