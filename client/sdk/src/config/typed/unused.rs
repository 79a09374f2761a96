//! Finds out whether a configuration type ignores a field, so that its secret is not revealed.

use std::{fmt, iter};

use holdfast_model::layer::MAX_DEPTH;
use holdfast_proto::name::decode_or_keep;
use serde::de::{
    self, DeserializeOwned, Deserializer, IntoDeserializer, Visitor, value::MapDeserializer,
};

use crate::user_code::catch_panic;

/// Offers only this field to the type. With `flatten` and tagged enums the answer depends on other values, and is `false`.
pub(super) fn is_ignored<T: DeserializeOwned>(field: &str) -> bool {
    // A recursive type would descend into every part. What it ignores, it ignores with all parts below.
    let end = field.match_indices('/').nth(MAX_DEPTH);
    let field = end.map_or(field, |(end, _)| &field[..end]);
    let is_ignored = || matches!(T::deserialize(Probe(field)), Err(Outcome::Ignored));
    // A type that unwraps panics here, because the probe gives it only errors.
    catch_panic(is_ignored).unwrap_or(false)
}

/// The rest of the field's name. Every deserialization ends with an [`Outcome`], so no value is ever built.
struct Probe<'a>(&'a str);

#[derive(Debug, thiserror::Error)]
enum Outcome {
    #[error("the field is ignored")]
    Ignored,
    #[error("the field may be read")]
    MayBeRead,
}

impl de::Error for Outcome {
    fn custom<T: fmt::Display>(_: T) -> Self {
        Self::MayBeRead
    }

    fn unknown_field(_: &str, _: &'static [&'static str]) -> Self {
        Self::Ignored
    }
}

impl<'de> Deserializer<'de> for Probe<'_> {
    type Error = Outcome;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Outcome> {
        if self.0.is_empty() {
            return Err(Outcome::MayBeRead);
        }
        let (name, rest) = self.0.split_once('/').unwrap_or((self.0, ""));
        let name = decode_or_keep(name);
        visitor.visit_map(MapDeserializer::new(iter::once((name, Probe(rest)))))
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Outcome> {
        visitor.visit_some(self)
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Outcome> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        variants: &'static [&'static str],
        _: V,
    ) -> Result<V::Value, Outcome> {
        let name = decode_or_keep(self.0.split('/').next().unwrap_or_default());
        if name.is_empty() || variants.is_empty() || variants.contains(&name.as_str()) {
            Err(Outcome::MayBeRead)
        } else {
            Err(Outcome::Ignored)
        }
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, _: V) -> Result<V::Value, Outcome> {
        Err(Outcome::Ignored)
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf unit
        unit_struct seq tuple tuple_struct map struct identifier
    }
}

impl IntoDeserializer<'_, Outcome> for Probe<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}
