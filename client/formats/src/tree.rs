//! The common part of writing JSON, YAML and TOML: nested names.

use std::collections::BTreeMap;

use holdfast_proto::Value;

use super::{Format, RenderError, document, marker, name, ordered_json::Json, plain_text};

/// The names to write.
pub(super) type Table<'a> = BTreeMap<String, Tree<'a>>;

pub(super) enum Tree<'a> {
    Leaf { key: &'a str, form: Form<'a> },
    Table(Table<'a>),
}

/// How a value is written.
pub(super) enum Form<'a> {
    /// Text, a number, a boolean or a list of texts.
    Simple(&'a Value),
    /// A JSON document, and its text.
    Document(Json, &'a str),
    /// Binary data as text.
    Text(String),
    /// In a form that only an import understands.
    Marker(&'a Value),
}

/// Whether an import reads the value back from a form that all readers of the format understand.
pub(super) fn has_own_form(value: &Value, format: Format) -> bool {
    let text = match value {
        Value::Json(text) => text,
        Value::Bytes(_) => return false,
        Value::Float(number) => return number.is_finite() || format != Format::Json,
        _ => return true,
    };
    // JSON files contain the text itself, with all its digits.
    let json = match format {
        Format::Json => serde_json::from_str(text).ok(),
        _ => document::parse(text),
    };
    let is_own_date = |text: &str| match format {
        Format::Toml => text.parse::<toml::value::Datetime>().is_ok(),
        Format::Yaml => super::yaml::is_timestamp(text),
        _ => false,
    };
    let is_own = |part: &Json| match document::as_nested_date(part) {
        Some(date) => is_own_date(date),
        None => *part != Json::Null || format != Format::Toml,
    };
    json.is_some_and(|json| match &json {
        Json::Object(names) => names.is_empty(),
        Json::Array(_) => json.as_texts().is_none() && document::all(&json, &is_own),
        json => document::as_date(json).is_some_and(is_own_date),
    })
}

/// Arranges parameters in a tree, by the parts of their keys.
pub(super) fn nest(
    entries: &[(String, Value)],
    format: Format,
    is_plain: bool,
) -> Result<Table<'_>, RenderError> {
    let escape = |name| escaped(name, is_plain);
    let mut top = Table::new();
    for (key, value) in entries {
        let mut names = name::split(key)?;
        let last = names.pop().map(escape).unwrap_or_default();
        let mut table = &mut top;
        for name in names {
            let below = table.entry(escape(name));
            table = match below.or_insert_with(|| Tree::Table(Table::new())) {
                Tree::Table(table) => table,
                Tree::Leaf { key: above, .. } => return Err(value_and_table(above, key, format)),
            };
        }
        let form = form(value, format, is_plain);
        let form = form.map_err(|what| RenderError::unsayable(key, format, what))?;
        if let Some(Tree::Table(below)) = table.insert(last, Tree::Leaf { key, form }) {
            let below = first_leaf(&below).unwrap_or(key);
            return Err(value_and_table(key, below, format));
        }
    }
    Ok(top)
}

/// Adds null for each key whose place is free.
pub(super) fn add_nulls<'a>(mut top: Table<'a>, keys: &'a [String], is_plain: bool) -> Table<'a> {
    for key in keys {
        let names = name::split(key).unwrap_or_default().into_iter();
        let names: Vec<_> = names.map(|name| escaped(name, is_plain)).collect();
        add_null(&mut top, &names, key);
    }
    top
}

fn add_null<'a>(table: &mut Table<'a>, names: &[String], key: &'a str) {
    match names {
        [] => {}
        [last] => {
            let form = Form::Document(Json::Null, "null");
            table
                .entry(last.clone())
                .or_insert(Tree::Leaf { key, form });
        }
        [first, rest @ ..] => {
            let below = table.entry(first.clone());
            if let Tree::Table(below) = below.or_insert_with(|| Tree::Table(Table::new())) {
                add_null(below, rest, key);
            }
        }
    }
}

fn escaped(name: String, is_plain: bool) -> String {
    if !is_plain && marker::needs_escape(&name) {
        format!("${name}")
    } else {
        name
    }
}

/// The error names what the format cannot represent.
fn form(value: &Value, format: Format, is_plain: bool) -> Result<Form<'_>, &'static str> {
    let has_own_form = has_own_form(value, format);
    Ok(match value {
        _ if !has_own_form && !is_plain => Form::Marker(value),
        Value::Json(text) => {
            let json = serde_json::from_str(text).map_err(|_| "invalid JSON")?;
            let fits_toml = |part: &Json| match part {
                Json::Null => false,
                Json::Number(number) => number.is_i64() || !number.is_u64(),
                _ => true,
            };
            if format == Format::Toml && !document::all(&json, &fits_toml) {
                return Err("null, or a number beyond 63 bits");
            }
            Form::Document(json, text)
        }
        Value::Bytes(_) => Form::Text(plain_text(value)),
        _ if !has_own_form => return Err("an infinite number"),
        _ => Form::Simple(value),
    })
}

fn value_and_table(key: &str, below: &str, format: Format) -> RenderError {
    RenderError::BothValueAndTable {
        key: key.to_owned(),
        below: below.to_owned(),
        format,
    }
}

fn first_leaf<'a>(table: &Table<'a>) -> Option<&'a str> {
    table.values().find_map(|tree| match tree {
        Tree::Leaf { key, .. } => Some(*key),
        Tree::Table(below) => first_leaf(below),
    })
}
