//! The type of a secret, which is encrypted together with its plaintext.

use std::fmt;

/// How to read the plaintext of a secret. The type never changes the bytes, so programs without types read the same ones.
///
/// ```
/// use holdfast_client::{Secret, secret::SecretType};
///
/// let pin = Secret::from("4711").with_type(SecretType::Integer);
/// assert_eq!(pin.secret_type().as_str(), "integer");
/// ```
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub enum SecretType {
    /// No type was given: text, or bytes if it is not UTF-8.
    #[default]
    Untyped = 0,
    /// UTF-8 text.
    Text = 1,
    /// A signed integer of 64 bits, in decimal.
    Integer = 2,
    /// A floating-point number, in decimal.
    Float = 3,
    /// `true` or `false`.
    Boolean = 4,
    /// A JSON document.
    Json = 5,
    /// Binary data.
    Bytes = 6,
    /// A JSON array of strings, or else one item per line.
    List = 7,
}

impl SecretType {
    /// Returns the name of the type on the command line and in JSON.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Untyped => "untyped",
            Self::Text => "text",
            Self::Integer => "integer",
            Self::Float => "float",
            Self::Boolean => "boolean",
            Self::Json => "json",
            Self::Bytes => "bytes",
            Self::List => "list",
        }
    }

    /// The secrets of a newer type are read as untyped.
    #[doc(hidden)]
    pub fn from_wire(number: i32) -> Self {
        match number {
            1 => Self::Text,
            2 => Self::Integer,
            3 => Self::Float,
            4 => Self::Boolean,
            5 => Self::Json,
            6 => Self::Bytes,
            7 => Self::List,
            _ => Self::Untyped,
        }
    }

    /// The number in messages, caches and payloads.
    #[doc(hidden)]
    pub fn to_wire(self) -> i32 {
        self as i32
    }
}

impl fmt::Display for SecretType {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.as_str())
    }
}
