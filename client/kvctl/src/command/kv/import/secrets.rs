//! The parameters of a file that are encrypted.

use std::collections::BTreeSet;

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_client::{
    Client, Key, Secret, SecretPutOptions, Value,
    formats::{Document, import_prefix, plain_text},
};

use super::suspicious;
use crate::{command::secret::plain_versions, error::CommandError, output::Output};

/// Parameters that are stored as secrets.
pub(crate) struct Secrets {
    pub(crate) keys: Vec<Key>,
    values: Vec<Secret>,
    /// The names that match, but have no value.
    blank: Vec<String>,
}

impl Secrets {
    /// Takes the parameters that match a pattern out of the document. Each pattern must match one, because a mistyped one
    /// would leave a password readable. So would a match inside a list, which is one value.
    pub(crate) fn take(
        document: &mut Document,
        prefix: &str,
        patterns: &[String],
        output: &Output,
    ) -> Result<Self, CommandError> {
        let set = compile(patterns)?;
        let mut is_used = vec![false; patterns.len()];
        let mut secrets = Self {
            keys: Vec::new(),
            values: Vec::new(),
            blank: Vec::new(),
        };
        let prefix = import_prefix(prefix);
        let (mut plain, mut lists, mut retyped) = (Vec::new(), Vec::new(), Vec::new());
        for parameter in std::mem::take(&mut document.entries) {
            let (key, value) = (&parameter.key, &parameter.value);
            let mut matches = |name: &str| {
                let matches = set.matches(name);
                matches.iter().for_each(|index| is_used[*index] = true);
                !matches.is_empty()
            };
            let mut has_match_inside = false;
            if !patterns.is_empty() {
                for part in suspicious::parts(value) {
                    has_match_inside |= matches(&format!("{key}/{}", part.path))
                        | matches(&format!("{key}/{}", part.name));
                }
            }
            // Empty text, a name without a value and an empty section hide nothing.
            let is_blank = value.size() == 0
                || matches!(value, Value::Json(text) if text == "null" || text == "{}");
            let is_match = matches(key);
            if !is_match || is_blank {
                secrets.blank.extend(is_match.then(|| key.clone()));
                lists.extend(has_match_inside.then(|| key.clone()));
                plain.push(parameter);
                continue;
            }
            let bytes = match value {
                // The agent could not tell them from text.
                Value::Bytes(bytes)
                    if str::from_utf8(bytes).is_ok_and(|text| !text.contains('\0')) =>
                {
                    retyped.push(key.clone());
                    bytes.to_vec()
                }
                Value::Text(_) | Value::Bytes(_) => value.to_canonical().to_vec(),
                _ => {
                    retyped.push(key.clone());
                    text_of(value).into_bytes()
                }
            };
            let key = Key::try_from(format!("{prefix}{key}").as_str());
            secrets
                .keys
                .push(key.map_err(|error| CommandError::failed(error.to_string()))?);
            secrets.values.push(Secret::from(bytes));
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
        if !retyped.is_empty() {
            output.warn(format_args!(
                "secrets are text, so these lose their type, and numbers their spelling (1.10 is 1.1): {}; put numbers \
                 in quotes, or name numbers and lists in typed_secrets of kvagent",
                retyped.join(", ")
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

    /// Stores them, and reports plaintext values that stay in the history. Returns the last revision.
    pub(crate) async fn store(
        self,
        output: &Output,
        client: &Client,
        note: &str,
    ) -> Result<Option<u64>, CommandError> {
        let mut revision = None;
        let mut readable = Vec::new();
        let of = self.keys.len();
        for (done, (key, value)) in self.keys.into_iter().zip(self.values).enumerate() {
            let options = SecretPutOptions {
                note: note.to_owned(),
                ..SecretPutOptions::default()
            };
            let written = client.secrets().put_with(key.clone(), value, options).await;
            let written = written.map_err(|error| {
                CommandError::from(error).context(format_args!(
                    "{done} of {of} secrets and no other key were imported before this; import again for the rest"
                ))
            })?;
            revision = Some(written.revision.get());
            if plain_versions::number(client, &key).await > 0 {
                readable.push(key.to_string());
            }
        }
        if !readable.is_empty() {
            output.warn(format_args!(
                "older plaintext values can still be read in the history of {}; `kvctl secret put KEY --forget-history` \
                 removes them",
                readable.join(", ")
            ));
        }
        Ok(revision)
    }
}

/// A list has one item per line, unless the agent could not tell that from JSON, from text or from other items.
fn text_of(value: &Value) -> String {
    let text = plain_text(value);
    let is_json =
        || text.starts_with(['[', '{']) || serde_json::from_str::<serde_json::Value>(&text).is_ok();
    match value {
        Value::List(items) if items.len() < 2 || is_json() || !text.lines().eq(items) => {
            serde_json::Value::from(items.clone()).to_string()
        }
        _ => text,
    }
}

fn compile(patterns: &[String]) -> Result<GlobSet, CommandError> {
    let mut set = GlobSetBuilder::new();
    let invalid = |error: globset::Error| {
        CommandError::usage(format!(
            "--secret: {error}; use * for any characters, as in '*password*'"
        ))
    };
    for pattern in patterns {
        let glob = GlobBuilder::new(pattern).case_insensitive(true).build();
        set.add(glob.map_err(invalid)?);
    }
    set.build().map_err(invalid)
}

#[cfg(test)]
mod tests {
    use holdfast_client::formats::{self, Format};

    use super::*;

    #[test]
    fn lists_that_lines_would_change_are_json() {
        for (items, expected) in [
            (&["a", "b"][..], "a\nb"),
            (&["a"], r#"["a"]"#),
            (&["a\nb"], r#"["a\nb"]"#),
            (&[""], r#"[""]"#),
        ] {
            let list = Value::List(items.iter().map(|item| (*item).to_owned()).collect());
            assert_eq!(text_of(&list), expected);
        }
    }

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
