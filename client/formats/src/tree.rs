//! The common part of JSON, YAML and TOML: nested names, and values without a native type.

use std::collections::BTreeMap;

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_proto::Value;

use super::{
    Document, Format, FormatError, Parameter, Problem, RenderError, findings::Findings, name,
};

/// A value in a file.
pub(super) struct Node {
    /// The line number, starting with 1, if known.
    pub(super) line: Option<usize>,
    pub(super) content: Content,
}

pub(super) enum Content {
    Null,
    Scalar(Value),
    /// An array that contains only strings.
    Texts(Vec<String>),
    /// Any other array, as a JSON document.
    Json(String),
    Table(Vec<(String, Node)>),
    /// A value with a problem that has been noted.
    Refused,
}

impl From<Content> for Node {
    fn from(content: Content) -> Self {
        Self {
            line: None,
            content,
        }
    }
}

/// The tree of names to write.
pub(super) enum Tree<'a> {
    Leaf(&'a str, &'a Value),
    Table(BTreeMap<String, Tree<'a>>),
}

/// The representation of a value in these formats.
pub(super) enum Written<'a> {
    Text(&'a str),
    Integer(i64),
    Float(f64),
    Boolean(bool),
    Texts(&'a [String]),
    /// A JSON document that can be written natively.
    Native(serde_json::Value, &'a str),
    /// A table with a single tag.
    Tagged(&'static str, String),
}

/// Tables with one of these names represent values without a native type.
const TAGS: [&str; 3] = ["$bytes", "$json", "$float"];

/// Converts the top table of a file into parameters.
pub(super) fn flatten(top: Node, format: Format, found: &mut Findings) -> Document {
    let mut entries = Vec::new();
    match top.content {
        Content::Table(names) => flatten_table(names, "", format, &mut entries, found),
        // Null is the content of an empty YAML file.
        Content::Refused | Content::Null => {}
        _ => {
            let detail = "the top level must be a table of names and values";
            found.add(FormatError::syntax(top.line, format, detail));
        }
    }
    Document {
        entries,
        deletions: Vec::new(),
    }
}

fn flatten_table(
    names: Vec<(String, Node)>,
    above: &str,
    format: Format,
    entries: &mut Vec<Parameter>,
    found: &mut Findings,
) {
    for (name, node) in names {
        let key = format!("{above}{}", name::encode(unescape_tag(&name)));
        let line = node.line;
        let value = match node.content {
            Content::Table(names) if names.is_empty() => Value::Json("{}".to_owned()),
            Content::Table(names) => match tagged(&names) {
                Some((tag, text)) => match untag(tag, text) {
                    Some(value) => value,
                    None => {
                        let detail =
                            format!("{key}: the value of {tag} is not valid; correct or remove it");
                        found.add(FormatError::syntax(line, format, detail));
                        continue;
                    }
                },
                None => {
                    flatten_table(names, &format!("{key}/"), format, entries, found);
                    continue;
                }
            },
            Content::Scalar(value) => value,
            Content::Texts(items) => Value::List(items),
            Content::Json(text) => Value::Json(text),
            Content::Null if found.refuses_nulls => {
                let problem = Problem::NoType {
                    name: key,
                    found: "null".to_owned(),
                    advice: "give it a value or remove it",
                };
                found.add(FormatError::maybe_at(line, problem));
                continue;
            }
            Content::Null => {
                found.nulls.push(key);
                continue;
            }
            Content::Refused => continue,
        };
        entries.push(Parameter { key, value, line });
    }
}

/// The tag and text of a table that represents a value.
fn tagged(names: &[(String, Node)]) -> Option<(&str, Option<&str>)> {
    let [(name, node)] = names else { return None };
    let text = match &node.content {
        Content::Scalar(Value::Text(text)) => Some(text.as_str()),
        _ => None,
    };
    TAGS.contains(&name.as_str()).then_some((name, text))
}

fn untag(tag: &str, text: Option<&str>) -> Option<Value> {
    let text = text?;
    match (tag, text) {
        ("$bytes", _) => Some(Value::Bytes(BASE64_STANDARD.decode(text).ok()?.into())),
        ("$json", _) => serde_json::from_str::<serde_json::Value>(text)
            .ok()
            .map(|_| Value::Json(text.to_owned())),
        ("$float", "inf") => Some(Value::Float(f64::INFINITY)),
        ("$float", "-inf") => Some(Value::Float(f64::NEG_INFINITY)),
        _ => None,
    }
}

/// Names that are themselves tags are written with an additional `$`.
fn escape_tag(name: String) -> String {
    if is_tag_like(&name) {
        format!("${name}")
    } else {
        name
    }
}

fn unescape_tag(name: &str) -> &str {
    match name.strip_prefix('$') {
        Some(rest) if is_tag_like(rest) => rest,
        _ => name,
    }
}

fn is_tag_like(name: &str) -> bool {
    let bare = name.trim_start_matches('$');
    name.starts_with('$') && TAGS.iter().any(|tag| &tag[1..] == bare)
}

/// Arranges parameters in a tree, by the parts of their keys.
pub(super) fn nest(
    entries: &[(String, Value)],
    format: Format,
) -> Result<BTreeMap<String, Tree<'_>>, RenderError> {
    let mut top = BTreeMap::new();
    for (key, value) in entries {
        let mut names = names(key)?;
        let last = names.pop().map(escape_tag).unwrap_or_default();
        let mut table = &mut top;
        for name in names {
            let below = table
                .entry(escape_tag(name))
                .or_insert_with(|| Tree::Table(BTreeMap::new()));
            table = match below {
                Tree::Table(table) => table,
                Tree::Leaf(above, _) => return Err(value_and_table(above, key, format)),
            };
        }
        if let Some(Tree::Table(below)) = table.insert(last, Tree::Leaf(key, value)) {
            return Err(value_and_table(
                key,
                first_leaf(&below).unwrap_or(key),
                format,
            ));
        }
    }
    Ok(top)
}

/// Splits a key into names.
pub(super) fn names(key: &str) -> Result<Vec<String>, RenderError> {
    key.split('/')
        .map(name::decode)
        .collect::<Option<Vec<_>>>()
        .ok_or_else(|| RenderError::ForeignKey {
            key: key.to_owned(),
        })
}

fn value_and_table(key: &str, below: &str, format: Format) -> RenderError {
    RenderError::BothValueAndTable {
        key: key.to_owned(),
        below: below.to_owned(),
        format,
    }
}

fn first_leaf<'a>(table: &BTreeMap<String, Tree<'a>>) -> Option<&'a str> {
    table.values().find_map(|tree| match tree {
        Tree::Leaf(key, _) => Some(*key),
        Tree::Table(below) => first_leaf(below),
    })
}

