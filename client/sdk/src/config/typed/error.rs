//! Errors of configurations. No message contains a value.

use std::{fmt, path::PathBuf};

use holdfast_proto::Key;
use serde::de::Expected;

use super::wording;
use crate::{CacheError, ReadError, cache::StartError, user_code::Panicked};

/// Why a [`Config`](crate::Config) could not be opened, or has rejected a state of its settings.
#[derive(Clone, Debug, PartialEq, thiserror::Error)]
#[non_exhaustive]
pub enum ConfigError {
    /// There are no keys under the prefix. See [`crate::ConfigBuilder::allow_empty_start`].
    #[error("there is no key under {prefix}; write the configuration first, or check the prefix")]
    Empty {
        /// The prefix without keys.
        prefix: String,
    },
    /// The prefix names a folder, but does not end with `/`.
    #[error("the prefix \"{prefix}\" lacks its slash; write \"{prefix}/\"")]
    PrefixLacksSlash {
        /// The prefix as the program has given it.
        prefix: String,
    },
    /// A key is not a valid field name.
    #[error("{key} is not a valid key for a configuration: {why}")]
    Key {
        /// The invalid key.
        key: Key,
        /// What is wrong with the key.
        why: &'static str,
    },
    /// A key has a value, and another key is below it.
    #[error("{key} has a value, but {below} is below it; move one of them")]
    Clash {
        /// The key with a value.
        key: Key,
        /// A key below the one with a value.
        below: Key,
    },
    /// A field is missing, its value does not match its type, or the validator has refused it with a [`FieldError`].
    #[error(transparent)]
    Field(#[from] FieldError),
    /// The validator rejected the configuration.
    #[error("the validator rejected it: {0}")]
    Invalid(String),
    /// The validator has panicked. The panic's message may quote a secret, and is left out.
    #[error("the program has panicked while it checked these settings; correct the latest change")]
    Panicked,
    /// A secret was not revealed.
    #[error("the secret {key} is not available: {why}")]
    Secret {
        /// The key of the secret.
        key: Key,
        /// Why the secret is not available.
        why: String,
    },
    /// No server responded, and the cache cannot be used.
    #[error("{why}; and the cache cannot be used: {cache}")]
    Offline {
        /// Why there is no state from a server.
        why: String,
        /// Why there is no state from the cache.
        cache: String,
    },
    /// The local settings file cannot be read, or is invalid.
    #[error("the settings file {} cannot be used: {why}", path.display())]
    File {
        /// The path of the settings file.
        path: PathBuf,
        /// Why the file cannot be used.
        why: String,
    },
    /// [`crate::ConfigBuilder::open_blocking`] was called for an async client.
    #[error("an async client cannot block; call `open().await`, or use `blocking::Client`")]
    NotBlocking,
    /// The cache folder cannot be used.
    #[error("{0}")]
    Cache(String),
    /// The CA for the signatures of overrides is not known.
    #[error(
        "this client does not know the CA of the signers of overrides; provide its certificate \
         with `override_authority`"
    )]
    OverrideAuthority,
    /// The defaults do not serialize to fields.
    #[error("the defaults cannot be read: {0}")]
    Defaults(String),
    /// A variable for [`crate::ConfigBuilder::env`] cannot be a field.
    #[error("the environment variable {variable} cannot be used: {why}")]
    Environment {
        /// The name of the variable.
        variable: String,
        /// Why the variable cannot be used.
        why: String,
    },
    /// The cluster denies access to the settings. The cache is not used in this case.
    #[error("the configuration under {prefix} may not be read: {why}")]
    Denied {
        /// The prefix of the configuration.
        prefix: String,
        /// The cluster's message.
        why: String,
    },
    /// The cluster did not respond or rejected the request.
    #[error("the configuration under {prefix} could not be read: {why}")]
    Read {
        /// The prefix of the configuration.
        prefix: String,
        /// Why the read has failed.
        why: String,
    },
}

/// What is wrong with one field. A page can show the [`message`](Self::message) beside the input that the
/// [`path`](Self::path) names.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct FieldError {
    /// The path to the field, innermost part first.
    path: Vec<String>,
    message: String,
    /// The message still lacks what was found.
    lacks_found: bool,
    /// The message comes from the field's own type and may quote the value.
    is_custom: bool,
}

impl ConfigError {
    /// Returns the field and its message, if the error is about a field.
    pub fn field_error(&self) -> Option<&FieldError> {
        match self {
            Self::Field(error) => Some(error),
            _ => None,
        }
    }

    /// Whether the error is about the content of the prefix, and not about access to it.
    pub(super) fn is_about_content(&self) -> bool {
        matches!(
            self,
            Self::Empty { .. }
                | Self::PrefixLacksSlash { .. }
                | Self::Key { .. }
                | Self::Clash { .. }
                | Self::Field(_)
                | Self::Invalid(_)
                | Self::Panicked
                | Self::Secret { .. }
        )
    }

