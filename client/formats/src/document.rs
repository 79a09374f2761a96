//! Values of the type JSON, and the three things that they stand for in files: a date, an empty table, and no value.
//!
//! Parameters have no type for dates. A date is a JSON string, which services read like text, and which differs from
//! text that only looks like a date. Inside a list it is `{"$datetime": TEXT}`.

use holdfast_proto::{Value, limits};

use super::{ordered_json::Json, yaml};

/// A table or a section without names.
pub(super) fn empty_table() -> Value {
    Value::Json("{}".to_owned())
}

/// Whether a value is `{}`. Keys below it fill it, instead of being in its way.
pub fn is_empty_table(value: &Value) -> bool {
    matches!(value, Value::Json(text) if text == "{}")
}

/// The value of a name that has none.
pub(super) fn null() -> Value {
    Value::Json("null".to_owned())
}

pub(super) fn is_null(value: &Value) -> bool {
    matches!(value, Value::Json(text) if text == "null")
}

/// A document, if the text is one that a parameter can hold.
pub(super) fn validated(text: &str) -> Option<Value> {
    let is_valid = text.len() <= limits::VALUE_BYTES && serde_json::from_str::<Json>(text).is_ok();
    is_valid.then(|| Value::Json(text.to_owned()))
}

/// Parses a document. `None` also if one of its numbers would lose digits.
pub(super) fn parse(text: &str) -> Option<Json> {
    serde_json::from_str(text)
        .ok()
        .filter(|_| !has_long_number(text))
}

/// Whether two values are equal, or JSON documents that differ only in blanks and in the spelling of texts and numbers.
pub fn is_same_value(one: &Value, other: &Value) -> bool {
    let compact = |text| parse(text).map(|json| json.to_string());
    match (one, other) {
        (Value::Json(one), Value::Json(other)) if one != other => {
            compact(one).is_some_and(|one| Some(one) == compact(other))
        }
        _ => one == other,
    }
}

fn has_long_number(text: &str) -> bool {
    let is_long = |number: &str| {
        let mantissa = number.split(['e', 'E']).next().unwrap_or_default();
        if mantissa == number && !number.contains('.') {
            number.parse::<i64>().is_err()
        } else {
            let digits = mantissa.trim_start_matches(['-', '0', '.']);
            digits.bytes().filter(u8::is_ascii_digit).count() > FLOAT_DIGITS
        }
    };
    let unescaped = text.replace("\\\\", "").replace("\\\"", "");
    let outside_of_strings = unescaped.split('"').step_by(2);
    outside_of_strings
        .flat_map(|part| part.split(|c: char| c.is_whitespace() || ",:[]{}".contains(c)))
        .filter(|word| word.starts_with(|c: char| c == '-' || c.is_ascii_digit()))
        .any(is_long)
}

/// A date as a parameter.
pub(super) fn date(text: &str) -> Value {
    Value::Json(Json::from(text).to_string())
}

/// A date inside a list.
pub(super) fn nested_date(text: &str) -> Json {
    Json::Object([(DATE.to_owned(), text.into())].into_iter().collect())
}

/// The text of the date that a whole document is.
pub(super) fn as_date(document: &Json) -> Option<&str> {
    document.as_str().filter(|text| is_date(text))
}

/// The text of the date that a part of a document is.
pub(super) fn as_nested_date(json: &Json) -> Option<&str> {
    match json {
        Json::Object(names) if names.len() == 1 => as_date(names.get(DATE)?),
        _ => None,
    }
}

fn is_date(text: &str) -> bool {
    text.parse::<toml::value::Datetime>().is_ok() || yaml::is_timestamp(text)
}

/// Whether a document and all its parts have a property. Dates have no parts.
pub(super) fn all(json: &Json, holds: &impl Fn(&Json) -> bool) -> bool {
    holds(json)
        && match json {
            _ if as_nested_date(json).is_some() => true,
            Json::Array(items) => items.iter().all(|item| all(item, holds)),
            Json::Object(names) => names.values().all(|item| all(item, holds)),
            _ => true,
        }
}

pub(super) fn has_nested_date(json: &Json) -> bool {
    !all(json, &|part| as_nested_date(part).is_none())
}

/// Replaces the dates in a document by their texts.
pub(super) fn dates_to_text(json: &mut Json) {
    if let Some(text) = as_nested_date(json) {
        *json = text.into();
    }
    match json {
        Json::Array(items) => items.iter_mut().for_each(dates_to_text),
        Json::Object(names) => names.values_mut().for_each(dates_to_text),
        _ => {}
    }
}

const DATE: &str = "$datetime";
/// The most digits with which a float is written.
const FLOAT_DIGITS: usize = 17;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn documents_are_the_same_if_only_their_spelling_differs() {
        for (one, other, expected) in [
            ("[80, 443]", "[80,443]", true),
            ("[1.50, \"\\u00fc\"]", "[1.5,\"ü\"]", true),
            (
                "[\"\\\" 123456789012345678901\", 1]",
                "[\"\\\" 123456789012345678901\",1]",
                true,
            ),
            ("[1]", "[1.0]", false),
            ("[{\"a\":1,\"b\":2}]", "[{\"b\":2,\"a\":1}]", false),
            ("[123456789012345678901]", "[123456789012345678902]", false),
            (
                "[0.123456789012345678901]",
                "[0.123456789012345678902]",
                false,
            ),
        ] {
            let json = |text: &str| Value::Json(text.to_owned());
            assert_eq!(is_same_value(&json(one), &json(other)), expected, "{one}");
        }
    }
}
