//! Errors of forms. No message contains a value.

use super::FieldPath;
use crate::{ConfigError, FieldError, ReadError, WriteError};

/// Why a form could not be made or saved.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum SaveError {
    /// Settings were changed or deleted since the form was made.
    #[error(
        "the settings have changed since they were shown; nothing was saved, load them again and repeat your change"
    )]
    Conflict,
    /// The configuration would reject the settings that result from the form.
    #[error("{0}; nothing was saved")]
    Rejected(ConfigError),
    /// A field cannot be stored so that it reads back as it is in the form.
    #[error("{0}; nothing was saved")]
    Field(FieldError),
    /// The save writes and deletes more keys than fit into one transaction.
    #[error(
        "the save changes {keys} keys, but can change only {max}; nothing was saved, make the change in several steps"
    )]
    #[non_exhaustive]
    TooManyKeys {
        /// The number of keys that the save writes and deletes.
        keys: usize,
        /// The largest number that is possible.
        max: usize,
    },
    /// The configuration is fixed, or comes from a file.
    #[error("these settings are fixed or come from a file, so they have no form")]
    NoStore,
    /// The keys or a secret could not be read. Nothing was saved.
    #[error(transparent)]
    Read(#[from] ReadError),
    /// The write has failed, or its result is unknown.
    #[error(transparent)]
    Write(#[from] WriteError),
}

impl SaveError {
    /// Returns the field that the person must correct and its message, if the error is about a field.
    pub fn field_error(&self) -> Option<&FieldError> {
        match self {
            Self::Field(error) => Some(error),
            Self::Rejected(error) => error.field_error(),
            _ => None,
        }
    }

    pub(super) fn at(field: &FieldPath, message: impl Into<String>) -> Self {
        Self::Field(FieldError::for_field(field, message))
    }
}
