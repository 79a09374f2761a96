//! What the JSON of a caller's value does not tell: what each `null` stands for, and which groups are structures.

use std::{collections::BTreeSet, mem::Discriminant};

use holdfast_proto::name;
use holdfast_seal::field::collecting;
use serde::{
    Serialize,
    ser::{self, Error as _},
};
use serde_json::{Error, Value as Json};

/// Fields are spelled as in keys. The top is the empty field.
#[derive(Default)]
pub(super) struct Shape {
    /// The fields that are `null` in JSON and still need a key.
    pub(super) nulls: Vec<(String, Null)>,
    /// The fields that are `None`, or that `skip_serializing_if` has left out.
    pub(super) absent: BTreeSet<String>,
    /// The maps and enums. Unlike a structure, which may be that of an older version, they have no part beyond their JSON.
    pub(super) complete: BTreeSet<String>,
    /// The top is a structure without `flatten`.
    pub(super) is_structure: bool,
    /// The top is a map, such as a JSON value, whose `null` stands for no key.
    pub(super) is_untyped: bool,
}

pub(super) enum Null {
    Infinite(f64),
    /// `None`, or a unit, of which only the name matters.
    Nothing,
}

impl Shape {
    /// An error begins with the field that cannot be stored.
    pub(super) fn of<T: Serialize>(config: &T) -> Result<Self, String> {
        let mut finder = Finder::default();
        if let Err(error) = collecting(|| config.serialize(&mut finder)).0 {
            return Err(format!("{}: {error}", finder.path.join("/")));
        }
        finder.shape.is_structure &= !is_enum::<T>();
        Ok(finder.shape)
    }
}

/// Serde presents the variant of a tagged or an untagged enum as a structure. The discriminant of a structure is one byte, and
/// that of an enum is an `isize`.
const fn is_enum<T>() -> bool {
    size_of::<Discriminant<T>>() > size_of::<Discriminant<()>>()
}

#[derive(Default)]
struct Finder {
    path: Vec<String>,
    /// A list is one JSON value, so its items have no keys.
    in_list: bool,
    within: Within,
    shape: Shape,
}

/// What a value is the whole content of.
#[derive(Clone, Copy, Default, PartialEq)]
enum Within {
    #[default]
    Field,
    Some,
    Variant,
}

impl Finder {
    /// Leaves the path as it is after an error.
    fn part(&mut self, name: &str, within: Within, value: impl Serialize) -> Result<(), Error> {
        let depth = self.path.len();
        self.path.push(name::encode_if_needed(name));
        self.within = within;
        value.serialize(&mut *self)?;
        self.path.truncate(depth);
        Ok(())
    }

    fn item(&mut self, value: impl Serialize) -> Result<(), Error> {
        let depth = self.path.len();
        let in_list = std::mem::replace(&mut self.in_list, true);
        self.within = Within::Field;
        value.serialize(&mut *self)?;
        self.in_list = in_list;
        self.path.truncate(depth);
        Ok(())
    }

    /// The field of the value, unless it is within a list.
    fn field(&self) -> Option<String> {
        (!self.in_list).then(|| self.path.join("/"))
    }

    fn note_null(&mut self, null: Null) -> Result<(), Error> {
        let field = self.field();
        self.shape.nulls.extend(field.map(|field| (field, null)));
        Ok(())
    }

    fn note_absent(&mut self) {
        self.shape.absent.extend(self.field());
    }

    fn note_complete(&mut self) {
        self.shape.complete.extend(self.field());
    }

    fn refuse_in_some(&self) -> Result<(), Error> {
        if self.within == Within::Some {
            return Err(Error::custom(
                "`Some` without a value would read back as `None`; use an enum",
            ));
        }
        Ok(())
    }
}

/// Methods whose arguments do not matter.
macro_rules! methods {
    ($result:ty = $value:expr; $($method:ident($($type:ty),*),)*) => {
        $(fn $method(self, $(_: $type),*) -> Result<$result, Error> {
            Ok($value(self))
        })*
    };
}

type Name = &'static str;

