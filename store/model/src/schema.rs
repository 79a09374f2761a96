//! Schemas: what services expect under their prefix. Servers check changes against them, so that a wrong value is refused
//! before it reaches a service.

#[cfg(feature = "schema-checks")]
mod checker;
#[cfg(feature = "schema-checks")]
mod fields;
#[cfg(feature = "schema-checks")]
mod fit;
#[cfg(feature = "schema-checks")]
mod prepare;
#[cfg(feature = "schema-checks")]
mod secrets;
#[cfg(test)]
#[cfg(feature = "schema-checks")]
mod tests;
#[cfg(feature = "schema-checks")]
mod tree;

use holdfast_proto::{Key, KeyError, LeaseId, Value};
use serde::{Deserialize, Serialize};
use serde_json::Value as Json;

use crate::{
    format,
    layer::is_lock,
    record::{Violation, require},
};

#[cfg(feature = "schema-checks")]
pub use self::{
    checker::{SchemaChecker, SchemaError, SchemaProblem},
    fields::{FieldDescription, UnknownField},
};

/// The schema of the settings that a version of a service expects under a prefix.
///
/// ```
/// use holdfast_client::config::ConfigSchema;
///
/// let json_schema = serde_json::json!({
///     "type": "object",
///     "properties": { "timeout_seconds": { "type": "integer", "minimum": 1, "maximum": 600 } },
/// });
/// let schema = ConfigSchema::new("billing/", "web", "1.4.2", json_schema);
/// assert_eq!(schema.key()?.to_string(), "schemas/billing/web/1.4.2");
/// # Ok::<(), holdfast_client::kv::KeyError>(())
/// ```
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[non_exhaustive]
pub struct ConfigSchema {
    /// The prefix of the configuration.
    pub prefix: String,
    /// The name of the service.
    pub service: String,
    /// The version of the service.
    pub version: String,
    /// The JSON Schema (draft 2020-12) of the fields below the prefix.
    pub schema: Json,
    /// The values of fields without a key.
    #[serde(default, skip_serializing_if = "Json::is_null")]
    pub defaults: Json,
    /// Whether the services with this schema report to the cluster. If so, the schema no longer applies after 30 days
    /// without any of them.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub reported: bool,
    /// Whether the service reads its keys as a [`Setting`](crate::setting::Setting), as the SDK does from 0.2.3 on. Other
    /// services refuse more, so their checks are stricter.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub lenient: bool,
    /// Whether the service passes over the keys of locks, as the SDK and the agent do from 0.2.4 on.
    #[doc(hidden)]
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_locks: bool,
}

impl ConfigSchema {
    /// The prefix of all schemas.
    pub const PREFIX: &'static str = "schemas/";

    /// Creates the schema for a service that does not publish one itself.
    pub fn new(
        prefix: impl Into<String>,
        service: impl Into<String>,
        version: impl Into<String>,
        schema: Json,
    ) -> Self {
        Self {
            prefix: prefix.into(),
            service: service.into(),
            version: version.into(),
            schema,
            defaults: Json::Null,
            reported: false,
            lenient: false,
            skips_locks: true,
        }
    }

    /// Whether its service reads this version of a key.
    #[doc(hidden)]
    pub fn covers(&self, key: &Key, lease: Option<LeaseId>, value: &Value) -> bool {
        let name = key.as_bytes().strip_prefix(self.prefix.as_bytes());
        name.is_some_and(|name| !(self.skips_locks && is_lock(name, lease, Some(value))))
    }

    /// Returns the key under which the schema is stored.
    pub fn key(&self) -> Result<Key, KeyError> {
        let part = |text: &str| text.replace(['/', '@'], "-");
        let separator = if self.prefix.is_empty() || self.prefix.ends_with('/') {
            ""
        } else {
            "/"
        };
        Key::new(format!(
            "{}{}{separator}{}/{}",
            Self::PREFIX,
            self.prefix,
            part(&self.service),
            part(&self.version)
        ))
    }

    /// Parses a stored schema.
    pub fn from_json(json: &str) -> Result<Self, serde_json::Error> {
        format::read(json)
    }

    /// Parses the schema at this key. Fails if it is for another prefix than the key names.
    #[doc(hidden)]
    pub fn stored_at(key: &Key, json: &str) -> Result<Self, Violation> {
        require(json.len() <= MAX_BYTES, || {
            format!("a schema has at most {MAX_BYTES} bytes")
        })?;
        let schema = Self::from_json(json)?;
        let own = schema.key()?;
        require(own == *key, || {
            format!("its prefix, service and version belong to the key {own}")
        })?;
        Ok(schema)
    }

    /// The value to store.
    pub fn to_json(&self) -> String {
        format::write(self)
    }
}

/// Preparing a schema delays the first write after it was published.
const MAX_BYTES: usize = 128 * 1024;
