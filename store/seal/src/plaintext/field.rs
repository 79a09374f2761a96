//! A [`Secret`] as a field of a configuration.
//!
//! For `flatten` and tagged enums, serde copies values into a buffer before it knows the types of their fields. That
//! buffer is not wiped, and any `String` could read from it. So a deserializer passes only a [`Reference`], which no
//! other type resolves.

mod collect;
mod scope;

use std::{fmt, iter, marker::PhantomData};

use serde::de::{
    Deserialize, Deserializer, Error, MapAccess, SeqAccess, Unexpected, Visitor,
    value::{MapAccessDeserializer, MapDeserializer, SeqAccessDeserializer, SeqDeserializer},
};
use serde_json::Value as Json;
use zeroize::Zeroize;

pub use self::{
    collect::collecting,
    scope::{Observed, lend, observing, resolving},
};
use super::{
    Secret,
    reader::{Mismatch, PlaintextReader},
};
use crate::SecretType;

/// Stands for the secret of a name. Pass it to [`Visitor::visit_newtype_struct`].
///
/// It appears as a newtype, so no stored value can imitate it.
pub struct Reference<'a, E> {
    name: &'a str,
    newtypes: usize,
    error: PhantomData<E>,
}

impl<'a, E> Reference<'a, E> {
    /// `name` is a key of the map of [`resolving`].
    pub fn new(name: &'a str) -> Self {
        Self {
            name,
            newtypes: NEWTYPES,
            error: PhantomData,
        }
    }
}

impl<'de, E: Error> Deserializer<'de> for Reference<'_, E> {
    type Error = E;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, E> {
        match self.newtypes.checked_sub(1) {
            Some(newtypes) => visitor.visit_newtype_struct(Self { newtypes, ..self }),
            None => visitor.visit_map(MapDeserializer::new(iter::once((
                SECRET_NEWTYPE,
                self.name,
            )))),
        }
    }

    serde::forward_to_deserialize_any! {
        bool i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 char str string bytes byte_buf option unit
        unit_struct newtype_struct seq tuple tuple_struct map struct enum identifier ignored_any
    }
}

/// Reads the inner type from any format, and accepts secrets in a configuration.
impl<'de, T: Deserialize<'de> + Zeroize> Deserialize<'de> for Secret<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        let value = deserializer.deserialize_newtype_struct(SECRET_NEWTYPE, Field(PhantomData));
        value.map(Self::new)
    }
}

struct Field<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for Field<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, content: D) -> Result<T, D::Error> {
        if scope::is_open() {
            content.deserialize_any(ReferenceOrValue(PhantomData))
        } else {
            T::deserialize(content)
        }
    }

    /// For a deserializer that knows that the content is no reference.
    fn visit_some<D: Deserializer<'de>>(self, content: D) -> Result<T, D::Error> {
        T::deserialize(content).inspect(|_| scope::note_plain(None))
    }
}

/// A field for a secret also accepts a value that is not stored as a secret.
struct ReferenceOrValue<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> ReferenceOrValue<T> {
    /// `None` unless the field has the type of the secret. A `String` still reads the text of any type.
    fn read_typed(secret: &Secret) -> Option<T> {
        match secret.secret_type() {
            SecretType::Untyped | SecretType::Text | SecretType::Bytes => None,
            SecretType::List => {
                let items = secret.items().ok()?;
                let items = items.expose().iter().map(String::as_str);
                T::deserialize(SeqDeserializer::<_, Mismatch>::new(items)).ok()
            }
            SecretType::Integer | SecretType::Float | SecretType::Boolean | SecretType::Json => {
                let json = secret.expose().as_slice();
                T::deserialize(&mut serde_json::Deserializer::from_reader(json)).ok()
            }
        }
    }

    fn read<E: Error>(content: impl Deserializer<'de>) -> Result<T, E> {
        // The type's own error may quote the secret.
        T::deserialize(content)
            .map_err(|_| E::custom("the secret does not match the type of its field"))
    }

    /// A file cannot tell a password of digits from a number, so the field may also take the text of the value.
    fn read_word<E: Error>(word: Json) -> Result<T, E> {
        let text = word.to_string();
        let value = T::deserialize(word).or_else(|_| Self::read(PlaintextReader(text.as_bytes())));
        value.inspect(|_| scope::note_plain(Some(text.as_bytes())))
    }

    fn read_without_text<E: Error>(content: impl Deserializer<'de>) -> Result<T, E> {
        Self::read(content).inspect(|_| scope::note_plain(None))
    }
}

impl<'de, T: Deserialize<'de>> Visitor<'de> for ReferenceOrValue<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, reference: D) -> Result<T, D::Error> {
        let name = reference.deserialize_any(Name)?;
        let secret = scope::request(&name);
        let secret = secret.ok_or_else(|| D::Error::custom("the secret was not revealed"))?;
        let value = match Self::read_typed(&secret) {
            Some(value) => value,
            None => Self::read(PlaintextReader(secret.expose())).map_err(|error: D::Error| {
                D::Error::custom(format!("{error}; write {name} again"))
            })?,
        };
        scope::note_accepted(name);
        Ok(value)
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<T, E> {
        self.visit_bytes(text.as_bytes())
    }

    fn visit_bytes<E: Error>(self, bytes: &[u8]) -> Result<T, E> {
        if bytes.starts_with(PLACEHOLDER) {
            return Err(E::invalid_type(Unexpected::Bytes(bytes), &self));
        }
        Self::read(PlaintextReader(bytes)).inspect(|_| scope::note_plain(Some(bytes)))
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<T, E> {
        Self::read_word(flag.into())
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<T, E> {
        Self::read_word(number.into())
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<T, E> {
        Self::read_word(number.into())
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<T, E> {
        Self::read_without_text(Json::from(number))
    }

    fn visit_unit<E: Error>(self) -> Result<T, E> {
        Self::read_without_text(Json::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<T, A::Error> {
        Self::read_without_text(SeqAccessDeserializer::new(items))
    }

    fn visit_map<A: MapAccess<'de>>(self, fields: A) -> Result<T, A::Error> {
        Self::read_without_text(MapAccessDeserializer::new(fields))
    }
}

/// Reads the name from a [`Reference`], below the newtypes that are left.
struct Name;

impl<'de> Visitor<'de> for Name {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a secret")
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, rest: D) -> Result<String, D::Error> {
        rest.deserialize_any(self)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entry: A) -> Result<String, A::Error> {
        let entry = entry.next_entry::<String, String>()?;
        let name = entry.filter(|(marker, _)| marker == SECRET_NEWTYPE);
        Ok(name.map(|(_, name)| name).unwrap_or_default())
    }
}

/// Serde's buffer spends one on each newtype around the field, such as `struct Password(Secret<String>)`.
const NEWTYPES: usize = 8;

/// The newtype name by which a deserializer recognises a field for a secret.
pub const SECRET_NEWTYPE: &str = "$holdfast::Secret";
/// Begins the bytes with which a deserializer finds out what a type reads. A secret refuses them, as other fields do.
pub const PLACEHOLDER: &[u8] = b"\xff$holdfast::Placeholder ";