impl ser::Serializer for &mut Finder {
    type Ok = ();
    type Error = Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    methods! {
        () = |_| ();
        serialize_bool(bool), serialize_char(char), serialize_str(&str), serialize_bytes(&[u8]),
        serialize_i8(i8), serialize_i16(i16), serialize_i32(i32), serialize_i64(i64),
        serialize_u8(u8), serialize_u16(u16), serialize_u32(u32), serialize_u64(u64),
    }

    methods! {
        Self = std::convert::identity;
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_tuple_struct(Name, usize),
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self, Error> {
        self.shape.is_structure |= self.path.is_empty();
        Ok(self)
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, Error> {
        // A structure with `flatten` has no length.
        if length.is_some() {
            self.shape.is_untyped |= self.path.is_empty();
            self.note_complete();
        }
        Ok(self)
    }

    fn serialize_i128(self, number: i128) -> Result<(), Error> {
        serde_json::to_value(number).map(drop)
    }

    fn serialize_u128(self, number: u128) -> Result<(), Error> {
        serde_json::to_value(number).map(drop)
    }

    fn serialize_f32(self, number: f32) -> Result<(), Error> {
        self.serialize_f64(number.into())
    }

    fn serialize_f64(self, number: f64) -> Result<(), Error> {
        if number.is_finite() {
            Ok(())
        } else if number.is_nan() || self.in_list {
            Err(Error::custom(
                "NaN cannot be stored, nor infinity within a list; use a finite number",
            ))
        } else {
            self.note_null(Null::Infinite(number))
        }
    }

    fn serialize_none(self) -> Result<(), Error> {
        self.refuse_in_some()?;
        self.note_absent();
        self.note_null(Null::Nothing)
    }

    fn serialize_unit(self) -> Result<(), Error> {
        self.refuse_in_some()?;
        if self.shape.is_untyped && self.within == Within::Field {
            return Ok(());
        }
        self.note_null(Null::Nothing)
    }

    fn serialize_unit_struct(self, _: Name) -> Result<(), Error> {
        self.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Error> {
        self.within = Within::Some;
        value.serialize(self)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: Name,
        value: &T,
    ) -> Result<(), Error> {
        value.serialize(self)
    }

    fn serialize_unit_variant(self, _: Name, _: u32, _: Name) -> Result<(), Error> {
        self.note_complete();
        Ok(())
    }

    fn serialize_tuple_variant(self, _: Name, _: u32, _: Name, _: usize) -> Result<Self, Error> {
        self.note_complete();
        Ok(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.note_complete();
        self.part(variant, Within::Variant, value)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
        self.note_complete();
        self.path.push(name::encode_if_needed(variant));
        Ok(self)
    }
}

impl ser::SerializeMap for &mut Finder {
    type Ok = ();
    type Error = Error;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Error> {
        let name = match serde_json::to_value(key)? {
            Json::String(text) => text,
            name @ (Json::Number(_) | Json::Bool(_)) => name.to_string(),
            _ => return Err(Error::custom("a name must be text, a number or a boolean")),
        };
        self.path.push(name);
        Ok(())
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Error> {
        let name = self.path.pop().expect("a value comes after its name");
        self.part(&name, Within::Field, value)
    }

    methods! { () = |_| (); end(), }
}

macro_rules! compound {
    ($($trait:ident::$method:ident($($name:ident)?) = $call:ident;)*) => {$(
        impl ser::$trait for &mut Finder {
            type Ok = ();
            type Error = Error;

            fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> Result<(), Error> {
                self.$call($($name, Within::Field,)? value)
            }

            $(fn skip_field(&mut self, $name: Name) -> Result<(), Error> {
                self.path.push(name::encode_if_needed($name));
                self.note_absent();
                self.path.pop();
                Ok(())
            })?

            methods! { () = |_| (); end(), }
        }
    )*};
}

compound! {
    SerializeSeq::serialize_element() = item;
    SerializeTuple::serialize_element() = item;
    SerializeTupleStruct::serialize_field() = item;
    SerializeTupleVariant::serialize_field() = item;
    SerializeStruct::serialize_field(name) = part;
    SerializeStructVariant::serialize_field(name) = part;
}
