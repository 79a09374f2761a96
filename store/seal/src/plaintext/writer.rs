//! Turns a value into the plaintext from which a field of its type reads it back.

use std::io::{self, Write as _};

use serde::ser::{self, Impossible, Serialize, Serializer};
use zeroize::Zeroizing;

use super::Secret;
use crate::SecretType;

/// Text and bytes stay as they are, and all other values become JSON. Returns `None` if the value cannot be serialized.
pub(super) fn plaintext_of(value: &impl Serialize) -> Option<Secret> {
    let mut raw = RawWriter::default();
    if let Ok(secret_type) = value.serialize(&mut raw) {
        return Some(Secret::from(raw.buffer.0).with_type(secret_type));
    }
    let mut json = Buffer::default();
    serde_json::to_writer(&mut json, value).ok()?;
    Some(Secret::from(json.0).with_type(SecretType::Json))
}

/// Leaves no copy behind when it grows.
#[derive(Default)]
struct Buffer(Zeroizing<Vec<u8>>);

impl io::Write for Buffer {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let length = self.0.len() + bytes.len();
        if length > self.0.capacity() {
            let mut larger = Zeroizing::new(Vec::with_capacity(2 * length));
            larger.extend_from_slice(&self.0);
            self.0 = larger;
        }
        self.0.extend_from_slice(bytes);
        Ok(bytes.len())
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

/// Serializes text and bytes, and refuses everything else.
#[derive(Default)]
struct RawWriter {
    buffer: Buffer,
    /// Serde presents `Vec<u8>` and `[u8; 32]` as sequences of numbers.
    in_sequence: bool,
}

/// Has no message, which could be a copy of the plaintext that is not wiped.
#[derive(Debug, thiserror::Error)]
#[error("the value is neither text nor bytes")]
struct NotRaw;

impl ser::Error for NotRaw {
    fn custom<T: std::fmt::Display>(_: T) -> Self {
        Self
    }
}

impl RawWriter {
    /// Fails within a sequence, whose items must be bytes.
    fn whole(&mut self) -> Result<&mut Self, NotRaw> {
        if self.in_sequence {
            return Err(NotRaw);
        }
        Ok(self)
    }

    fn write(&mut self, bytes: &[u8], secret_type: SecretType) -> Result<SecretType, NotRaw> {
        self.buffer.write_all(bytes).map_err(|_| NotRaw)?;
        Ok(secret_type)
    }
}

macro_rules! refused {
    ($($method:ident($($argument:ty),*) -> $result:ty,)*) => {
        $(fn $method(self, $(_: $argument),*) -> Result<$result, NotRaw> {
            Err(NotRaw)
        })*
    };
}

type Name = &'static str;
type Never = Impossible<SecretType, NotRaw>;

impl Serializer for &mut RawWriter {
    type Ok = SecretType;
    type Error = NotRaw;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Never;
    type SerializeTupleVariant = Never;
    type SerializeMap = Never;
    type SerializeStruct = Never;
    type SerializeStructVariant = Never;

    refused! {
        serialize_bool(bool) -> SecretType,
        serialize_i8(i8) -> SecretType,
        serialize_i16(i16) -> SecretType,
        serialize_i32(i32) -> SecretType,
        serialize_i64(i64) -> SecretType,
        serialize_u16(u16) -> SecretType,
        serialize_u32(u32) -> SecretType,
        serialize_u64(u64) -> SecretType,
        serialize_none() -> SecretType,
        serialize_unit() -> SecretType,
        serialize_unit_struct(Name) -> SecretType,
        serialize_tuple_struct(Name, usize) -> Never,
        serialize_tuple_variant(Name, u32, Name, usize) -> Never,
        serialize_map(Option<usize>) -> Never,
        serialize_struct(Name, usize) -> Never,
        serialize_struct_variant(Name, u32, Name, usize) -> Never,
    }

    fn serialize_str(self, text: &str) -> Result<SecretType, NotRaw> {
        self.whole()?.write(text.as_bytes(), SecretType::Text)
    }

    fn serialize_char(self, character: char) -> Result<SecretType, NotRaw> {
        self.serialize_str(character.encode_utf8(&mut *Zeroizing::new([0; 4])))
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> Result<SecretType, NotRaw> {
        self.serialize_str(variant)
    }

    fn serialize_f32(self, number: f32) -> Result<SecretType, NotRaw> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<SecretType, NotRaw> {
        if number.is_finite() {
            return Err(NotRaw);
        }
        // JSON would make it `null`.
        self.serialize_str(&number.to_string())
    }

    fn serialize_bytes(self, bytes: &[u8]) -> Result<SecretType, NotRaw> {
        self.whole()?.write(bytes, SecretType::Bytes)
    }

    fn serialize_u8(self, byte: u8) -> Result<SecretType, NotRaw> {
        if !self.in_sequence {
            return Err(NotRaw);
        }
        self.write(&[byte], SecretType::Bytes)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, NotRaw> {
        self.whole()?.in_sequence = true;
        Ok(self)
    }

    fn serialize_tuple(self, length: usize) -> Result<Self, NotRaw> {
        self.serialize_seq(Some(length))
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<SecretType, NotRaw> {
        value.serialize(self.whole()?)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<SecretType, NotRaw> {
        value.serialize(self.whole()?)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        _: Name,
        _: &T,
    ) -> Result<SecretType, NotRaw> {
        Err(NotRaw)
    }
}

macro_rules! sequence {
    ($($trait:ident),*) => {$(
        impl ser::$trait for &mut RawWriter {
            type Ok = SecretType;
            type Error = NotRaw;

            fn serialize_element<T: Serialize + ?Sized>(&mut self, item: &T) -> Result<(), NotRaw> {
                item.serialize(&mut **self).map(drop)
            }

            fn end(self) -> Result<SecretType, NotRaw> {
                Ok(SecretType::Bytes)
            }
        }
    )*};
}

sequence!(SerializeSeq, SerializeTuple);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_and_bytes_stay_as_they_are_and_the_rest_is_json() {
        for (plaintext, bytes, secret_type) in [
            (plaintext_of(&"a\"b"), &b"a\"b"[..], SecretType::Text),
            (plaintext_of(&Some("null")), b"null", SecretType::Text),
            (plaintext_of(&f64::INFINITY), b"inf", SecretType::Text),
            (plaintext_of(&vec![1_u8, 255]), &[1, 255], SecretType::Bytes),
            (plaintext_of(&[7_u8; 2]), &[7, 7], SecretType::Bytes),
            (plaintext_of(&7_u8), b"7", SecretType::Json),
            (plaintext_of(&None::<u8>), b"null", SecretType::Json),
            (plaintext_of(&[1_u16, 2]), b"[1,2]", SecretType::Json),
            (plaintext_of(&(1_u8, "a")), br#"[1,"a"]"#, SecretType::Json),
            (plaintext_of(&[[1_u8], [2]]), b"[[1],[2]]", SecretType::Json),
        ] {
            let plaintext = plaintext.unwrap();
            assert_eq!(plaintext.expose(), bytes);
            assert_eq!(plaintext.secret_type(), secret_type);
        }
    }
}
