//! Functions and variables: keys, secrets, and the node on which the template is rendered.

use std::{collections::BTreeMap, sync::Arc};

use holdfast_client::{Value as Stored, formats};
use holdfast_model::secret::list;
use minijinja::{Environment, Error, Value, value::Serde};

use super::{
    Scope,
    secret_value::{SecretValue, error},
};
use crate::{
    render::{SecretMode, placeholder},
    values::{Item, LookupError},
};

pub(super) fn add(environment: &mut Environment<'_>, scope: &Arc<Scope>, set: &str) {
    environment.add_function("key", {
        let scope = Arc::clone(scope);
        move |key: String| {
            let found = scope.values.plain(&key).map_err(render_error)?;
            value(found.ok_or_else(|| render_error(LookupError::Key(key.clone())))?)
        }
    });
    environment.add_function("key_or", {
        let scope = Arc::clone(scope);
        move |key: String, default: Value| match scope.values.plain(&key).map_err(render_error)? {
            Some(found) => value(found),
            None => Ok(default),
        }
    });
    environment.add_function("key_exists", {
        let scope = Arc::clone(scope);
        move |key: String| Ok::<_, Error>(scope.values.item(&key).map_err(render_error)?.is_some())
    });
    environment.add_function("secret", {
        let scope = Arc::clone(scope);
        move |key: String| scope.secret(&key)
    });
    environment.add_function("ls", {
        let scope = Arc::clone(scope);
        move |prefix: String| scope.list(&prefix, false)
    });
    environment.add_function("tree", {
        let scope = Arc::clone(scope);
        move |prefix: String| scope.list(&prefix, true)
    });
    environment.add_function("explode", {
        let scope = Arc::clone(scope);
        move |prefix: String| scope.explode(&prefix)
    });
    environment.add_function("env", |name: String, default: Option<Value>| {
        match (std::env::var(&name), default) {
            (Ok(found), _) => Ok(Value::from(found)),
            (Err(_), Some(default)) => Ok(default),
            (Err(_), None) => Err(error(format!(
                "the agent's environment has no variable {name}; specify a default"
            ))),
        }
    });
    let place = &scope.values.place;
    environment.add_global("node", place.node_name().unwrap_or_default());
    environment.add_global("roles", place.roles().to_vec());
    environment.add_global("revision", scope.values.last_change);
    environment.add_global("set", set);
}

impl Scope {
    fn secret(&self, key: &str) -> Result<Value, Error> {
        let secret = self.values.secret(key).map_err(render_error)?;
        self.secrets_read.lock().insert(key.to_owned());
        Ok(match self.mode {
            SecretMode::Reveal => {
                SecretValue::plaintext(list::bare(secret.clone()).expose().clone())
            }
            SecretMode::Redact => SecretValue::placeholder(placeholder(key)),
        })
    }

    /// The keys with a prefix as `key`, `name` and `value`; only direct children unless `recursive`. Secrets are
    /// left out.
    fn list(&self, prefix: &str, recursive: bool) -> Result<Value, Error> {
        let prefix = folder(prefix);
        let mut found = Vec::new();
        for (name, item) in self.values.under(&prefix).map_err(render_error)? {
            let Item::Plaintext(entry) = item else {
                continue;
            };
            let (Some(stored), true) = (&entry.value, recursive || !name.contains('/')) else {
                continue;
            };
            found.push(Value::from_pairs([
                ("key", Value::from(format!("{prefix}{name}"))),
                ("name", Value::from(name)),
                ("value", value(stored)?),
            ]));
        }
        Ok(Value::from(found))
    }

    /// The keys with a prefix as nested maps.
    fn explode(&self, prefix: &str) -> Result<Value, Error> {
        let prefix = folder(prefix);
        let mut top = Branch::default();
        for (name, item) in self.values.under(&prefix).map_err(render_error)? {
            let Item::Plaintext(entry) = item else {
                continue;
            };
            let Some(stored) = &entry.value else { continue };
            top.insert(name, value(stored)?);
        }
        Ok(top.into_value())
    }
}

#[derive(Default)]
struct Branch {
    value: Option<Value>,
    children: BTreeMap<String, Branch>,
}

impl Branch {
    fn insert(&mut self, name: &str, value: Value) {
        match name.split_once('/') {
            None => self.children.entry(name.to_owned()).or_default().value = Some(value),
            Some((part, rest)) => self
                .children
                .entry(part.to_owned())
                .or_default()
                .insert(rest, value),
        }
    }

    /// If a key has both a value and children, the value is used.
    fn into_value(self) -> Value {
        match self.value {
            Some(value) => value,
            None => {
                let children = self.children.into_iter();
                Value::from_pairs(children.map(|(name, branch)| (name, branch.into_value())))
            }
        }
    }
}

/// Adds the trailing `/` if it is missing.
fn folder(prefix: &str) -> String {
    if prefix.is_empty() || prefix.ends_with('/') {
        prefix.to_owned()
    } else {
        format!("{prefix}/")
    }
}

/// The value with its type; JSON is parsed.
fn value(stored: &Stored) -> Result<Value, Error> {
    Ok(match stored {
        Stored::Text(text) => Value::from(text.as_str()),
        Stored::Integer(number) => Value::from(*number),
        Stored::Float(number) => Value::from(*number),
        Stored::Boolean(flag) => Value::from(*flag),
        Stored::List(items) => Value::from(items.clone()),
        Stored::Bytes(bytes) => Value::from_bytes(bytes.to_vec()),
        Stored::Json(text) => {
            // Without the markers of the dates in a list.
            let plain = text.starts_with('[').then(|| formats::plain_text(stored));
            let json: serde_json::Value = serde_json::from_str(plain.as_deref().unwrap_or(text))
                .map_err(|_| error("the value is not valid JSON; write it again"))?;
            Value::from(Serde(json))
        }
        Stored::Sealed(_) => return Err(error("the value is a secret; use secret(..)")),
    })
}

pub(super) fn render_error(missing: LookupError) -> Error {
    error(missing.to_string()).with_source(missing)
}
