//! Builds file contents from values.
//!
//! A file with secrets is rendered twice: with its secrets for installation, and with the placeholder
//! `[secret KEY]` for display. The second rendering has no access to plaintext, so no template can leak it.

mod certificate;
mod env;
mod limited_buffer;
mod settings_file;
mod template;

use std::{
    collections::BTreeSet,
    path::{Path, PathBuf},
    sync::Arc,
};

use holdfast_client::{
    Secret, formats,
    secret::{self, SecretType},
};
use holdfast_model::secret::list;
use zeroize::{Zeroize as _, Zeroizing};

pub(crate) use self::{
    certificate::{CertificateContent, CertificateProblem, password, password_in},
    env::Variable,
};
use crate::{
    settings::{FileFormat, FileSettings},
    values::{Item, LookupError, Values},
};

/// The content of a file. Wiped when dropped.
pub(crate) struct Content {
    pub(crate) bytes: Zeroizing<Vec<u8>>,
    /// Keys of the secrets in it.
    pub(crate) secrets: BTreeSet<String>,
    /// Hash of what the content was made from, if the same values give other bytes each time.
    pub(crate) source_digest: Option<String>,
    /// What the program may read differently than it is meant.
    pub(crate) warnings: Vec<String>,
}

/// How secrets are rendered.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum SecretMode {
    /// As plaintext.
    Reveal,
    /// As the placeholder `[secret KEY]`.
    Redact,
}

/// Why a file cannot be rendered. Contains no values.
#[derive(Debug, thiserror::Error)]
pub(crate) enum RenderError {
    #[error(transparent)]
    Lookup(#[from] LookupError),
    #[error("cannot read the template {}: {source}", path.display())]
    Unreadable {
        path: PathBuf,
        source: std::io::Error,
    },
    #[error("template {}: {why}", path.display())]
    Template { path: PathBuf, why: String },
    #[error("{key}: {why}")]
    Unrepresentable { key: String, why: String },
    /// The message begins with the rest of the key.
    #[error("{prefix}{error}")]
    Format {
        prefix: String,
        error: formats::RenderError,
    },
}

/// Renders a file. `set` is the name of its set.
pub(crate) fn render(
    set: &str,
    file: &FileSettings,
    default_prefix: &str,
    values: &Arc<Values>,
    secrets: SecretMode,
) -> Result<Content, RenderError> {
    if let Some(template) = &file.template {
        return template::render(set, template, values, secrets);
    }
    let prefix = file.prefix.as_deref().unwrap_or(default_prefix);
    if let (None, Some(invalid)) = (&file.key, values.invalid_under(prefix)) {
        return Err(RenderError::Unrepresentable {
            key: invalid.key.to_string(),
            why: invalid.why.to_owned(),
        });
    }
    let mut reader = ValueReader::new(values, secrets);
    let mut warnings = Vec::new();
    let bytes = match (file.format, &file.key) {
        (Some(FileFormat::Raw), Some(key)) => reader.raw(key)?,
        (Some(FileFormat::Env), _) => env::write(
            &mut reader,
            prefix,
            &file.allow_variables,
            file.env_dialect(),
        )?,
        (Some(FileFormat::Settings(format)), _) => {
            let bytes;
            (bytes, warnings) = settings_file::write(&mut reader, prefix, format, file)?;
            bytes
        }
        // The settings were validated when they were loaded. Certificates are rendered by `CertificateContent`.
        (Some(FileFormat::Raw | FileFormat::Certificate(_)) | None, _) => {
            return Err(RenderError::Unrepresentable {
                key: file.path.display().to_string(),
                why: "the file has neither a key nor a template; check its settings".to_owned(),
            });
        }
    };
    Ok(Content {
        bytes,
        secrets: reader.secrets_read,
        source_digest: None,
        warnings,
    })
}

/// The environment of a command with these prefixes, with plaintext secrets.
pub(crate) fn variables(
    values: &Values,
    prefixes: &[String],
    allowed: &[String],
) -> Result<Vec<Variable>, RenderError> {
    let mut reader = ValueReader::new(values, SecretMode::Reveal);
    let prefixes = prefixes.iter().map(String::as_str);
    env::variables(&mut reader, prefixes, allowed, env::Names::Both)
}

/// Checks the syntax of a template, and the names of its filters and tests.
pub(crate) fn check(template: &Path) -> Result<(), RenderError> {
    template::check(template)
}

/// Reads values and records which secrets were read.
struct ValueReader<'a> {
    values: &'a Values,
    mode: SecretMode,
    secrets_read: BTreeSet<String>,
}

enum ReadValue<'a> {
    Plaintext(&'a holdfast_client::Value),
    Secret(Secret),
    /// The placeholder of a secret.
    Redacted(String),
}

impl<'a> ValueReader<'a> {
    fn new(values: &'a Values, mode: SecretMode) -> Self {
        Self {
            values,
            mode,
            secrets_read: BTreeSet::new(),
        }
    }

    fn read(&mut self, key: &str, item: &'a Item) -> Result<ReadValue<'a>, RenderError> {
        if let Item::Plaintext(entry) = item {
            let none = || RenderError::Lookup(LookupError::Key(key.to_owned()));
            return entry
                .value
                .as_ref()
                .map(ReadValue::Plaintext)
                .ok_or_else(none);
        }
        self.secrets_read.insert(key.to_owned());
        if self.mode == SecretMode::Redact {
            return Ok(ReadValue::Redacted(placeholder(key)));
        }
        let secret = self.values.secret(key)?.clone();
        Ok(ReadValue::Secret(list::bare(secret)))
    }

    /// Reads all keys with a prefix, which is removed from their names.
    fn under(&mut self, prefix: &'a str) -> Result<Vec<(String, ReadValue<'a>)>, RenderError> {
        let values = self.values;
        let keys: Vec<(String, &'a Item)> = values
            .under(prefix)?
            .map(|(name, item)| (name.to_owned(), item))
            .collect();
        keys.into_iter()
            .map(|(name, item)| {
                let value = self.read(&format!("{prefix}{name}"), item)?;
                Ok((name, value))
            })
            .collect()
    }

    /// The value of one key, unchanged.
    fn raw(&mut self, key: &str) -> Result<Zeroizing<Vec<u8>>, RenderError> {
        let item = self.values.item(key)?;
        let item = item.ok_or_else(|| LookupError::Key(key.to_owned()))?;
        let bytes = match self.read(key, item)? {
            ReadValue::Plaintext(holdfast_client::Value::Bytes(bytes)) => bytes.to_vec(),
            ReadValue::Plaintext(value) => formats::plain_text(value).into_bytes(),
            ReadValue::Secret(secret) => secret.expose().clone(),
            ReadValue::Redacted(placeholder) => placeholder.into_bytes(),
        };
        Ok(Zeroizing::new(bytes))
    }
}

/// The value of a secret that was stored with another type than text.
fn typed_value(secret: &Secret) -> Option<holdfast_client::Value> {
    let is_text = secret.secret_type() == SecretType::Text;
    (!is_text).then(|| secret::to_value(secret))?
}

/// Overwrites a copy of a secret.
fn wipe(value: &mut holdfast_client::Value) {
    use holdfast_client::Value;
    match value {
        Value::Text(text) | Value::Json(text) => text.zeroize(),
        Value::List(items) => items.zeroize(),
        _ => {}
    }
}

/// The text that replaces a secret.
fn placeholder(key: &str) -> String {
    format!("[secret {key}]")
}

#[cfg(test)]
mod tests;
