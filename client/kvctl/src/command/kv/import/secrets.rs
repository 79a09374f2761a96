//! The settings of a file that are encrypted.

use std::collections::BTreeSet;

use futures::future::join_all;
use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_client::{
    Capability, Client, Key, KeyRange, ReadError, RevealOptions, Secret, Value,
    formats::{Document, ImportPlan, Parameter, import_prefix, plain_text},
    secret::{self, SecretType},
};
use holdfast_formats::passwords::parts;
use holdfast_model::layer::field_of_null_mark;

use crate::{error::CommandError, output::Output};

/// Settings that are stored as secrets.
#[derive(Clone, Default)]
pub(crate) struct Secrets {
    keys: Vec<Key>,
    values: Vec<Secret>,
    /// The names that match, but have no value.
    blank: Vec<String>,
}

impl Secrets {
    /// Takes the settings that match a pattern out of the document. Each pattern must match one, because a mistyped one
    /// would leave a password readable. So would a match inside a list, which is one value.
    pub(crate) fn take(
        document: &mut Document,
        prefix: &str,
        patterns: &[String],
        output: &Output,
    ) -> Result<Self, CommandError> {
        let set = compile("--secret", patterns)?;
        let mut is_used = vec![false; patterns.len()];
        let mut secrets = Self::default();
        let prefix = import_prefix(prefix);
        let (mut plain, mut lists, mut numbers) = (Vec::new(), Vec::new(), Vec::new());
        for parameter in std::mem::take(&mut document.entries) {
            let (key, value) = (&parameter.key, &parameter.value);
            let mut matches = |name: &str| {
                let matches = set.matches(name);
                matches.iter().for_each(|index| is_used[*index] = true);
                !matches.is_empty()
            };
            let mut has_match_inside = false;
            if !patterns.is_empty() {
                for part in parts::of(value) {
                    has_match_inside |= matches(&format!("{key}/{}", part.path))
                        | matches(&format!("{key}/{}", part.name));
                }
            }
            let is_match = matches(field_of_null_mark(key).unwrap_or(key));
            if !is_match || is_blank(value) {
                let may_replace = is_match && field_of_null_mark(key).is_none();
                secrets.blank.extend(may_replace.then(|| key.clone()));
                lists.extend(has_match_inside.then(|| key.clone()));
                plain.push(parameter);
                continue;
            }
            if matches!(value, Value::Integer(_) | Value::Float(_)) {
                numbers.push(key.clone());
            }
            secrets.push(&prefix, &parameter)?;
        }
        document.entries = plain;
        if let Some(first) = lists.first() {
            return Err(CommandError::usage(format!(
                "--secret matches names inside of {}, but a list is one value; nothing was imported. Encrypt the whole \
                 list with --secret '{}', or make it a table in the file",
                lists.join(", "),
                globset::escape(first)
            )));
        }
        if !numbers.is_empty() {
            output.warn(format_args!(
                "these secrets are numbers, which lose their spelling (1.10 is 1.1): {}; put them in quotes if they are text",
                numbers.join(", ")
            ));
        }
        match is_used.iter().position(|used| !used) {
            Some(unused) => Err(CommandError::usage(format!(
                "no key of the file matches --secret '{}'; nothing was imported. Patterns are compared with the whole \
                 key below the prefix, and * stands for any characters",
                patterns[unused]
            ))),
            None => Ok(secrets),
        }
    }

    /// Also takes the settings with these names out of the document.
    pub(crate) fn take_named(
        &mut self,
        document: &mut Document,
        prefix: &str,
        names: &[String],
    ) -> Result<(), CommandError> {
        let names = BTreeSet::from_iter(names);
        let mut named = document
            .entries
            .extract_if(.., |it| names.contains(&it.key));
        named.try_for_each(|parameter| self.push(prefix, &parameter))
    }

    /// `prefix` ends with its `/`.
    pub(crate) fn push(&mut self, prefix: &str, parameter: &Parameter) -> Result<(), CommandError> {
        let key = Key::try_from(format!("{prefix}{}", parameter.key));
        let key = key.map_err(|error| CommandError::failed(error.to_string()))?;
        self.insert(key, &parameter.value);
        Ok(())
    }

    pub(super) fn insert(&mut self, key: Key, value: &Value) {
        self.keys.push(key);
        self.values.push(secret_of(value));
    }

    /// Leaves the secrets as they are for which the file has only a blank, as templates do. Returns the keys that no
    /// import may delete.
    pub(crate) async fn spare(
        &self,
        client: &Client,
        prefix: &str,
        document: &mut Document,
        output: &Output,
    ) -> Result<BTreeSet<Key>, CommandError> {
        let mut spared = BTreeSet::new();
        for name in &self.blank {
            let found = client.get(format!("{prefix}{name}").as_str()).await?;
            if found.is_some_and(|found| found.entry.is_secret()) {
                spared.insert(name.as_str());
            }
        }
        if !spared.is_empty() {
            document
                .entries
                .retain(|parameter| !spared.contains(parameter.key.as_str()));
            output.warn(format_args!(
                "these are empty in the file, so their secrets stay as they are: {}; `kvctl delete` removes a secret",
                Vec::from_iter(spared).join(", ")
            ));
        }
        Ok(self.keys.iter().cloned().collect())
    }

    /// Takes out the secrets that the store is known to have already, and returns their keys.
    pub(crate) async fn take_equal(&mut self, client: &Client) -> BTreeSet<Key> {
        let pairs = Vec::from_iter(self.keys.drain(..).zip(self.values.drain(..)));
        let mut equal = BTreeSet::new();
        for chunk in pairs.chunks(CONCURRENT_COMPARISONS) {
            let compared = chunk
                .iter()
                .map(|(key, secret)| is_stored(client, key, secret));
            let compared = join_all(Vec::from_iter(compared)).await;
            for ((key, secret), is_stored) in chunk.iter().cloned().zip(compared) {
                if is_stored.unwrap_or(false) {
                    equal.insert(key);
                } else {
                    self.keys.push(key);
                    self.values.push(secret);
                }
            }
        }
        equal
    }

