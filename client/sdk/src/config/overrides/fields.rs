//! The fields of an override as a JSON tree.

use serde_json::{Map, Value as Json};

use super::{OverrideError, OverrideFormat};

/// Parses the fields. Errors contain no values.
pub(super) fn parse(
    format: OverrideFormat,
    text: &str,
) -> Result<Map<String, Json>, OverrideError> {
    let fields = match format {
        OverrideFormat::Toml => {
            let table: toml::Table = toml::from_str(text).map_err(|error| {
                let line = error.span().map(|span| line_of(text, span.start));
                fields_error(format!("they are not valid TOML{}", at(line)))
            })?;
            Json::Object(of_table(table)?)
        }
        OverrideFormat::Json => serde_json::from_str(text).map_err(|error| {
            fields_error(format!("they are not valid JSON{}", at(Some(error.line()))))
        })?,
    };
    let Json::Object(fields) = fields else {
        return Err(fields_error("they are not a map".to_owned()));
    };
    if fields.is_empty() {
        return Err(fields_error("there are none".to_owned()));
    }
    check_names(&fields)?;
    Ok(fields)
}

fn check_names(fields: &Map<String, Json>) -> Result<(), OverrideError> {
    for (name, value) in fields {
        if name.is_empty() || name.contains(['/', '@']) {
            return Err(fields_error(format!(
                "{name:?} is not a valid field name; use a table for a group of fields, and write %2F for / and %40 for @"
            )));
        }
        if let Json::Object(fields) = value {
            check_names(fields)?;
        }
    }
    Ok(())
}

fn of_table(table: toml::Table) -> Result<Map<String, Json>, OverrideError> {
    let fields = table.into_iter().map(|(name, value)| {
        let json = of_toml(value).ok_or_else(|| {
            fields_error(format!("{name} has a number that JSON cannot represent"))
        })?;
        Ok((name, json))
    });
    fields.collect()
}

fn of_toml(value: toml::Value) -> Option<Json> {
    Some(match value {
        toml::Value::String(text) => Json::String(text),
        toml::Value::Integer(number) => number.into(),
        toml::Value::Float(number) => Json::Number(serde_json::Number::from_f64(number)?),
        toml::Value::Boolean(flag) => flag.into(),
        toml::Value::Datetime(time) => Json::String(time.to_string()),
        toml::Value::Array(items) => {
            Json::Array(items.into_iter().map(of_toml).collect::<Option<_>>()?)
        }
        toml::Value::Table(table) => {
            let fields = table.into_iter();
            let fields = fields.map(|(name, value)| Some((name, of_toml(value)?)));
            Json::Object(fields.collect::<Option<_>>()?)
        }
    })
}

fn line_of(text: &str, at: usize) -> usize {
    let before = text.as_bytes().iter().take(at);
    before.filter(|byte| **byte == b'\n').count() + 1
}

fn at(line: Option<usize>) -> String {
    line.map_or_else(String::new, |line| format!(" (line {line})"))
}

fn fields_error(why: String) -> OverrideError {
    OverrideError::Fields(why)
}
