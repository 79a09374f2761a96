//! Access to the parts of a node: fields, items and enum variants.
//!
//! A part whose type serde names can be read repeatedly, so it is adapted by itself. A seed can be used only once, so such a
//! part is adapted together with the nearest node above it whose type is known.

use std::{any::type_name, mem, slice};

use holdfast_model::setting::Scalar;
use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error as _, MapAccess, SeqAccess,
    VariantAccess, Visitor,
};

use super::{FieldError, Node, read_part, reader::Reader};

pub(super) struct Parts<'n> {
    rest: slice::IterMut<'n, Node>,
    has_parsed_names: bool,
    /// The note of the node whose parts these are.
    is_map: &'n mut bool,
    is_sorted: bool,
    in_secret: bool,
}

impl<'n> Parts<'n> {
    pub(super) fn of(Reader { node, in_secret }: Reader<'n>) -> Self {
        let parts = node.content.parts_mut();
        Self {
            rest: parts.map(|parts| parts.iter_mut()).unwrap_or_default(),
            has_parsed_names: node.state.has_parsed_names,
            is_map: &mut node.state.is_map,
            is_sorted: false,
            in_secret,
        }
    }

    /// Fails if a tuple or an array has left items unread.
    pub(super) fn end(self) -> Result<(), FieldError> {
        match self.rest.len() {
            0 => Ok(()),
            left => Err(FieldError::custom(format!(
                "the list is too long; remove {left} of its items"
            ))),
        }
    }

    /// The name of the next part as a value, because names can be newtypes, enums or numbers.
    fn next_name(&self) -> Option<Node> {
        let part = self.rest.as_slice().first()?;
        let mut name = Node::absent("");
        if part.state.is_nameless {
            return Some(name);
        }
        let text = &part.name;
        let parsed = self.has_parsed_names.then(|| Scalar::parse(text)).flatten();
        name.content = parsed.unwrap_or_else(|| Scalar::Text(text.clone())).into();
        Some(name)
    }

    fn next_part(&mut self) -> &'n mut Node {
        self.rest.next().expect("a value comes after its name")
    }
}

impl<'de> MapAccess<'de> for Parts<'_> {
    type Error = FieldError;

    fn next_key_seed<K: DeserializeSeed<'de>>(
        &mut self,
        seed: K,
    ) -> Result<Option<K::Value>, FieldError> {
        let Some(node) = &mut self.next_name() else {
            return Ok(None);
        };
        let in_secret = false;
        seed.deserialize(Reader { node, in_secret }).map(Some)
    }

    fn next_value_seed<V: DeserializeSeed<'de>>(
        &mut self,
        seed: V,
    ) -> Result<V::Value, FieldError> {
        let node = self.next_part();
        node.state.is_buffered = true;
        let in_secret = self.in_secret;
        let value = Reader { node, in_secret }.offer(seed);
        value.map_err(|error| error.below(&node.name))
    }

    fn next_value<V: Deserialize<'de>>(&mut self) -> Result<V, FieldError> {
        let node = self.next_part();
        read_part(node, self.in_secret).map_err(|error| error.below(&node.name))
    }

    fn next_entry<K: Deserialize<'de>, V: Deserialize<'de>>(
        &mut self,
    ) -> Result<Option<(K, V)>, FieldError> {
        *self.is_map = true;
        // Several names can be the same address or variant. A map keeps the last, so the highest layer must come last.
        if !mem::replace(&mut self.is_sorted, true) && type_name::<K>() != type_name::<String>() {
            let entries = mem::take(&mut self.rest).into_slice();
            entries.sort_by_key(|entry| entry.rank);
            self.rest = entries.iter_mut();
        }
        match self.next_key()? {
            Some(name) => Ok(Some((name, self.next_value()?))),
            None => Ok(None),
        }
    }
}

impl<'de> SeqAccess<'de> for Parts<'_> {
    type Error = FieldError;

    fn next_element_seed<T: DeserializeSeed<'de>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, FieldError> {
        let has_next = self.rest.len() > 0;
        has_next.then(|| self.next_value_seed(seed)).transpose()
    }

    fn next_element<T: Deserialize<'de>>(&mut self) -> Result<Option<T>, FieldError> {
        let has_next = self.rest.len() > 0;
        has_next.then(|| self.next_value()).transpose()
    }
}

impl<'de> EnumAccess<'de> for Parts<'_> {
    type Error = FieldError;
    type Variant = Self;

    fn variant_seed<V: DeserializeSeed<'de>>(
        mut self,
        seed: V,
    ) -> Result<(V::Value, Self), FieldError> {
        let variant = self.next_key_seed(seed)?;
        Ok((variant.expect("an enum is a group of one field"), self))
    }
}

impl<'de> VariantAccess<'de> for Parts<'_> {
    type Error = FieldError;

    fn unit_variant(self) -> Result<(), FieldError> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'de>>(
        mut self,
        seed: T,
    ) -> Result<T::Value, FieldError> {
        self.next_value_seed(seed)
    }

    fn newtype_variant<T: Deserialize<'de>>(mut self) -> Result<T, FieldError> {
        self.next_value()
    }

    fn tuple_variant<V: Visitor<'de>>(self, _: usize, visitor: V) -> Result<V::Value, FieldError> {
        self.newtype_variant_seed(VisitorSeed(visitor))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, FieldError> {
        self.newtype_variant_seed(VisitorSeed(visitor))
    }
}

struct VisitorSeed<V>(V);

impl<'de, V: Visitor<'de>> DeserializeSeed<'de> for VisitorSeed<V> {
    type Value = V::Value;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<V::Value, D::Error> {
        from.deserialize_any(self.0)
    }
}