/// Chooses the representation of a value. `native` tells whether a JSON document can be written
/// natively.
pub(super) fn written(value: &Value, native: fn(&serde_json::Value, &str) -> bool) -> Written<'_> {
    match value {
        Value::Text(text) => Written::Text(text),
        Value::Integer(number) => Written::Integer(*number),
        Value::Float(number) => Written::Float(*number),
        Value::Boolean(flag) => Written::Boolean(*flag),
        Value::List(items) => Written::Texts(items),
        Value::Sealed(_) => Written::Tagged("$secret", String::new()),
        Value::Bytes(bytes) => Written::Tagged("$bytes", BASE64_STANDARD.encode(bytes)),
        Value::Json(text) => match serde_json::from_str(text) {
            Ok(json) if reads_as_json(&json) && native(&json, text) => Written::Native(json, text),
            _ => Written::Tagged("$json", text.clone()),
        },
    }
}

/// Whether a document is read back as JSON: `{}`, or an array that is not a list of strings.
fn reads_as_json(json: &serde_json::Value) -> bool {
    match json {
        serde_json::Value::Object(names) => names.is_empty(),
        serde_json::Value::Array(items) => !items.iter().all(serde_json::Value::is_string),
        _ => false,
    }
}

/// Whether a format that does not keep the formatting preserves the document: its text must be
/// compact, and the format must support its numbers.
pub(super) fn is_compact(json: &serde_json::Value, text: &str) -> bool {
    let compact = json.to_string();
    compact == text && has_plain_numbers(json)
}

fn has_plain_numbers(json: &serde_json::Value) -> bool {
    match json {
        serde_json::Value::Number(number) => number.is_i64() || number.is_f64(),
        serde_json::Value::Array(items) => items.iter().all(has_plain_numbers),
        serde_json::Value::Object(names) => names.values().all(has_plain_numbers),
        _ => true,
    }
}
