//! A secret in a template. Its plaintext appears only in the output.

use std::{fmt, sync::Arc};

use minijinja::{
    Error, ErrorKind, Value,
    value::{Object, ObjectRepr},
};
use zeroize::Zeroizing;

use super::filters::printable;

/// A secret, a value derived from one, or the placeholder for a secret.
pub(super) struct SecretValue {
    bytes: Zeroizing<Vec<u8>>,
    is_placeholder: bool,
}

impl SecretValue {
    pub(super) fn plaintext(bytes: Vec<u8>) -> Value {
        Value::from_object(Self {
            bytes: Zeroizing::new(bytes),
            is_placeholder: false,
        })
    }

    pub(super) fn placeholder(text: String) -> Value {
        Value::from_object(Self {
            bytes: Zeroizing::new(text.into_bytes()),
            is_placeholder: true,
        })
    }

    pub(super) fn is_placeholder(value: &Value) -> bool {
        let secret = value.downcast_object_ref::<Self>();
        secret.is_some_and(|secret| secret.is_placeholder)
    }
}

/// Applies a text filter. The result for a secret is a secret; a placeholder is not changed.
pub(super) fn map(
    value: &Value,
    make: impl FnOnce(&[u8]) -> Result<Vec<u8>, Error>,
) -> Result<Value, Error> {
    if let Some(secret) = value.downcast_object_ref::<SecretValue>() {
        return if secret.is_placeholder {
            Ok(value.clone())
        } else {
            make(&secret.bytes).map(SecretValue::plaintext)
        };
    }
    let made = match value.as_bytes() {
        Some(bytes) => make(bytes)?,
        None => make(printable(value).to_string().as_bytes())?,
    };
    String::from_utf8(made)
        .map(Value::from)
        .or_else(|error| Ok(Value::from_bytes(error.into_bytes())))
}

/// Parses the text of a value.
pub(super) fn read<T>(
    value: &Value,
    read: impl FnOnce(&str) -> Result<T, Error>,
) -> Result<T, Error> {
    match value.downcast_object_ref::<SecretValue>() {
        Some(secret) => read(text(&secret.bytes)?),
        None => read(&printable(value).to_string()),
    }
}

pub(super) fn text(bytes: &[u8]) -> Result<&str, Error> {
    std::str::from_utf8(bytes).map_err(|_| error("the value is not text; use base64_encode"))
}

pub(super) fn error(why: impl Into<std::borrow::Cow<'static, str>>) -> Error {
    Error::new(ErrorKind::InvalidOperation, why)
}

impl Object for SecretValue {
    fn repr(self: &Arc<Self>) -> ObjectRepr {
        ObjectRepr::Plain
    }

    /// A field of a placeholder is the placeholder itself.
    fn get_value(self: &Arc<Self>, _: &Value) -> Option<Value> {
        self.is_placeholder
            .then(|| Value::from_dyn_object(Arc::clone(self)))
    }

    fn render(self: &Arc<Self>, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(std::str::from_utf8(&self.bytes).map_err(|_| fmt::Error)?)
    }
}

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue(..)")
    }
}
