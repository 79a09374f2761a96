//! Numbers and flags that are stored as text, within `flatten` and tagged enums.
//!
//! There, serde copies a value into a buffer before it knows the type of its field. So a text is parsed after its field
//! has refused it, and the configuration is read again. The address of a text tells which value was refused.

use std::cell::RefCell;

use serde::de::{DeserializeOwned, Expected};
use serde_json::Value as Json;

use super::{Node, Reader};
use crate::config::typed::{
    error::FieldError,
    tree::{self, Fields, Stored},
};

/// Deserializes a complete configuration. Secrets are references: see [`holdfast_seal::field`].
pub(in crate::config::typed) fn read<T: DeserializeOwned>(
    fields: &Fields<'_>,
) -> Result<T, FieldError> {
    loop {
        match read_once(fields) {
            (Ok(value), refused) => {
                let mut refused = refused
                    .into_iter()
                    .filter_map(|address| text_at(fields, address));
                if !refused.any(|stored| is_dropped::<T>(fields, stored) && parse(stored)) {
                    return Ok(value);
                }
            }
            (Err(error), _) => match error
                .refused_text()
                .and_then(|address| text_at(fields, address))
            {
                Some(stored) if parse(stored) => {}
                Some(stored) => {
                    return Err(Reader::new(Node::Stored(stored))
                        .add_found(error)
                        .at(stored.field));
                }
                None => return Err(error),
            },
        }
    }
}

/// Also returns the addresses of the texts that fields for numbers and flags have refused.
fn read_once<T: DeserializeOwned>(fields: &Fields<'_>) -> (Result<T, FieldError>, Vec<usize>) {
    REFUSED.set(Some(Vec::new()));
    let result = T::deserialize(Reader::new(Node::Branch(fields)));
    (result, REFUSED.take().unwrap_or_default())
}

/// Whether no other field has taken a refused text. A flattened `Option` hides the error and becomes `None`, whereas an
/// untagged enum may have a variant for text.
fn is_dropped<T: DeserializeOwned>(fields: &Fields<'_>, stored: &Stored<'_>) -> bool {
    stored.is_withheld.set(true);
    let (result, _) = read_once::<T>(fields);
    stored.is_withheld.set(false);
    result.is_ok()
}

fn text_at<'a>(fields: &'a Fields<'a>, address: usize) -> Option<&'a Stored<'a>> {
    tree::find(fields, &|stored| {
        stored
            .text()
            .is_some_and(|text| text.as_ptr().addr() == address)
    })
}

/// Has a text read as a number or a flag from now on. `false`: it is neither, or was parsed before.
fn parse(stored: &Stored<'_>) -> bool {
    let text = stored
        .text()
        .unwrap_or_default()
        .trim()
        .to_ascii_lowercase();
    let parsed = text.parse::<u64>().map(Json::from);
    let parsed = parsed.or_else(|_| text.parse::<i64>().map(Json::from));
    let parsed = parsed.or_else(|_| text.parse::<f64>().map(Json::from));
    let parsed = parsed.or_else(|_| text.parse::<bool>().map(Json::from));
    // JSON has no infinity.
    parsed.is_ok_and(|parsed| !parsed.is_null() && stored.parsed.set(parsed).is_ok())
}

pub(super) fn record_refusal(text: &str, expected: &dyn Expected) {
    let expected = expected.to_string();
    if expected
        .rsplit(' ')
        .next()
        .is_some_and(|name| PARSED_TYPES.contains(&name))
    {
        REFUSED.with_borrow_mut(|refused| {
            if let Some(refused) = refused {
                refused.push(text.as_ptr().addr());
            }
        });
    }
}

thread_local! {
    /// Serde drops the error of a flattened `Option`.
    static REFUSED: RefCell<Option<Vec<usize>>> = const { RefCell::new(None) };
}

/// As serde names them.
const PARSED_TYPES: [&str; 13] = [
    "boolean", "u8", "u16", "u32", "u64", "usize", "i8", "i16", "i32", "i64", "isize", "f32", "f64",
];
