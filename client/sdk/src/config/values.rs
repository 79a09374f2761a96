//! Values as the caller's own types: single keys, and a whole structure under a prefix.

mod nulls;

use std::{collections::BTreeMap, time::Instant};

use holdfast_model::{
    layer::{NO_SETTINGS, empty_mark, marks_empty},
    rollout::INSTANCES_FIELD,
};
use holdfast_proto::{Key, KeyRange, Value, name};
use serde::{Serialize, de::DeserializeOwned};
use serde_json::{Map, Value as Json};

use self::nulls::NotNone;
use crate::{
    Client, Condition, FieldError, Operation, Page, RangeOptions, ReadError, Reason, Relation,
    Target, Transacted, Transaction, WriteError, config::typed::read_value,
};

/// Why [`Client::get_as`] has failed.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum TypedReadError {
    /// The key could not be read.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The value does not match the type.
    #[error("{key}: {error}")]
    Type {
        /// The key that was read.
        key: Key,
        /// What was expected and found, without the value.
        error: FieldError,
    },
}

impl Client {
    /// Reads a key as a type: a number, text, a list, or a structure that was stored as JSON. Text is parsed if the type is a
    /// number or a flag. Returns `None` if the key does not exist.
    ///
    /// # Errors
    ///
    /// * [`TypedReadError::Type`] if the value does not fit the type.
    /// * [`TypedReadError::Read`] with the errors of [`Client::get`].
    ///
    /// # Examples
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let port: Option<u16> = client.get_as("shop/port").await?;
    /// # Ok(()) }
    /// ```
    pub async fn get_as<T: DeserializeOwned>(
        &self,
        key: impl TryInto<Key, Error: std::fmt::Display>,
    ) -> Result<Option<T>, TypedReadError> {
        let Some(found) = self.get(key).await? else {
            return Ok(None);
        };
        let value = read_value(&found.entry).map_err(|error| TypedReadError::Type {
            key: found.entry.key.clone(),
            error,
        })?;
        Ok(Some(value))
    }

    /// Writes the fields of a structure to the keys below a prefix, in one transaction. A [`Config`](crate::Config) of the same
    /// type reads them back.
    ///
    /// **Other keys below the prefix are deleted**, except secrets, leased keys and the overrides of nodes and roles. Of two
    /// calls at once, the later one replaces the other as a whole.
    ///
    /// **Every value is stored as plaintext.** For settings with secrets, use [`Config::save`](crate::Config::save).
    ///
    /// A field that is `None` is stored as an absent key.
    ///
    /// # Errors
    ///
    /// * [`WriteError::Invalid`] if `config` has no named fields, if a value would read back as another one, such as
    ///   `Some(None)` or NaN, or if a field would change a leased key or lie above a secret. The call also fails this way if
    ///   the prefix seems to lack its `/` and a key that is no field would be deleted.
    /// * [`WriteError::Refused`] if the cluster rejects the transaction, for example because of a schema, or with
    ///   [`Reason::Conflict`] if other programs keep creating keys below the prefix. The reason is [`Reason::TooLarge`] if the
    ///   call would write and delete more than 512 keys in all, or if a value exceeds 1 MiB.
    /// * [`WriteError::Denied`], [`WriteError::Unauthorized`] or [`WriteError::Unreachable`] if the keys cannot be read or
    ///   written.
    /// * [`WriteError::Unknown`] if no response arrives in time. Only then may the transaction have been applied.
    ///
    /// # Examples
    ///
    /// ```no_run
    /// #[derive(serde::Serialize)]
    /// struct Shop {
    ///     port: u16,
    ///     motto: Option<String>,
    /// }
    ///
    /// # async fn example(client: holdfast_client::Client) -> Result<(), holdfast_client::WriteError> {
    /// client.put_config("shop/", &Shop { port: 8080, motto: None }).await?; // the key shop/port
    /// # Ok(()) }
    /// ```
    pub async fn put_config(
        &self,
        prefix: impl Into<String>,
        config: &impl Serialize,
    ) -> Result<Transacted, WriteError> {
        let prefix = prefix.into();
        let fields = fields(&prefix, config).map_err(invalid)?;
        let names = serde_json::to_value(config).unwrap_or_default();
        let deadline = Instant::now() + self.timeout();
        while Instant::now() < deadline {
            let range = KeyRange::prefix(&prefix);
            let existing = self.range_all(range, RangeOptions::default()).await;
            let existing = existing.map_err(WriteError::before_writing)?;
            let transaction = replacement(&prefix, &existing, &fields, &names).map_err(invalid)?;
            let transacted = self.transact(transaction, "").await?;
            if transacted.succeeded {
                return Ok(transacted);
            }
        }
        Err(too_busy(&prefix))
    }
}

