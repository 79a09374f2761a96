//! Typed values: parsed from arguments, files and JSON, and printed.

use base64::{Engine as _, prelude::BASE64_STANDARD};
use holdfast_client::{Value, ValueKind, limits};
use serde_json::json;

use super::text::escape;
use crate::error::CommandError;

/// A value before its type is known.
#[derive(Clone)]
pub(crate) enum RawValue {
    /// From the command line.
    Argument(String),
    /// From a file or standard input.
    Bytes(Vec<u8>),
}

/// Parses a value as the given type, text by default.
pub(crate) fn parse(raw: RawValue, kind: Option<ValueKind>) -> Result<Value, CommandError> {
    let kind = kind.unwrap_or(ValueKind::Text);
    let value = match (raw, kind) {
        (RawValue::Bytes(bytes), ValueKind::Bytes) => Value::Bytes(bytes.into()),
        (RawValue::Argument(text), ValueKind::Bytes) => BASE64_STANDARD
            .decode(&text)
            .map(|bytes| Value::Bytes(bytes.into()))
            .map_err(|_| {
                invalid(
                    kind,
                    "use base64 (or pass the bytes to `kvctl` with --file or -)",
                )
            })?,
        (RawValue::Bytes(bytes), _) => {
            let text = String::from_utf8(bytes)
                .map_err(|_| invalid(kind, "it is not UTF-8; use --type bytes for binary data"))?;
            parse_text(text, kind)?
        }
        (RawValue::Argument(text), _) => parse_text(text, kind)?,
    };
    match value.size() {
        size if size > limits::VALUE_BYTES => Err(CommandError::failed(format!(
            "the value has {size} bytes, the maximum is {}; nothing was written",
            limits::VALUE_BYTES
        ))),
        _ => Ok(value),
    }
}

fn parse_text(text: String, kind: ValueKind) -> Result<Value, CommandError> {
    let trimmed = text.trim();
    Ok(match kind {
        ValueKind::Integer => Value::Integer(
            trimmed
                .parse()
                .map_err(|_| invalid(kind, format!("{trimmed:?} is not a 64-bit integer")))?,
        ),
        ValueKind::Float => match trimmed.parse::<f64>() {
            Ok(number) if !number.is_nan() => Value::Float(number),
            _ => return Err(invalid(kind, format!("{trimmed:?} is not a number"))),
        },
        ValueKind::Boolean => match trimmed {
            "true" => Value::Boolean(true),
            "false" => Value::Boolean(false),
            _ => {
                return Err(invalid(
                    kind,
                    format!("{trimmed:?} is neither true nor false"),
                ));
            }
        },
        ValueKind::Json => {
            serde_json::from_str::<serde::de::IgnoredAny>(trimmed)
                .map_err(|error| invalid(kind, error))?;
            Value::Json(trimmed.to_owned())
        }
        ValueKind::List if trimmed.starts_with('[') => {
            Value::List(serde_json::from_str(trimmed).map_err(|error| {
                invalid(
                    kind,
                    format!("use a JSON array of strings, or one item per line ({error})"),
                )
            })?)
        }
        ValueKind::List => Value::List(text.lines().map(str::to_owned).collect()),
        ValueKind::Text | ValueKind::Bytes => Value::Text(text),
        ValueKind::Sealed => {
            return Err(invalid(
                kind,
                "use `kvctl secret put` (for a proposal, add --propose in `kvctl`)",
            ));
        }
    })
}

fn invalid(kind: ValueKind, why: impl std::fmt::Display) -> CommandError {
    CommandError::usage(format!("invalid {kind} value: {why}"))
}

/// A value from JSON: the form of [`ValueView`](super::view::ValueView), or a plain string, number, boolean or array of strings.
pub(crate) fn from_json(json: &serde_json::Value) -> Result<Value, ValueError> {
    use serde_json::Value as Json;
    match json {
        Json::String(text) => Ok(Value::Text(text.clone())),
        Json::Bool(flag) => Ok(Value::Boolean(*flag)),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(number), _) => Ok(Value::Integer(number)),
            (None, Some(float)) if number.is_f64() => Ok(Value::Float(float)),
            _ => Err(ValueError::TooLarge(number.clone())),
        },
        Json::Array(items) => items
            .iter()
            .map(|item| item.as_str().map(str::to_owned))
            .collect::<Option<_>>()
            .map(Value::List)
            .ok_or(ValueError::MixedList),
        Json::Object(fields) => tagged(fields).ok_or_else(|| ValueError::Untyped(json.clone())),
        Json::Null => Err(ValueError::Null),
    }
}

/// Why JSON does not describe a value.
#[derive(Debug, PartialEq, thiserror::Error)]
pub(crate) enum ValueError {
    #[error("{0} does not fit 64 bits")]
    TooLarge(serde_json::Number),
    #[error("a list may contain only strings")]
    MixedList,
    #[error(r#"{0} is not {{"type": …, "value": …}} with a known type"#)]
    Untyped(serde_json::Value),
    #[error("null is not a value; use a delete operation")]
    Null,
}

