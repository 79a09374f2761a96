//! The settings of the product. The newer version adds a field, a secret within a map, and a variant that the older one rejects.
//! It refuses unknown fields, so it would fail if it saw the keys of the lock.

use std::collections::BTreeMap;

use holdfast_server::client::{Secret, config::FieldError};
use serde::{Deserialize, Serialize, Serializer, de::DeserializeOwned};
use serde_json::{Value as Json, json};

use super::leaks::PASSWORD_MARK;

pub(super) const PREFIX: &str = "app/";
/// `validate` panics if the lower limit has this value.
pub(super) const FATAL_LIMIT: u64 = 0;

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) enum Version {
    Older,
    Newer,
}

/// Serializes with its passwords, so that the test sees what the program uses.
pub(super) trait Settings: DeserializeOwned + Serialize + Send + Sync + 'static {
    fn limits(&self) -> &Limits;

    fn validate(&self) -> Result<(), FieldError> {
        let limits = self.limits();
        assert_ne!(limits.low, FATAL_LIMIT, "an intended bug of the product");
        if limits.low > limits.high {
            let message = "it is below the lower limit";
            return Err(FieldError::for_field(["limits", "high"], message));
        }
        Ok(())
    }
}

pub(super) fn defaults() -> Json {
    json!({"stamp": "none", "limits": {"low": 1, "high": 2}, "ratio": 0.5, "mode": "open", "hooks": []})
}

/// The fields that the environment of each instance fixes.
pub(super) fn fixed() -> [(&'static str, String); 2] {
    [
        ("region", "north".to_owned()),
        ("license", format!("{PASSWORD_MARK}of the environment")),
    ]
}

#[derive(Serialize, Deserialize)]
struct Hook {
    url: String,
    token: Password,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Limits {
    low: u64,
    high: u64,
}

#[derive(Serialize, Deserialize)]
pub(super) struct Older {
    /// Names the last save.
    stamp: String,
    limits: Limits,
    ratio: f64,
    mode: OlderMode,
    password: Option<Password>,
    #[serde(default)]
    directories: BTreeMap<String, OlderDirectory>,
    hooks: Vec<Hook>,
    region: String,
    license: Password,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum OlderMode {
    Open,
    Closed,
}

#[derive(Serialize, Deserialize)]
struct OlderDirectory {
    url: String,
    password: Password,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(super) struct Newer {
    stamp: String,
    limits: Limits,
    ratio: f64,
    mode: NewerMode,
    password: Option<Password>,
    #[serde(default)]
    directories: BTreeMap<String, NewerDirectory>,
    hooks: Vec<Hook>,
    region: String,
    license: Password,
    theme: Option<String>,
}

#[derive(Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
enum NewerMode {
    Open,
    Closed,
    Audited,
}

#[derive(Serialize, Deserialize)]
struct NewerDirectory {
    url: String,
    password: Password,
    token: Option<Password>,
}

impl Settings for Older {
    fn limits(&self) -> &Limits {
        &self.limits
    }
}

impl Settings for Newer {
    fn limits(&self) -> &Limits {
        &self.limits
    }
}

#[derive(Deserialize)]
#[serde(transparent)]
struct Password(Secret<String>);

impl Serialize for Password {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(self.0.expose())
    }
}