    /// Returns the keys that the plan then encrypts.
    pub(crate) fn add_to(self, plan: &mut ImportPlan) -> Vec<Key> {
        let mut keys = self.keys.clone();
        plan.set_secrets(self.into_pairs());
        keys.retain(|key| !plan.leased().contains(key));
        keys
    }

    /// Warns of the keys that had a destroyed secret, among these and the plain settings of a document.
    pub(super) async fn warn_about_destroyed(
        &self,
        output: &Output,
        client: &Client,
        prefix: &str,
        plain: &Document,
    ) -> Result<(), ReadError> {
        let plain = plain.entries.iter().filter(|it| !is_blank(&it.value));
        let plain =
            Vec::from_iter(plain.flat_map(|it| Key::try_from(format!("{prefix}{}", it.key))));
        warn_about_destroyed(output, client, prefix, self.keys.iter().chain(&plain)).await
    }

    /// The secrets with their keys and types.
    pub(crate) fn into_pairs(self) -> Vec<(Key, Secret)> {
        self.keys.into_iter().zip(self.values).collect()
    }
}

/// Empty text, a name without a value and an empty section hide nothing.
pub(crate) fn is_blank(value: &Value) -> bool {
    value.size() == 0 || matches!(value, Value::Json(text) if text == "null" || text == "{}")
}

/// The keys below a prefix whose history has a destroyed secret. A file may still have its value, and nothing is left to
/// compare that with.
pub(super) async fn destroyed(client: &Client, prefix: &str) -> Result<BTreeSet<Key>, ReadError> {
    match client.destroyed_secrets(KeyRange::prefix(prefix)).await {
        Ok(keys) => Ok(BTreeSet::from_iter(keys)),
        Err(ReadError::Denied { .. }) => Ok(BTreeSet::new()),
        // A node that is not upgraded yet.
        Err(ReadError::Refused { reason, .. }) if reason.as_str() == "unimplemented" => {
            Ok(BTreeSet::new())
        }
        Err(error) => Err(error),
    }
}

/// Warns of each key that gets a value although it had a destroyed secret.
pub(super) async fn warn_about_destroyed<'a>(
    output: &Output,
    client: &Client,
    prefix: &str,
    written: impl IntoIterator<Item = &'a Key>,
) -> Result<(), ReadError> {
    let destroyed = destroyed(client, prefix).await?;
    for key in written.into_iter().filter(|key| destroyed.contains(*key)) {
        output.warn(format_args!(
            "a value of the secret {key} was destroyed; if the file still has that value, this brings it back"
        ));
    }
    Ok(())
}

/// Compares in an audited reveal. `false` unless the caller may reveal the key without giving a reason.
async fn is_stored(client: &Client, key: &Key, secret: &Secret) -> Result<bool, ReadError> {
    let access = client.access();
    let right = access.can("", Capability::Reveal, Some(KeyRange::single(key)));
    let right = right.await?;
    if !right.allowed || right.reason_required {
        return Ok(false);
    }
    if !(client.get(key.clone()).await?).is_some_and(|found| found.entry.is_secret()) {
        return Ok(false);
    }
    let options = RevealOptions {
        reason: "comparison by an import".to_owned(),
        ..RevealOptions::default()
    };
    let stored = client
        .secrets()
        .reveal_with(key.clone(), options)
        .await?
        .secret;
    Ok(match secret::to_value(&stored) {
        Some(stored) => secret::to_value(secret) == Some(stored),
        None => stored.expose() == secret.expose(),
    })
}

/// Dates become text, because templates would show their markers.
fn secret_of(value: &Value) -> Secret {
    let Value::Json(json) = value else {
        return secret::from_value(value);
    };
    let text = plain_text(value);
    let is_date = json.starts_with('"') && text != *json;
    Secret::from(text).with_type(if is_date {
        SecretType::Text
    } else {
        SecretType::Json
    })
}

pub(super) fn compile(option: &str, patterns: &[String]) -> Result<GlobSet, CommandError> {
    let mut set = GlobSetBuilder::new();
    let invalid = |error: globset::Error| {
        CommandError::usage(format!(
            "{option}: {error}; use * for any characters, as in '*password*'"
        ))
    };
    for pattern in patterns {
        let glob = GlobBuilder::new(pattern).case_insensitive(true).build();
        set.add(glob.map_err(invalid)?);
    }
    set.build().map_err(invalid)
}

const CONCURRENT_COMPARISONS: usize = 16;

#[cfg(test)]
mod tests {
    use holdfast_client::formats::{self, Format};

    use super::*;

    #[test]
    fn each_pattern_must_match_a_key() {
        let read = || formats::read(b"DB__PASSWORD=a\nPORT=1\n", Format::Env).unwrap();
        let mut document = read();
        let secrets = Secrets::take(
            &mut document,
            "f",
            &["*password".to_owned()],
            &Output::collecting(),
        )
        .unwrap();
        assert_eq!(secrets.keys, [Key::try_from("f/DB/PASSWORD").unwrap()]);
        assert_eq!(document.entries.len(), 1);
        let patterns = ["*password".to_owned(), "*paswort*".to_owned()];
        let refused = Secrets::take(&mut read(), "f", &patterns, &Output::collecting())
            .err()
            .unwrap();
        assert!(refused.to_string().contains("'*paswort*'"), "{refused}");
    }
}
