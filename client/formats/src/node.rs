//! Reading YAML and TOML with serde. Unsupported values are rejected during parsing, while the line
//! number is known.

use std::{collections::BTreeSet, fmt};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess,
    VariantAccess as _, Visitor,
};

use super::{
    findings::Tolerance,
    tree::{Content, Node},
};

#[derive(Clone, Copy)]
pub(super) struct NodeSeed<'a> {
    /// In an array, which becomes a JSON document, every JSON type is allowed.
    in_list: bool,
    tolerance: &'a Tolerance,
}

impl<'a> NodeSeed<'a> {
    /// Parses the top of a file.
    pub(super) fn parse<'de, D: Deserializer<'de>>(
        tolerance: &'a Tolerance,
        file: D,
    ) -> Result<Node, D::Error> {
        let seed = Self {
            in_list: false,
            tolerance,
        };
        Ok(seed.deserialize(file)?.into())
    }

    fn refuse<E: Error>(self, problem: impl fmt::Display) -> Result<Content, E> {
        self.tolerance.ignore(problem)?;
        Ok(Content::Refused)
    }
}

impl<'de> DeserializeSeed<'de> for NodeSeed<'_> {
    type Value = Content;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Content, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NodeSeed<'_> {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_bool<E: Error>(self, flag: bool) -> Result<Content, E> {
        Ok(Content::Scalar(Value::Boolean(flag)))
    }

    fn visit_i64<E: Error>(self, number: i64) -> Result<Content, E> {
        Ok(Content::Scalar(Value::Integer(number)))
    }

    fn visit_u64<E: Error>(self, number: u64) -> Result<Content, E> {
        match i64::try_from(number) {
            Ok(number) => self.visit_i64(number),
            Err(_) => self.refuse(too_large(number)),
        }
    }

    fn visit_i128<E: Error>(self, number: i128) -> Result<Content, E> {
        self.refuse(too_large(number))
    }

    fn visit_u128<E: Error>(self, number: u128) -> Result<Content, E> {
        self.refuse(too_large(number))
    }

    fn visit_f64<E: Error>(self, number: f64) -> Result<Content, E> {
        if number.is_nan() {
            return self.refuse("NaN is not supported; use a number or remove it");
        }
        if self.in_list && number.is_infinite() {
            return self.refuse("an infinite number is not supported in a list; remove it");
        }
        Ok(Content::Scalar(Value::Float(number)))
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Content, E> {
        Ok(Content::Scalar(Value::Text(text.to_owned())))
    }

    fn visit_string<E: Error>(self, text: String) -> Result<Content, E> {
        Ok(Content::Scalar(Value::Text(text)))
    }

    /// An empty YAML file.
    fn visit_none<E: Error>(self) -> Result<Content, E> {
        Ok(Content::Null)
    }

    fn visit_unit<E: Error>(self) -> Result<Content, E> {
        if self.in_list || !self.tolerance.refuses_nulls {
            return Ok(Content::Null);
        }
        self.refuse("null is not supported; give it a value or remove it")
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Content, A::Error> {
        let mut nodes = Vec::new();
        let seed = NodeSeed {
            in_list: true,
            ..self
        };
        while let Some(content) = seq.next_element_seed(seed)? {
            nodes.push(content);
        }
        let texts = nodes.iter().map(|node| match node {
            Content::Scalar(Value::Text(text)) => Some(text.clone()),
            _ => None,
        });
        if let Some(texts) = texts.collect() {
            return Ok(Content::Texts(texts));
        }
        let items = nodes.into_iter().map(to_json).collect();
        Ok(Content::Json(serde_json::Value::Array(items).to_string()))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Content, A::Error> {
        let mut seen = BTreeSet::new();
        let mut table = Vec::new();
        let tolerance = self.tolerance;
        while let Some(name) = map.next_key_seed(NameSeed {
            seen: &mut seen,
            tolerance,
        })? {
            table.push((name, map.next_value_seed(self)?.into()));
        }
        Ok(Content::Table(table))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, tagged: A) -> Result<Content, A::Error> {
        let (tag, value): (String, _) = tagged.variant()?;
        if tag != BINARY {
            value.newtype_variant::<IgnoredAny>()?;
            return self.refuse("a tag (!name) is not supported; remove it");
        }
        let mut base64: String = value.newtype_variant()?;
        base64.retain(|character| !character.is_whitespace());
        match BASE64_STANDARD.decode(base64) {
            _ if self.in_list => self.refuse("!!binary is not supported in a list; use text"),
            Ok(bytes) => Ok(Content::Scalar(Value::Bytes(bytes.into()))),
            Err(_) => self.refuse("the text after !!binary must be base64; correct it"),
        }
    }
}

fn too_large(number: impl fmt::Display) -> String {
    format!("{number} does not fit into 64 bits; put it in quotes to keep it as text")
}

fn to_json(content: Content) -> serde_json::Value {
    match content {
        Content::Null => serde_json::Value::Null,
        Content::Scalar(Value::Boolean(flag)) => flag.into(),
        Content::Scalar(Value::Integer(number)) => number.into(),
        Content::Scalar(Value::Float(number)) => number.into(),
        Content::Scalar(Value::Text(text)) => text.into(),
        Content::Texts(items) => items.into(),
        Content::Table(names) => names
            .into_iter()
            .map(|(name, node)| (name, to_json(node.content)))
            .collect::<serde_json::Map<_, _>>()
            .into(),
        // The text was serialized above, so it is valid. Other scalars do not occur.
        Content::Json(text) => serde_json::from_str(&text).unwrap_or_default(),
        Content::Scalar(_) | Content::Refused => serde_json::Value::Null,
    }
}

/// A name: text, or a scalar that YAML parses as another type.
struct NameSeed<'a> {
    seen: &'a mut BTreeSet<String>,
    tolerance: &'a Tolerance,
}

impl<'de> DeserializeSeed<'de> for NameSeed<'_> {
    type Value = String;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<String, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for NameSeed<'_> {
    type Value = String;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a name")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<String, E> {
        if name == TOML_DATE {
            let why = "a date is not supported; put it in quotes to keep it as text";
            self.tolerance.ignore(why)?;
        } else if !self.seen.insert(name.to_owned()) {
            let why = format_args!("{name:?} is given twice; remove one of them");
            self.tolerance.ignore(why)?;
        }
        Ok(name.to_owned())
    }

    fn visit_bool<E: Error>(self, name: bool) -> Result<String, E> {
        self.visit_str(&name.to_string())
    }

    fn visit_i64<E: Error>(self, name: i64) -> Result<String, E> {
        self.visit_str(&name.to_string())
    }

    fn visit_u64<E: Error>(self, name: u64) -> Result<String, E> {
        self.visit_str(&name.to_string())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<String, E> {
        Err(E::custom("a name cannot be a float; put it in quotes"))
    }

    fn visit_unit<E: Error>(self) -> Result<String, E> {
        Err(E::custom("a name cannot be null; put it in quotes"))
    }
}

/// The tag `!!binary`, as `yaml.rs` writes it for the parser, which ignores the standard one.
pub(super) const BINARY: &str = "binary";
/// The name under which the toml crate passes dates to serde.
const TOML_DATE: &str = "$__toml_private_datetime";