    pub(in crate::config) fn read(prefix: &str, error: &ReadError) -> Self {
        let (prefix, why) = (prefix.to_owned(), error.to_string());
        match error {
            // A rule for the folder does not cover such a prefix.
            ReadError::Denied { .. } if prefix.ends_with(char::is_alphanumeric) => Self::Denied {
                why: format!(
                    "if the prefix lacks its slash, write \"{prefix}/\". Otherwise: {why}"
                ),
                prefix,
            },
            ReadError::Denied { .. } => Self::Denied { prefix, why },
            _ => Self::Read { prefix, why },
        }
    }
}

impl From<Panicked> for ConfigError {
    fn from(_: Panicked) -> Self {
        Self::Panicked
    }
}

impl StartError for ConfigError {
    fn is_denied(&self) -> bool {
        matches!(self, Self::Denied { .. })
    }

    fn and_cache(self, cache: CacheError) -> Self {
        Self::Offline {
            why: self.to_string(),
            cache: cache.to_string(),
        }
    }
}

impl FieldError {
    /// Creates the error with which a [validator](crate::ConfigBuilder::validate) names its field. `path` has the names
    /// that lead to the field, outermost first. The message must not contain secrets.
    ///
    /// # Examples
    ///
    /// ```
    /// use holdfast_client::config::FieldError;
    ///
    /// let error = FieldError::for_field(["smtp", "port"], "use 465 or 587");
    /// assert_eq!(error.to_string(), "smtp.port: use 465 or 587");
    /// ```
    pub fn for_field(
        path: impl IntoIterator<Item = impl Into<String>>,
        message: impl Into<String>,
    ) -> Self {
        let mut path: Vec<_> = path.into_iter().map(Into::into).collect();
        path.reverse();
        Self::new(message).at(path)
    }

    /// Returns the names that lead to the field, outermost first. An item of a list is named by its position, from 0.
    /// There are none if the error is about the whole configuration.
    pub fn path(&self) -> impl Iterator<Item = &str> {
        self.path.iter().rev().map(String::as_str)
    }

    /// Returns the name of the field, such as `database.host`. The name is empty if the error is
    /// about the whole configuration.
    pub fn field(&self) -> String {
        Vec::from_iter(self.path()).join(".")
    }

    /// Returns what is wrong, without the name of the field, such as "expected a whole number from 0 to 65535, found text".
    pub fn message(&self) -> &str {
        &self.message
    }

    /// An error reported by the field's own type.
    pub(super) fn custom_error(message: impl Into<String>) -> Self {
        Self {
            is_custom: true,
            ..Self::new(wording::message(message.into()))
        }
    }

    /// Removes a message that may quote a secret.
    pub(super) fn without_secret(self) -> Self {
        if self.is_custom {
            Self {
                message: "the secret does not match the type of its field; the error is omitted because it may \
                         quote the secret"
                    .to_owned(),
                ..self
            }
        } else {
            self
        }
    }

    pub(super) fn new(message: impl Into<String>) -> Self {
        Self {
            path: Vec::new(),
            message: message.into(),
            lacks_found: false,
            is_custom: false,
        }
    }

    /// An error that states only what was expected.
    pub(super) fn expecting(expected: &dyn Expected) -> Self {
        let expected = wording::expectation(&expected.to_string());
        Self {
            lacks_found: true,
            ..Self::new(format!("expected {expected}"))
        }
    }

    pub(super) fn secret_for_plain_field() -> Self {
        Self::new("a secret is stored for a field that is not secret; use the type `Secret`")
    }

    pub(super) fn missing() -> Self {
        Self::new("it is missing and has no default")
    }

    /// Names the field, innermost part first, unless the error names it more exactly.
    pub(super) fn at(mut self, path: Vec<String>) -> Self {
        if path.len() > self.path.len() {
            self.path = path;
        }
        self
    }

    /// Adds what was found, if the message lacks it.
    pub(super) fn with_found(mut self, found: &str) -> Self {
        if std::mem::take(&mut self.lacks_found) {
            self.message = format!("{}, found {found}", self.message);
        }
        self
    }

    pub(super) fn with_remark(mut self, remark: &str) -> Self {
        self.message = format!("{}; {remark}", self.message);
        self
    }

    pub(super) fn below(mut self, part: &str) -> Self {
        self.path.push(part.to_owned());
        self
    }
}

impl fmt::Display for FieldError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if self.path.is_empty() {
            f.write_str(&self.message)
        } else {
            write!(f, "{}: {}", self.field(), self.message)
        }
    }
}

impl std::error::Error for FieldError {}
