//! The parameters of a file that are encrypted, and those that probably should be.

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_client::{
    Client, Key, Secret, SecretPutOptions, Value,
    formats::{Change, Document, import_prefix},
};

use crate::{command::secret::plain_versions, error::CommandError, output::Output};

/// Parameters that are stored as secrets.
pub(crate) struct Secrets {
    pub(crate) keys: Vec<Key>,
    values: Vec<Secret>,
}

impl Secrets {
    /// Takes the parameters that match a pattern out of the document. Each pattern must match one, because a mistyped one
    /// would leave a password readable.
    pub(crate) fn take(
        document: &mut Document,
        prefix: &str,
        patterns: &[String],
    ) -> Result<Self, CommandError> {
        let set = compile(patterns)?;
        let mut is_used = vec![false; patterns.len()];
        let mut secrets = Self {
            keys: Vec::new(),
            values: Vec::new(),
        };
        let prefix = import_prefix(prefix);
        let mut plain = Vec::new();
        for parameter in std::mem::take(&mut document.entries) {
            let matches = set.matches(&parameter.key);
            if matches.is_empty() {
                plain.push(parameter);
                continue;
            }
            matches.into_iter().for_each(|index| is_used[index] = true);
            let key = Key::try_from(format!("{prefix}{}", parameter.key).as_str());
            secrets
                .keys
                .push(key.map_err(|error| CommandError::failed(error.to_string()))?);
            secrets
                .values
                .push(Secret::from(parameter.value.to_canonical().to_vec()));
        }
        document.entries = plain;
        match is_used.iter().position(|used| !used) {
            Some(unused) => Err(CommandError::usage(format!(
                "no key of the file matches --secret '{}'; nothing was imported. Patterns are compared with the whole \
                 key below the prefix, and * stands for any characters",
                patterns[unused]
            ))),
            None => Ok(secrets),
        }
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

/// Warns about changes that store what looks like a secret as a plain value.
pub(super) fn warn_about_plain(output: &Output, changes: &[Change]) {
    let suspicious: Vec<String> = changes
        .iter()
        .filter(|change| change.after.as_ref().is_some_and(is_text))
        .filter(|change| looks_secret(&String::from_utf8_lossy(change.key.as_bytes())))
        .map(|change| change.key.to_string())
        .collect();
    let Some(first) = suspicious.first() else {
        return;
    };
    let name = first.rsplit('/').next().unwrap_or_default();
    output.warn(format_args!(
        "by their names, these are secrets, but they are imported as plain values that everyone with read access, \
         backups and the history show: {}; --secret '*{name}' encrypts them",
        suspicious.join(", ")
    ));
}

fn is_text(value: &Value) -> bool {
    value.printable().is_some_and(|text| !text.is_empty())
}

/// By the last part of the key.
fn looks_secret(key: &str) -> bool {
    let name = key.rsplit('/').next().unwrap_or_default().to_lowercase();
    let name: String = name.chars().filter(|c| c.is_alphanumeric()).collect();
    SECRET_WORDS.iter().any(|word| name.contains(word))
        && !NOT_SECRET.iter().any(|end| name.ends_with(end))
}

const SECRET_WORDS: [&str; 12] = [
    "password",
    "passwd",
    "passphrase",
    "passwort",
    "kennwort",
    "pwd",
    "secret",
    "token",
    "apikey",
    "privatekey",
    "accesskey",
    "credential",
];
/// Settings about secrets: `password_min_length`, `token_url`.
const NOT_SECRET: [&str; 12] = [
    "length", "url", "uri", "file", "path", "ttl", "timeout", "lifetime", "policy", "name", "type",
    "enabled",
];

#[cfg(test)]
mod tests {
    use holdfast_client::formats::{self, Format};

    use super::*;

    #[test]
    fn names_of_secrets_are_recognised() {
        for key in [
            "db/PASSWORD",
            "a/api_key",
            "Smtp/ClientSecret",
            "access-token",
            "DbPwd",
        ] {
            assert!(looks_secret(key), "{key}");
        }
        for key in [
            "secrets/port",
            "a/token_url",
            "password_min_length",
            "keyboard",
            "user",
        ] {
            assert!(!looks_secret(key), "{key}");
        }
    }

    #[test]
    fn each_pattern_must_match_a_key() {
        let read = || formats::read(b"DB__PASSWORD=a\nPORT=1\n", Format::Env).unwrap();
        let mut document = read();
        let secrets = Secrets::take(&mut document, "f", &["*password".to_owned()]).unwrap();
        assert_eq!(secrets.keys, [Key::try_from("f/DB/PASSWORD").unwrap()]);
        assert_eq!(document.entries.len(), 1);
        let patterns = ["*password".to_owned(), "*paswort*".to_owned()];
        let refused = Secrets::take(&mut read(), "f", &patterns).err().unwrap();
        assert!(refused.to_string().contains("'*paswort*'"), "{refused}");
    }
}
