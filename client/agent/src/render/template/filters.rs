//! Filters. The result of each for a secret is a secret again, which is wiped.

use base64::{
    Engine as _,
    prelude::{BASE64_STANDARD, BASE64_URL_SAFE_NO_PAD},
};
use minijinja::{
    Environment, Error, State, Value,
    value::{Kwargs, Serde, StringInput, ValueKind},
};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_encode};
use regex::Regex;
use sha2::{Digest as _, Sha256};

use super::secret_value::{SecretValue, error, map, read, text};

pub(super) fn add(environment: &mut Environment<'_>) {
    environment.add_filter("base64_encode", |value: &Value| {
        map(value, |bytes| {
            Ok(BASE64_STANDARD.encode(bytes).into_bytes())
        })
    });
    environment.add_filter("base64_decode", |value: &Value| {
        map(value, |bytes| {
            let decoded = BASE64_STANDARD.decode(bytes.trim_ascii());
            decoded.map_err(|_| error("the value is not valid base64"))
        })
    });
    environment.add_filter("base64url_encode", |value: &Value| {
        map(value, |bytes| {
            Ok(BASE64_URL_SAFE_NO_PAD.encode(bytes).into_bytes())
        })
    });
    environment.add_filter("base64url_decode", |value: &Value| {
        map(value, |bytes| {
            let decoded = BASE64_URL_SAFE_NO_PAD.decode(bytes.trim_ascii());
            decoded.map_err(|_| error("the value is not valid URL-safe base64"))
        })
    });
    environment.add_filter("sha256_hex", |value: &Value| {
        map(value, |bytes| {
            Ok(hex::encode(Sha256::digest(bytes)).into_bytes())
        })
    });
    environment.add_filter(
        "regex_replace_all",
        |value: &Value, pattern: String, with: String| {
            let pattern = regex(&pattern)?;
            map(value, |bytes| {
                let replaced = pattern.replace_all(text(bytes)?, with.as_str());
                Ok(replaced.into_owned().into_bytes())
            })
        },
    );
    environment.add_filter("regex_match", |value: &Value, pattern: String| {
        let pattern = regex(&pattern)?;
        read(value, |text| Ok(pattern.is_match(text)))
    });
    environment.add_filter("quote", |value: &Value| {
        map(value, |bytes| {
            // A JSON string, which is also valid in YAML, TOML, C and most other languages.
            serde_json::to_vec(text(bytes)?).map_err(|_| error("the value cannot be quoted"))
        })
    });
    environment.add_filter("shell_quote", |value: &Value| {
        map(value, |bytes| {
            let escaped = text(bytes)?.replace('\'', r"'\''");
            Ok(format!("'{escaped}'").into_bytes())
        })
    });
    environment.add_filter("urlencode", |value: &Value| {
        map(value, |bytes| {
            Ok(percent_encode(bytes, ESCAPED_IN_URLS)
                .flat_map(str::bytes)
                .collect())
        })
    });
    add_parsers(environment);
    add_writers(environment);
    add_conversions(environment);
}

/// minijinja prints `True` and `None` as Python does, which few settings files allow.
pub(super) fn printable(value: &Value) -> Value {
    if has_python_words(value) {
        serde_json::to_string(value).map_or_else(|_| value.clone(), Value::from)
    } else {
        value.clone()
    }
}

fn has_python_words(value: &Value) -> bool {
    let items = || value.try_iter().into_iter().flatten();
    match value.kind() {
        ValueKind::Bool | ValueKind::None => true,
        ValueKind::Seq => items().any(|item| has_python_words(&item)),
        ValueKind::Map => items().any(|name| {
            value
                .get_item(&name)
                .is_ok_and(|item| has_python_words(&item))
        }),
        _ => false,
    }
}

/// Replaces the filters of minijinja that convert any value to text.
fn add_conversions(environment: &mut Environment<'_>) {
    environment.add_filter("string", |state: &mut State<'_, '_>, value: &Value| {
        minijinja::filters::string(state, &printable(value))
    });
    environment.add_filter("join", join);
}

