//! Finds the values that serde_json turns into `null` although they are not `None`, so that no absent key stands for them.

use holdfast_proto::name;
use serde::{
    Serialize,
    ser::{self, Error as _},
};
use serde_json::{Error, Value as Json};

pub(super) enum NotNone {
    Infinite(f64),
    /// Only its name matters.
    Unit,
}

/// Returns them with their fields. An error begins with the field that cannot be stored.
pub(super) fn not_none(config: &impl Serialize) -> Result<Vec<(String, NotNone)>, String> {
    let mut finder = Finder::default();
    match config.serialize(&mut finder) {
        Ok(()) => Ok(finder.found),
        Err(error) => Err(format!("{}: {error}", finder.path.join("/"))),
    }
}

#[derive(Default)]
struct Finder {
    path: Vec<String>,
    /// A list is one JSON value, so its items have no keys.
    in_list: bool,
    within: Within,
    /// The configuration is a map, such as a JSON value, whose `null` is what a service reads as `None`.
    is_untyped: bool,
    found: Vec<(String, NotNone)>,
}

/// What a value is the whole content of.
#[derive(Clone, Copy, Default)]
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

    fn store(&mut self, value: NotNone) -> Result<(), Error> {
        self.found.push((self.path.join("/"), value));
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
        serialize_unit_variant(Name, u32, Name),
    }

    methods! {
        Self = std::convert::identity;
        serialize_seq(Option<usize>), serialize_tuple(usize), serialize_tuple_struct(Name, usize),
        serialize_tuple_variant(Name, u32, Name, usize), serialize_struct(Name, usize),
    }

    fn serialize_map(self, length: Option<usize>) -> Result<Self, Error> {
        // A structure with `flatten` has no length.
        self.is_untyped |= self.path.is_empty() && length.is_some();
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
            self.store(NotNone::Infinite(number))
        }
    }

    fn serialize_none(self) -> Result<(), Error> {
        match self.within {
            Within::Some => Err(Error::custom(
                "`Some` without a value would read back as `None`; use an enum",
            )),
            Within::Variant if !self.in_list => self.store(NotNone::Unit),
            _ => Ok(()),
        }
    }

    fn serialize_unit(self) -> Result<(), Error> {
        // Its name may be all that matters, as with a flattened unit variant.
        if matches!(self.within, Within::Field) && !self.is_untyped {
            self.within = Within::Variant;
        }
        self.serialize_none()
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

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> Result<(), Error> {
        self.part(variant, Within::Variant, value)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, Error> {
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
