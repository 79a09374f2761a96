//! The plaintext of a secret, wiped from memory when dropped.

pub mod field;
mod reader;
mod writer;

use std::{fmt, str::FromStr};

use bytes::Bytes;
use serde::{Serialize, de::DeserializeOwned};
use subtle::ConstantTimeEq as _;
use zeroize::{Zeroize, Zeroizing};

use self::writer::plaintext_of;
use crate::{SecretBytes, SecretType};

/// The plaintext of a secret, or a value parsed from one. Each clone is wiped when dropped. A secret cannot
/// be printed or serialized by accident: only [`Secret::expose`] and [`Secret::text`] give access.
///
/// ```
/// use holdfast_client::Secret;
///
/// let password = Secret::from("hunter2");
/// assert_eq!(format!("{password:?}"), "Secret(..)");
/// assert_eq!(password.text(), Ok("hunter2"));
/// ```
///
/// A structure with secrets can derive `Default`, `PartialEq` and `Serialize`. Only Holdfast can serialize it:
///
/// ```
/// use holdfast_client::Secret;
///
/// assert!(serde_json::to_string(&Secret::from("hunter2")).is_err());
/// ```
#[derive(Clone, Default)]
pub struct Secret<T: Zeroize = Vec<u8>>(Box<T>, SecretType);

/// Why a secret could not be converted. Never contains any of its content.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum SecretError {
    /// The secret is not valid UTF-8.
    #[error("the secret is not UTF-8 text; read it as bytes, or write it again as text")]
    NotText,
    /// The secret is not valid JSON, or has another structure than the requested type.
    #[error(
        "the secret is not JSON of the expected structure (line {line}, column {column}); write it \
             again in that structure"
    )]
    NotJson {
        /// The line of the error, starting with 1.
        line: usize,
        /// The column of the error, starting with 1.
        column: usize,
    },
    /// The secret's text does not parse as the requested type.
    #[error(
        "the secret's text does not parse as the expected type; write it again with a valid value"
    )]
    NotParsed,
}

impl<T: Zeroize> Secret<T> {
    /// Wraps a value, which is then wiped when dropped.
    pub fn new(value: T) -> Self {
        Self(Box::new(value), SecretType::Untyped)
    }

    /// Returns the secret value. Do not copy it, because copies are not wiped.
    pub fn expose(&self) -> &T {
        &self.0
    }
}

impl Secret {
    /// Sets the type of the secret, and keeps its bytes.
    #[must_use]
    pub fn with_type(mut self, secret_type: SecretType) -> Self {
        self.1 = secret_type;
        self
    }

    /// Returns the type that says how to read the secret's bytes.
    pub fn secret_type(&self) -> SecretType {
        self.1
    }

    /// Returns the secret's bytes as text.
    ///
    /// # Errors
    ///
    /// Returns [`SecretError::NotText`] if the bytes are not UTF-8.
    pub fn text(&self) -> Result<&str, SecretError> {
        std::str::from_utf8(&self.0).map_err(|_| SecretError::NotText)
    }

    /// Parses the secret's text, without surrounding whitespace, into a type such as a number.
    ///
    /// # Errors
    ///
    /// Returns [`SecretError::NotText`] if the bytes are not UTF-8, and [`SecretError::NotParsed`] if the
    /// type refuses the text.
    pub fn parse<T: FromStr + Zeroize>(&self) -> Result<Secret<T>, SecretError> {
        // The parser's error may quote its input.
        let parsed = self.text()?.trim().parse();
        parsed.map(Secret::new).map_err(|_| SecretError::NotParsed)
    }

    /// Parses the secret as JSON. Strings with escapes pass through a buffer of the parser that is not wiped.
    ///
    /// # Errors
    ///
    /// Returns [`SecretError::NotJson`] if the secret is not JSON, or does not fit the type.
    pub fn json<T: DeserializeOwned + Zeroize>(&self) -> Result<Secret<T>, SecretError> {
        serde_json::from_slice(&self.0)
            .map(Secret::new)
            // The parser's error may quote its input.
            .map_err(|error| SecretError::NotJson {
                line: error.line(),
                column: error.column(),
            })
    }

    /// The items of a [`SecretType::List`].
    #[doc(hidden)]
    pub fn items(&self) -> Result<Secret<Vec<String>>, SecretError> {
        let lines = self.text()?.lines().map(str::to_owned);
        Ok(self.json().unwrap_or_else(|_| Secret::new(lines.collect())))
    }

    /// Converts to bytes for a message, without a copy. They are wiped with the last reference.
    #[doc(hidden)]
    pub fn into_bytes(self) -> Bytes {
        Bytes::from_owner(Owner(self))
    }
}

struct Owner(Secret);

impl AsRef<[u8]> for Owner {
    fn as_ref(&self) -> &[u8] {
        self.0.expose()
    }
}

impl From<Vec<u8>> for Secret {
    fn from(bytes: Vec<u8>) -> Self {
        Self::new(bytes)
    }
}