/// Holds unless a key was created below a prefix after a revision. Conditions on the known keys must cover their changes.
pub(super) fn no_new_keys(prefix: &str, revision: u64) -> Condition {
    let range = KeyRange::prefix(prefix);
    Condition::new(range, Relation::Less, Target::Created(revision + 1))
}

/// The error if that condition has failed until the deadline.
pub(super) fn too_busy(prefix: &str) -> WriteError {
    WriteError::Refused {
        reason: Reason::Conflict,
        message: format!("other programs keep creating keys below {prefix}; try again"),
    }
}

/// The transaction that turns the existing keys into these fields. `names` has the fields of the type, also those without a key.
fn replacement(
    prefix: &str,
    existing: &Page,
    fields: &BTreeMap<Key, Value>,
    names: &Json,
) -> Result<Transaction, String> {
    let mut transaction = Transaction::new().when(no_new_keys(prefix, existing.revision));
    let mut puts = fields.clone();
    for entry in &existing.entries {
        if entry.lease.is_some() {
            let value = puts.remove(&entry.key);
            if value.is_some() && value != entry.value {
                return Err(format!(
                    "{} has a lease, so it is no stored setting; change it in the program that writes it",
                    entry.key
                ));
            }
            continue;
        }
        let name = String::from_utf8_lossy(&entry.key.as_bytes()[prefix.len()..]);
        let is_override = name.contains('@') && !marks_empty(name.as_bytes());
        if entry.is_secret() && !is_override {
            check_no_value_above(&format!("{prefix}{name}"), fields)?;
        }
        if entry.is_secret() || is_override || fields.contains_key(&entry.key) {
            continue;
        }
        let top = name::decode_or_keep(name.split('/').next().unwrap_or_default());
        let is_own = names.get(top).is_some() || name == NO_SETTINGS;
        if !is_own && prefix.ends_with(char::is_alphanumeric) {
            return Err(format!(
                "{} would be deleted, but it is no field of these settings; if the prefix lacks its slash, write \"{prefix}/\"",
                entry.key
            ));
        }
        transaction = transaction
            .when(Condition::modified_at(&entry.key, entry.modified))
            .then(Operation::delete(&entry.key));
    }
    for (key, value) in puts {
        transaction = transaction.then(Operation::put(&key, value));
    }
    Ok(transaction)
}

fn invalid(message: impl Into<String>) -> WriteError {
    WriteError::Invalid {
        message: message.into(),
    }
}

/// The keys and values of a structure.
pub(super) fn fields(
    prefix: &str,
    config: &impl Serialize,
) -> Result<BTreeMap<Key, Value>, String> {
    let not_none = nulls::not_none(config).map_err(|error| format!("{prefix}{error}"))?;
    let json = serde_json::to_value(config).map_err(|error| error.to_string())?;
    let Json::Object(top) = json else {
        return Err("only a structure with named fields has keys".to_owned());
    };
    if top.contains_key(INSTANCES_FIELD) {
        return Err(format!(
            "{prefix}{INSTANCES_FIELD}: rollouts use this name; choose another one"
        ));
    }
    let mut fields = BTreeMap::new();
    add(prefix, &top, &mut fields)?;
    for (field, value) in not_none {
        let key = format!("{prefix}{field}");
        for group in groups_above(&key) {
            fields.remove(&empty_key(group)?);
        }
        match value {
            NotNone::Infinite(number) => fields.insert(parse(&key)?, number.into()),
            NotNone::Unit => fields.insert(empty_key(&key)?, Value::Json("null".to_owned())),
        };
    }
    if fields.is_empty() {
        let mark = parse(&format!("{prefix}{NO_SETTINGS}"))?;
        fields.insert(mark, Value::Json("{}".to_owned()));
    }
    Ok(fields)
}

