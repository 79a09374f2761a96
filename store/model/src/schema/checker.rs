//! Checks the keys of a prefix against a schema.

use std::{collections::BTreeMap, fmt};

use holdfast_proto::{Key, Value, ValueKind};
use jsonschema::{Validator, error::ValidationErrorKind};
use serde_json::Value as Json;

use super::{ConfigSchema, FieldDescription, UnknownField, fields, prepare, tree};
use crate::{
    layer::{Selector, marks_empty, marks_null, split_setting},
    rollout,
};

/// A schema that is ready to check configurations.
///
/// ```
/// use holdfast_client::{Key, Place, Value, config::{ConfigSchema, SchemaChecker}};
///
/// # fn main() -> Result<(), Box<dyn std::error::Error>> {
/// let json_schema = serde_json::json!({
///     "type": "object",
///     "properties": { "timeout_seconds": { "type": "integer", "minimum": 1, "maximum": 600 } },
/// });
/// let checker = SchemaChecker::new(ConfigSchema::new("billing/", "web", "1.4.2", json_schema))?;
/// let entries = [(Key::new("billing/timeout_seconds")?, Value::Integer(900))];
/// let problems = checker.check(&Place::default(), entries.iter().map(|(key, value)| (key, value)));
/// assert_eq!(problems[0].to_string(), "timeout_seconds: expected integer from 1 to 600, found 900");
/// # Ok(()) }
/// ```
pub struct SchemaChecker {
    schema: ConfigSchema,
    validator: Validator,
}

/// The error for a schema that is not a valid JSON Schema.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[error("the schema of {service} {version} for {prefix} is not a valid JSON Schema: {why}")]
pub struct SchemaError {
    service: String,
    version: String,
    prefix: String,
    why: String,
}

/// A value that a service does not accept.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
#[non_exhaustive]
pub struct SchemaProblem {
    /// The field, with its parts joined with `/`; empty: the configuration as a whole.
    pub field: String,
    /// What the service expects in the field.
    pub expected: String,
    /// The value that was found, if it is short. Remove it where others may see the error.
    pub found: Option<String>,
}

impl fmt::Display for SchemaProblem {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if !self.field.is_empty() {
            write!(f, "{}: ", self.field)?;
        }
        write!(f, "expected {}", self.expected)?;
        match &self.found {
            Some(found) => write!(f, ", found {found}"),
            None => Ok(()),
        }
    }
}

impl SchemaChecker {
    /// Prepares a schema for checks. References to other documents are not followed.
    pub fn new(schema: ConfigSchema) -> Result<Self, SchemaError> {
        match prepare::validator(&schema.schema) {
            Ok(validator) => Ok(Self { schema, validator }),
            Err(error) => Err(SchemaError {
                why: error.to_string(),
                service: schema.service,
                version: schema.version,
                prefix: schema.prefix,
            }),
        }
    }

    /// Returns the schema against which configurations are checked.
    pub fn schema(&self) -> &ConfigSchema {
        &self.schema
    }