fn tagged(fields: &serde_json::Map<String, serde_json::Value>) -> Option<Value> {
    let kind: ValueKind = fields.get("type")?.as_str()?.parse().ok()?;
    let content = fields.get("value").filter(|_| fields.len() == 2)?;
    Some(match kind {
        ValueKind::Text => Value::Text(content.as_str()?.to_owned()),
        ValueKind::Integer => Value::Integer(content.as_i64()?),
        ValueKind::Float => match content.as_str() {
            Some("inf") => Value::Float(f64::INFINITY),
            Some("-inf") => Value::Float(f64::NEG_INFINITY),
            _ => Value::Float(content.as_f64()?),
        },
        ValueKind::Boolean => Value::Boolean(content.as_bool()?),
        ValueKind::Json => {
            let text = content.as_str()?;
            serde_json::from_str::<serde::de::IgnoredAny>(text).ok()?;
            Value::Json(text.to_owned())
        }
        ValueKind::Bytes => Value::Bytes(BASE64_STANDARD.decode(content.as_str()?).ok()?.into()),
        ValueKind::List => match from_json(content).ok()? {
            list @ Value::List(_) => list,
            _ => return None,
        },
        ValueKind::Sealed => return None,
    })
}

/// A value on one line, for tables. Control characters are escaped.
pub(crate) fn show(value: &Value) -> String {
    let text = match value {
        Value::Text(text) | Value::Json(text) => text.clone(),
        Value::Float(number) => format!("{number:?}"),
        Value::List(items) => json!(items).to_string(),
        Value::Bytes(bytes) => match value.printable() {
            Some(text) => text.to_owned(),
            None => format!("base64:{}", BASE64_STANDARD.encode(bytes)),
        },
        Value::Sealed(_) => "(secret)".to_owned(),
        Value::Integer(_) | Value::Boolean(_) => {
            String::from_utf8_lossy(&value.to_canonical()).into_owned()
        }
    };
    escape(&text)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::convert::view::ValueView;

    fn argument(text: &str, kind: &str) -> Result<Value, CommandError> {
        parse(
            RawValue::Argument(text.to_owned()),
            Some(kind.parse().unwrap()),
        )
    }

    #[test]
    fn arguments_are_parsed_by_type() {
        assert!(argument("-5", "integer").unwrap() == Value::Integer(-5));
        assert!(argument("1e3", "float").unwrap() == Value::Float(1000.0));
        assert!(argument("true", "boolean").unwrap() == Value::Boolean(true));
        assert!(argument(" [1,  2] ", "json").unwrap() == Value::Json("[1,  2]".to_owned()));
        assert!(argument("AP8=", "bytes").unwrap() == Value::Bytes(vec![0, 255].into()));
        let list = Value::List(vec!["a".to_owned(), "b, c".to_owned()]);
        assert!(argument("[\"a\", \"b, c\"]", "list").unwrap() == list);
        assert!(argument("a\nb, c\n", "list").unwrap() == list);
        let text = parse(RawValue::Argument("5".to_owned()), None).unwrap();
        assert!(text == Value::Text("5".to_owned()));
    }

    #[test]
    fn arguments_of_another_type_are_rejected() {
        for (text, kind) in [
            ("5.0", "integer"),
            ("9223372036854775808", "integer"),
            ("", "integer"),
            ("nan", "float"),
            ("five", "float"),
            ("yes", "boolean"),
            ("{", "json"),
            ("?", "bytes"),
            ("[1]", "list"),
        ] {
            let failure = argument(text, kind).unwrap_err();
            assert!(
                format!("{failure:?}").contains(&format!("invalid {kind}")),
                "{text}"
            );
        }
    }

    #[test]
    fn file_contents_are_parsed_by_type() {
        let bytes = parse(RawValue::Bytes(vec![255, 10]), Some(ValueKind::Bytes)).unwrap();
        assert!(bytes == Value::Bytes(vec![255, 10].into()));
        let text = parse(RawValue::Bytes(b"a\n".to_vec()), None).unwrap();
        assert!(text == Value::Text("a\n".to_owned()));
        let number = parse(RawValue::Bytes(b"5\n".to_vec()), Some(ValueKind::Integer)).unwrap();
        assert!(number == Value::Integer(5));
        assert!(parse(RawValue::Bytes(vec![255]), None).is_err());
    }

    #[test]
    fn value_over_the_size_limit_is_rejected_locally() {
        let large = RawValue::Bytes(vec![b'x'; limits::VALUE_BYTES + 1]);
        let failure = parse(large, None).unwrap_err();
        assert!(format!("{failure:?}").contains("1048577 bytes"));
    }

    #[test]
    fn values_round_trip_through_json() {
        for value in [
            Value::Text("a\"b".to_owned()),
            Value::Integer(i64::MIN),
            Value::Float(1.0),
            Value::Float(f64::NEG_INFINITY),
            Value::Boolean(false),
            Value::Json("[1,  2]".to_owned()),
            Value::Bytes(vec![0, 255].into()),
            Value::List(Vec::new()),
        ] {
            let text = json!(ValueView::new(&value)).to_string();
            assert!(
                from_json(&serde_json::from_str(&text).unwrap()) == Ok(value),
                "{text}"
            );
        }
        assert!(from_json(&json!(["a"])) == Ok(Value::List(vec!["a".to_owned()])));
        for wrong in [
            json!(null),
            json!([1]),
            json!({"type": "int", "value": 1}),
            json!({"a": 1}),
        ] {
            assert!(from_json(&wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn table_values_fit_on_one_line() {
        assert_eq!(show(&Value::from("a\nb\u{1b}[31m")), "a\\nb\\u{1b}[31m");
        assert_eq!(show(&Value::Float(1.0)), "1.0");
    }
}
