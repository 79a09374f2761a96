//! Secrets as typed values, and the keys at which they wait for an approval or the end of a rollout.

pub mod list;

use holdfast_proto::{Key, Value, ValueKind, overrides};
use holdfast_seal::{Secret, SecretType};
use serde::de::IgnoredAny;

use crate::{certificate, proposal, rollout, rotation};

/// Creates a secret with the content and the type of a value.
///
/// ```
/// use holdfast_client::{Value, secret};
///
/// assert_eq!(secret::from_value(&Value::Boolean(false)).text(), Ok("false"));
/// ```
pub fn from_value(value: &Value) -> Secret {
    let secret = match value {
        Value::Float(number) => format!("{number:?}").into(),
        Value::List(items) => list_text(items).into(),
        _ => Secret::from(Vec::from(value.to_canonical())),
    };
    secret.with_type(type_of(value.kind()))
}

/// Returns the value of a typed secret, as a copy that is not wiped. Returns `None` if the secret is untyped, or does not fit
/// its type. A list of settings with secrets is the JSON array of its items.
///
/// ```
/// use holdfast_client::{Secret, Value, secret::{self, SecretType}};
///
/// let pin = Secret::from("4711").with_type(SecretType::Integer);
/// assert_eq!(secret::to_value(&pin), Some(Value::Integer(4711)));
/// ```
pub fn to_value(secret: &Secret) -> Option<Value> {
    if !fits(secret.expose(), secret.secret_type()) {
        return None;
    }
    Some(match secret.secret_type() {
        SecretType::Text => Value::Text(secret.text().ok()?.to_owned()),
        SecretType::Integer => Value::Integer(*secret.parse().ok()?.expose()),
        SecretType::Float => Value::Float(*secret.parse().ok()?.expose()),
        SecretType::Boolean => Value::Boolean(*secret.parse().ok()?.expose()),
        SecretType::Json => Value::Json(list::bare(secret.clone()).text().ok()?.to_owned()),
        SecretType::Bytes => Value::Bytes(secret.expose().clone().into()),
        SecretType::List => Value::List(secret.items().ok()?.expose().clone()),
        _ => return None,
    })
}

/// Whether a plaintext is valid for a type. `007` is no number, because its readers would get `7`.
pub fn fits(plaintext: &[u8], secret_type: SecretType) -> bool {
    let Ok(text) = str::from_utf8(plaintext) else {
        return matches!(secret_type, SecretType::Untyped | SecretType::Bytes);
    };
    let (is_json, word) = (|| is_json(text), text.trim());
    match secret_type {
        SecretType::Integer => is_json() && word.parse::<i64>().is_ok(),
        SecretType::Float => {
            matches!(word, "inf" | "-inf") || (is_json() && word.parse::<f64>().is_ok())
        }
        SecretType::Boolean => word.parse::<bool>().is_ok(),
        SecretType::Json => is_json(),
        SecretType::List if word.starts_with(['[', '\u{feff}']) => {
            Secret::from(text).json::<Vec<String>>().is_ok()
        }
        _ => true,
    }
}

/// The type of a plaintext that has none and replaces a secret of the type `present`. A document with a typing error keeps the
/// type, so that it is refused.
pub fn inherited_type(plaintext: &[u8], present: SecretType) -> SecretType {
    let word = str::from_utf8(plaintext).unwrap_or_default().trim();
    let keeps = match present {
        SecretType::Json | SecretType::List if word.starts_with(['[', '{', '\u{feff}']) => true,
        SecretType::Json if word.ends_with([']', '}']) => true,
        // The password `12e3` must not become `12000.0`.
        SecretType::Float
            if !word
                .parse::<f64>()
                .is_ok_and(|number| format!("{number:?}") == word) =>
        {
            false
        }
        _ => fits(plaintext, present),
    };
    if keeps { present } else { SecretType::Untyped }
}

/// The type of a secret with a value of this kind.
pub fn type_of(kind: ValueKind) -> SecretType {
    match kind {
        ValueKind::Text => SecretType::Text,
        ValueKind::Integer => SecretType::Integer,
        ValueKind::Float => SecretType::Float,
        ValueKind::Boolean => SecretType::Boolean,
        ValueKind::Json => SecretType::Json,
        ValueKind::Bytes => SecretType::Bytes,
        ValueKind::List => SecretType::List,
        ValueKind::Sealed => SecretType::Untyped,
    }
}

/// The key whose rules protect a secret: the one that a proposal, rollout or rotation will write, or else the key itself.
pub fn final_key(key: &[u8]) -> &[u8] {
    rollout::unstaged(key)
        .or_else(|| proposal::unstaged(key))
        .or_else(|| rotation::Part::Spare.owner(key))
        .unwrap_or(key)
}

/// The same for all keys between which a value commonly moves: a setting with its overrides and their values in proposals and
/// rollouts, or the versions of a certificate.
#[doc(hidden)]
pub fn family(key: &Key) -> Vec<u8> {
    if let Some((name, _)) = certificate::of_part(key) {
        return name.prefix().into_bytes();
    }
    let key = final_key(key.as_bytes());
    overrides::setting_of(key).unwrap_or(key).to_vec()
}

/// Stands for a secret whose plaintext is elsewhere.
pub fn placeholder() -> Value {
    Value::Sealed(Default::default())
}

/// One item per line, unless a program without types could not tell that from JSON, from text or from other items.
fn list_text(items: &[String]) -> String {
    let text = items.join("\n");
    let resembles_json = text.starts_with(['[', '{']) || is_json(&text);
    let is_exact = text.lines().eq(items) && fits(text.as_bytes(), SecretType::List);
    if items.len() < 2 || resembles_json || !is_exact {
        serde_json::Value::from(items).to_string()
    } else {
        text
    }
}

fn is_json(text: &str) -> bool {
    serde_json::from_str::<IgnoredAny>(text).is_ok()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_value_returns_from_its_secret() {
        let list = |items: &[&str]| Value::List(items.iter().map(|&item| item.into()).collect());
        for (value, text) in [
            (Value::from("false"), "false"),
            (Value::Boolean(false), "false"),
            (Value::Integer(-7), "-7"),
            (Value::Float(1.0), "1.0"),
            (Value::Float(f64::INFINITY), "inf"),
            (Value::Json("[ 1 ]".into()), "[ 1 ]"),
            (Value::from(b"ab".to_vec()), "ab"),
            (list(&["a", "b"]), "a\nb"),
            (list(&["a\nb", ""]), r#"["a\nb",""]"#),
            (list(&["[", "]"]), r#"["[","]"]"#),
            (list(&[]), "[]"),
        ] {
            let secret = from_value(&value);
            assert_eq!((secret.text(), to_value(&secret)), (Ok(text), Some(value)));
        }
    }
}