/// The value of a key that holds this JSON as a whole.
pub(super) fn leaf_value(json: &Json) -> Value {
    match json {
        Json::Bool(flag) => (*flag).into(),
        Json::String(text) => text.into(),
        Json::Number(number) => match (number.as_i64(), number.as_f64()) {
            (Some(number), _) => number.into(),
            (_, Some(float)) if number.is_f64() => float.into(),
            // As text, an untagged enum could take it for another variant.
            _ => Value::Json(number.to_string()),
        },
        Json::Array(items) => {
            let texts = items.iter().map(|item| item.as_str().map(str::to_owned));
            match texts.collect() {
                Some(texts) => Value::List(texts),
                None => Value::Json(json.to_string()),
            }
        }
        Json::Null | Json::Object(_) => Value::Json(json.to_string()),
    }
}

/// No service could read a value beside a key below it.
fn check_no_value_above(key: &str, fields: &BTreeMap<Key, Value>) -> Result<(), String> {
    let mut groups = groups_above(key).filter_map(|group| parse(group).ok());
    match groups.find(|group| fields.contains_key(group)) {
        Some(above) => Err(format!(
            "{above} would have a value, but {key} is below it; delete that key first"
        )),
        None => Ok(()),
    }
}

fn groups_above(key: &str) -> impl Iterator<Item = &str> {
    key.match_indices('/').map(|(end, _)| &key[..end])
}

/// The key that tells a field without content from `None`.
fn empty_key(field: &str) -> Result<Key, String> {
    parse(&empty_mark(field))
}

fn parse(key: &str) -> Result<Key, String> {
    Key::try_from(key).map_err(|error| format!("{key}: {error}"))
}

fn add(
    above: &str,
    table: &Map<String, Json>,
    fields: &mut BTreeMap<Key, Value>,
) -> Result<(), String> {
    for (name, json) in table {
        let key = format!("{above}{}", name::encode_if_needed(name));
        let value = match json {
            // A missing key is `None`.
            Json::Null => continue,
            Json::Object(below) if below.values().all(Json::is_null) => {
                fields.insert(empty_key(&key)?, Value::Json("{}".to_owned()));
                continue;
            }
            Json::Object(below) => {
                add(&format!("{key}/"), below, fields)?;
                continue;
            }
            leaf => leaf_value(leaf),
        };
        fields.insert(parse(&key)?, value);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn nested_fields_become_keys_and_none_becomes_no_key() {
        let config = json!({
            "port": 8080,
            "id": u64::MAX,
            "motto": null,
            "tags": ["a", "b"],
            "servers": [{"host": "a"}],
            "db": {"tls": true, "rate": 0.5}
        });
        let fields = fields("shop/", &config).unwrap();
        let fields: Vec<_> = fields
            .iter()
            .map(|(key, value)| (key.to_string(), value.clone()))
            .collect();
        let expected = [
            ("shop/db/rate", Value::Float(0.5)),
            ("shop/db/tls", Value::Boolean(true)),
            ("shop/id", Value::Json(u64::MAX.to_string())),
            ("shop/port", Value::Integer(8080)),
            ("shop/servers", Value::Json(r#"[{"host":"a"}]"#.to_owned())),
            ("shop/tags", Value::from(vec!["a", "b"])),
        ];
        assert_eq!(fields, expected.map(|(key, value)| (key.to_owned(), value)));
    }

    #[test]
    fn a_secret_fills_an_empty_group_but_cannot_be_below_a_value() {
        let fields = fields("", &json!({"db": {}, "login": "off"})).unwrap();
        assert!(check_no_value_above("db/password", &fields).is_ok());
        assert!(check_no_value_above("login/password", &fields).is_err());
    }

    #[test]
    fn only_names_that_would_not_read_back_are_encoded() {
        let config = json!({"a/b": 1, "a@node:x": 1, "": 1, "50%": 1, "%2F": 1, "%2f": 1});
        let keys = fields("", &config).unwrap().into_keys();
        assert_eq!(
            keys.map(|key| key.to_string()).collect::<Vec<_>>(),
            ["%", "%252F", "%2f", "50%", "a%2Fb", "a%40node:x"]
        );
    }
}