fn join(
    state: &mut State<'_, '_>,
    items: &Value,
    with: Option<StringInput<'_>>,
    attribute: Option<&str>,
    options: Kwargs,
) -> Result<Value, Error> {
    let printable = |item: Value| match item.kind() {
        ValueKind::Bool | ValueKind::None => printable(&item),
        _ => item,
    };
    let items: Value = items.try_iter()?.map(printable).collect();
    minijinja::filters::join(state, &items, with, attribute, options)
}

fn add_parsers(environment: &mut Environment<'_>) {
    environment.add_filter("parse_int", |value: &Value| {
        parse::<i64>(value, "an integer")
    });
    environment.add_filter("parse_float", |value: &Value| {
        parse::<f64>(value, "a number")
    });
    environment.add_filter("parse_bool", |value: &Value| {
        parse::<bool>(value, "true or false")
    });
    environment.add_filter("parse_json", |value: &Value| {
        unless_redacted(value, |text| {
            let json: serde_json::Value =
                serde_json::from_str(text).map_err(|_| error("the value is not valid JSON"))?;
            Ok(Value::from(Serde(json)))
        })
    });
    environment.add_filter("parse_yaml", |value: &Value| {
        unless_redacted(value, |text| {
            let yaml: serde_json::Value =
                serde_yaml_ng::from_str(text).map_err(|_| error("the value is not valid YAML"))?;
            Ok(Value::from(Serde(yaml)))
        })
    });
}

fn add_writers(environment: &mut Environment<'_>) {
    environment.add_filter("to_json", |value: &Value| {
        write(value, |value| serde_json::to_string(value).ok())
    });
    environment.add_filter("to_json_pretty", |value: &Value| {
        write(value, |value| serde_json::to_string_pretty(value).ok())
    });
    environment.add_filter("to_yaml", |value: &Value| {
        write(value, holdfast_client::formats::to_yaml)
    });
    environment.add_filter("to_toml", |value: &Value| {
        write(value, |value| toml::to_string(value).ok())
    });
}

fn parse<T: std::str::FromStr + Into<Value>>(value: &Value, what: &str) -> Result<Value, Error> {
    unless_redacted(value, |text| {
        let parsed = text.trim().parse::<T>();
        parsed
            .map(Into::into)
            .map_err(|_| error(format!("the value is not {what}")))
    })
}

/// Keeps placeholders as they are, whatever type the secret would be parsed as.
fn unless_redacted(
    value: &Value,
    make: impl FnOnce(&str) -> Result<Value, Error>,
) -> Result<Value, Error> {
    if SecretValue::is_placeholder(value) {
        Ok(value.clone())
    } else {
        read(value, make)
    }
}

fn write(
    value: &Value,
    make: impl FnOnce(&serde_json::Value) -> Option<String>,
) -> Result<Value, Error> {
    let unsupported = || error("this format does not support the value");
    // A secret is written as a string.
    if value.downcast_object_ref::<SecretValue>().is_some() {
        return map(value, |bytes| {
            let text = serde_json::Value::from(text(bytes)?);
            make(&text).map(String::into_bytes).ok_or_else(unsupported)
        });
    }
    let json = serde_json::to_value(value).map_err(|_| unsupported())?;
    make(&json).map(Value::from).ok_or_else(unsupported)
}

fn regex(pattern: &str) -> Result<Regex, Error> {
    Regex::new(pattern).map_err(|why| {
        error(format!(
            "{pattern:?} is not a valid regular expression: {why}"
        ))
    })
}

/// All but the unreserved characters of RFC 3986. Jinja2 leaves `/` as it is, which would end a password in a URL.
const ESCAPED_IN_URLS: &AsciiSet = &NON_ALPHANUMERIC
    .remove(b'-')
    .remove(b'.')
    .remove(b'_')
    .remove(b'~');
