//! The JSON document that a service would read from a prefix, for validation.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::{Value, name};
use serde_json::{Map, Value as Json};

use super::{ConfigSchema, SchemaProblem, fit::fit, secrets};
use crate::setting::{Clash, Content, Scalar, Setting};

/// The fields of a configuration as JSON.
pub(super) struct Document {
    pub(super) json: Json,
    /// JSON pointers of values that cannot be checked: secrets and binary data.
    pub(super) unknown: BTreeSet<String>,
    /// JSON pointers of text, which fields for numbers and flags accept, too.
    pub(super) texts: BTreeSet<String>,
}

impl Document {
    /// What a [lenient](ConfigSchema::lenient) service reads from these fields, which come with their ranks.
    pub(super) fn lenient(
        schema: &ConfigSchema,
        values: &BTreeMap<&str, (usize, &Value)>,
        overridden: Vec<(&str, usize, &Value)>,
    ) -> (Self, Vec<SchemaProblem>) {
        let defaults = Some(&schema.defaults).filter(|defaults| defaults.is_object());
        let keys = (values.iter()).map(|(field, (rank, value))| (*field, *rank, *value));
        let (mut settings, clashes) = Setting::of_layers(defaults, keys, None);
        settings.note_overridden(overridden);
        fit(&schema.schema, &mut settings);
        let mut document = Self {
            json: serde_json::json!(settings.content),
            unknown: BTreeSet::new(),
            texts: BTreeSet::new(),
        };
        document.note_unknown("", &settings.content);
        let problems = clashes.iter().map(|clash| match clash {
            Clash::Below(above, field) => below_value(field, above),
            Clash::Spelling(other, field) => SchemaProblem {
                field: field.to_string(),
                expected: format!("no other spelling of {other}; delete one of them"),
                found: None,
            },
        });
        let secrets = secrets::refused(&schema.schema, &settings);
        (document, problems.chain(secrets).collect())
    }

    fn note_unknown(&mut self, pointer: &str, content: &Content<()>) {
        match (content, content.scalar()) {
            (Content::Group(fields), _) => {
                for field in fields {
                    let name = field.name.replace('~', "~0").replace('/', "~1");
                    self.note_unknown(&format!("{pointer}/{name}"), &field.content);
                }
            }
            (_, Some(Scalar::Float(number))) if number.is_finite() => {}
            (Content::List(_), _) => {}
            (_, None | Some(Scalar::Float(_))) => drop(self.unknown.insert(pointer.to_owned())),
            (_, Some(_)) => {}
        }
    }

    /// What any other service reads: adds the values to the defaults. Field names have their parts joined with `/`.
    /// A key below another one is left out, and is returned as a problem.
    pub(super) fn strict(
        defaults: &Json,
        values: &BTreeMap<&str, (usize, &Value)>,
    ) -> (Self, Vec<SchemaProblem>) {
        let mut document = Self {
            json: match defaults {
                Json::Object(_) => defaults.clone(),
                _ => Json::Object(Map::new()),
            },
            unknown: BTreeSet::new(),
            texts: BTreeSet::new(),
        };
        let clashes = values
            .iter()
            .filter_map(|(field, (_, value))| document.insert(field, value, values).err())
            .collect();
        (document, clashes)
    }

    fn insert(
        &mut self,
        field: &str,
        value: &Value,
        values: &BTreeMap<&str, (usize, &Value)>,
    ) -> Result<(), SchemaProblem> {
        let mut at = &mut self.json;
        let mut above = String::new();
        for part in field.split('/') {
            if values.contains_key(above.as_str()) {
                return Err(below_value(field, &above));
            }
            if !above.is_empty() {
                above.push('/');
            }
            above.push_str(part);
            if !at.is_object() {
                // Keys have priority over a default.
                *at = Json::Object(Map::new());
            }
            let Json::Object(fields) = at else {
                unreachable!("it was just replaced")
            };
            at = fields.entry(part).or_insert(Json::Null);
        }
        let pointer = pointer(field);
        match to_json(value) {
            Some(json) => {
                if json.is_string() {
                    self.texts.insert(pointer);
                }
                *at = json;
            }
            None => {
                self.unknown.insert(pointer);
                *at = Json::String(String::new());
            }
        }
        Ok(())
    }

    /// Whether the value at a pointer, or one below it, cannot be checked.
    pub(super) fn is_unknown(&self, pointer: &str) -> bool {
        let contains = |one: &str, other: &str| {
            one.strip_prefix(other)
                .is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
        };
        self.unknown
            .iter()
            .any(|unknown| contains(unknown, pointer) || contains(pointer, unknown))
    }
}

fn below_value(field: &str, above: &str) -> SchemaProblem {
    SchemaProblem {
        field: field.to_owned(),
        expected: format!("no key below {above}, which has a value; delete or rename one of them"),
        found: None,
    }
}

/// `None`: its content is not known, or has no form in JSON.
fn to_json(value: &Value) -> Option<Json> {
    match value {
        Value::Text(text) => Some(text.as_str().into()),
        Value::Bytes(bytes) => std::str::from_utf8(bytes).ok().map(Json::from),
        Value::Integer(number) => Some((*number).into()),
        Value::Float(number) => serde_json::Number::from_f64(*number).map(Json::Number),
        Value::Boolean(flag) => Some((*flag).into()),
        Value::List(items) => Some(items.iter().map(String::as_str).collect()),
        Value::Json(text) => serde_json::from_str(text).ok(),
        Value::Sealed(_) => None,
    }
}

/// The JSON pointer of a field.
pub(super) fn pointer(field: &str) -> String {
    let parts = field.split('/').map(|part| part.replace('~', "~0"));
    parts.fold(String::new(), |pointer, part| pointer + "/" + &part)
}

/// The field at a JSON pointer. Names that no key can contain are encoded.
pub(super) fn field(pointer: &str) -> String {
    let parts = pointer.split('/').skip(1);
    let parts: Vec<_> = parts
        .map(|part| part.replace("~1", "/").replace("~0", "~"))
        .map(|name| {
            if name.contains(['/', '@']) {
                name::encode(&name)
            } else {
                name
            }
        })
        .collect();
    parts.join("/")
}