#[doc(hidden)]
impl From<SecretBytes> for Secret {
    fn from(bytes: SecretBytes) -> Self {
        let secret_type = bytes.secret_type();
        Self::new(bytes.into_exposed()).with_type(secret_type)
    }
}

impl From<String> for Secret {
    fn from(text: String) -> Self {
        Self::new(text.into_bytes())
    }
}

/// Copies the text, which is not wiped where it comes from.
impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self::new(text.as_bytes().to_vec())
    }
}

/// Moves the text into the new secret, so no copy is left.
impl From<Secret<String>> for Secret {
    fn from(mut text: Secret<String>) -> Self {
        Self::from(std::mem::take(&mut *text.0)).with_type(text.1)
    }
}

impl From<Zeroizing<Vec<u8>>> for Secret {
    fn from(mut bytes: Zeroizing<Vec<u8>>) -> Self {
        Self::new(std::mem::take(&mut *bytes))
    }
}

impl<T: Zeroize> Drop for Secret<T> {
    fn drop(&mut self) {
        self.0.zeroize();
    }
}

/// Compares the serialized values in constant time: the duration depends on their lengths, but not on where they differ.
/// The [`SecretType`] does not count. A value that cannot be serialized equals no other.
impl<T: Serialize + Zeroize> PartialEq for Secret<T> {
    fn eq(&self, other: &Self) -> bool {
        match (plaintext_of(self.expose()), plaintext_of(other.expose())) {
            (Some(left), Some(right)) => {
                // An untagged enum may have both the text `1` and the number.
                left.1 == right.1 && bool::from(left.expose().ct_eq(right.expose()))
            }
            _ => std::ptr::eq(self, other),
        }
    }
}

impl<T: Eq + Serialize + Zeroize> Eq for Secret<T> {}

impl<T: Zeroize> fmt::Debug for Secret<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

/// The schema of the inner type, marked as `writeOnly`.
#[cfg(feature = "schemas")]
impl<T: schemars::JsonSchema + Zeroize> schemars::JsonSchema for Secret<T> {
    fn inline_schema() -> bool {
        true
    }

    fn schema_name() -> std::borrow::Cow<'static, str> {
        format!("Secret_{}", T::schema_name()).into()
    }

    fn json_schema(generator: &mut schemars::SchemaGenerator) -> schemars::Schema {
        let mut schema = T::json_schema(generator);
        schema.insert("writeOnly".to_owned(), true.into());
        schema
    }
}

#[cfg(test)]
mod tests {
    use std::sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    };

    use super::*;

    fn secret(text: &str) -> Secret {
        Secret::from(text.to_owned())
    }

    #[test]
    fn a_secret_converts_to_bytes_text_number_and_json() {
        assert_eq!(secret("ab").expose(), b"ab");
        assert_eq!(secret("ab").text(), Ok("ab"));
        assert_eq!(*secret(" 4711\n").parse::<u64>().unwrap().expose(), 4711);
        let list = secret(r#"["a","b"]"#).json::<Vec<String>>().unwrap();
        assert_eq!(list.expose(), &["a", "b"]);
    }

    #[test]
    fn secrets_are_equal_if_their_values_are() {
        assert_eq!(secret("ab"), secret("ab").with_type(SecretType::Text));
        assert_ne!(secret("ab"), secret("ac"));
        assert_ne!(secret("ab"), secret("abc"));
        assert_eq!(Secret::default(), secret(""));
        assert_eq!(Secret::new(4711), Secret::new(4711));
        assert_ne!(Secret::new([1, 23]), Secret::new([12, 3]));
    }

    #[test]
    fn debug_output_and_errors_never_contain_the_secret() {
        let secret = secret(r#"{"hunter2": "hunter2"}"#);
        let printed = [
            format!("{secret:?}"),
            format!("{:?}", secret.parse::<u64>().unwrap_err()),
            format!("{}", secret.json::<Vec<u64>>().unwrap_err()),
            format!("{}", secret.json::<u64>().unwrap_err()),
            format!("{:?}", Secret::from(vec![0xff]).text().unwrap_err()),
        ];
        for printed in printed {
            assert!(!printed.contains("hunter2"), "{printed}");
        }
    }

    #[test]
    fn a_secret_is_wiped_when_dropped_and_never_copied() {
        struct Recording(Arc<AtomicBool>);
        impl Zeroize for Recording {
            fn zeroize(&mut self) {
                self.0.store(true, Ordering::Relaxed);
            }
        }
        let wiped = Arc::new(AtomicBool::new(false));
        let secret = Secret::new(Recording(Arc::clone(&wiped)));
        assert!(!wiped.load(Ordering::Relaxed));
        drop(secret);
        assert!(wiped.load(Ordering::Relaxed));
        // The message must use the same allocation, since a copy would not be wiped.
        let bytes = Secret::from(b"hunter2".to_vec());
        let address = bytes.expose().as_ptr();
        let wire = bytes.into_bytes();
        assert_eq!(wire.clone().as_ptr(), address);
    }
}
