//! Types with secrets wherever serde allows a field. Each secret begins with [`MARK`], and nothing else does.

use std::{borrow::Cow, collections::BTreeMap};

use holdfast_client::Secret;
use rand::{RngExt as _, rngs::StdRng};
use schemars::{JsonSchema, Schema, SchemaGenerator};
use serde::{Deserialize, Serialize, Serializer};

use crate::family::{Generate, Settings, any};

pub(crate) const MARK: &str = "password-";

structs! {
    Logins {
        admin: Password,
        spare: Option<Password>,
        ratio: f64,
        directories: BTreeMap<String, Directory>,
        tokens: BTreeMap<u16, Password>,
        external: External,
        internal: Internal,
        adjacent: Adjacent,
        untagged: Untagged,
        source: Source,
    }
    Directory {
        url: String,
        bind: Password,
    }
    FlatLogins {
        #[serde(flatten)]
        all: Logins,
    }
}

enums! {
    External { Anonymous, Token(Password), Directory(Directory) }
    #[serde(tag = "kind")]
    Internal { Anonymous, Directory(Directory) }
    #[serde(tag = "kind", content = "content")]
    Adjacent { Name(String), Token(Password), Directory(Directory) }
    #[serde(untagged)]
    Untagged { Directory(Directory) }
    #[serde(untagged)]
    Source { Inline(Password) }
}

/// Only this test can compare and serialize it.
#[derive(Debug, Deserialize)]
struct Password(Secret<String>);

impl Generate for Password {
    fn generate(random: &mut StdRng) -> Self {
        let text = format!("{MARK}{}{}", random.random::<u8>(), any::<String>(random));
        Self(Secret::new(text))
    }
}

impl PartialEq for Password {
    fn eq(&self, other: &Self) -> bool {
        self.0.expose() == other.0.expose()
    }
}

impl Serialize for Password {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.serialize_str(self.0.expose())
    }
}

impl JsonSchema for Password {
    fn schema_name() -> Cow<'static, str> {
        "Password".into()
    }

    fn json_schema(generator: &mut SchemaGenerator) -> Schema {
        String::json_schema(generator)
    }
}