    /// Checks the keys under the prefix as a service at this place would read them. The values of secrets are not checked.
    /// A schema that was generated from a type refuses a secret for a plain field.
    pub fn check<'a>(
        &self,
        place: &impl AsRef<Selector>,
        entries: impl IntoIterator<Item = (&'a Key, &'a Value)>,
    ) -> Vec<SchemaProblem> {
        let mut applicable = Vec::new();
        let mut problems = Vec::new();
        for (key, value) in entries {
            let Some(name) = key
                .as_str()
                .and_then(|key| key.strip_prefix(&self.schema.prefix))
            else {
                continue;
            };
            match split_setting(name) {
                Ok((rollout::INSTANCES_FIELD, _)) => {}
                Ok(_) if marks_null(key.as_bytes()) => {}
                Ok(_) if marks_empty(key.as_bytes()) && !self.schema.lenient => {}
                Ok((field, layer)) => {
                    let rank = place.as_ref().rank(&layer, false);
                    applicable.extend(rank.map(|rank| (field, rank, value)));
                }
                Err(why) => problems.push(SchemaProblem {
                    field: name.to_owned(),
                    expected: format!("another key: {why}"),
                    found: None,
                }),
            }
        }
        let mut chosen = BTreeMap::new();
        for &(field, rank, value) in &applicable {
            if chosen.get(field).is_none_or(|(other, _)| *other < rank) {
                chosen.insert(field, (rank, value));
            }
        }
        let mut overridden = applicable;
        overridden.retain(|(field, rank, _)| *rank < chosen[field].0);
        let (document, clashes) = if self.schema.lenient {
            tree::Document::lenient(&self.schema, &chosen, overridden)
        } else {
            tree::Document::strict(&self.schema.defaults, &chosen)
        };
        problems.extend(clashes);
        problems.extend(self.validate(document));
        problems.sort();
        problems.dedup();
        problems
    }

    /// Returns all fields of the schema, with their parts joined with `/`.
    pub fn fields(&self) -> Vec<String> {
        fields::names(&self.schema.schema)
    }

    /// Describes a field, with its parts joined with `/`. `None`: the service has no such field.
    pub fn describe(&self, field: &str) -> Option<FieldDescription> {
        fields::describe(&self.schema.schema, &self.schema.defaults, field)
    }

    /// Returns the type of a field's value, or `None` if the schema allows several or does not contain the
    /// field.
    pub fn kind(&self, field: &str) -> Option<ValueKind> {
        fields::kind(&self.schema.schema, field)
    }

    /// The field or group whose keys decide whether a value of `field` is valid. Empty: the whole configuration.
    #[doc(hidden)]
    pub fn group<'a>(&self, field: &'a str) -> &'a str {
        fields::group(&self.schema.schema, field)
    }

    /// Returns a field with a hint at the one that may be meant, if the service ignores it. Returns `None`
    /// otherwise.
    pub fn unknown(&self, field: &str) -> Option<UnknownField> {
        fields::unknown(&self.schema.schema, field)
    }

    fn validate(&self, mut document: tree::Document) -> Vec<SchemaProblem> {
        // Fields for numbers and flags also accept text that parses as such.
        let errors = self.validator.iter_errors(&document.json);
        let pointers = errors.map(|error| error.instance_path().as_str().to_owned());
        let texts: Vec<String> = pointers
            .filter(|pointer| document.texts.contains(pointer))
            .collect();
        for pointer in texts {
            if let Some(json) = document.json.pointer_mut(&pointer)
                && let Some(parsed) = json.as_str().and_then(parse)
            {
                *json = parsed;
            }
        }
        let errors = self.validator.iter_errors(&document.json);
        let problems = errors.filter_map(|error| {
            let pointer = error.instance_path().as_str();
            let field = tree::field(pointer);
            if let ValidationErrorKind::Required { property } = error.kind() {
                let name = property.as_str().unwrap_or_default();
                let separator = if field.is_empty() { "" } else { "/" };
                let missing = format!("{field}{separator}{name}");
                return Some(SchemaProblem {
                    field: fields::first_required(&self.schema.schema, missing),
                    expected: "a value, because it has no default".to_owned(),
                    found: None,
                });
            }
            // Names can be checked without the values.
            let is_about_names = matches!(
                error.kind(),
                ValidationErrorKind::AdditionalProperties { .. }
            );
            if !is_about_names && document.is_unknown(pointer) {
                return None;
            }
            let described = self.describe(&field).map(|described| described.allowed);
            let is_group = error.instance().is_object() || error.instance().is_array();
            Some(SchemaProblem {
                expected: match described {
                    Some(allowed) if !allowed.is_empty() && !is_group => allowed,
                    // Without the value, which may contain those of other keys.
                    _ => format!("something else: {}", error.masked_with("the value")),
                },
                found: (!is_group).then(|| shorten(error.instance().to_string())),
                field,
            })
        });
        problems.collect()
    }
}

impl fmt::Debug for SchemaChecker {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("SchemaChecker")
            .field("service", &self.schema.service)
            .field("version", &self.schema.version)
            .field("prefix", &self.schema.prefix)
            .finish_non_exhaustive()
    }
}

/// Text as the number or flag that a configuration reads from it.
fn parse(text: &str) -> Option<Json> {
    let parsed = serde_json::from_str(&text.trim().to_ascii_lowercase()).ok()?;
    matches!(parsed, Json::Number(_) | Json::Bool(_)).then_some(parsed)
}

fn shorten(text: String) -> String {
    match text.char_indices().nth(MAX_SHOWN_CHARACTERS) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text,
    }
}

const MAX_SHOWN_CHARACTERS: usize = 100;
