//! Conversion between the names in a file and a key.

use holdfast_proto::name::MAX_LENGTH;
pub(super) use holdfast_proto::name::{decode, encode, escape, unescape};

use super::RenderError;

/// The key that consists of these names.
pub(super) fn join(names: impl Iterator<Item = impl AsRef<str>>) -> String {
    let parts = names.take(MAX_LENGTH).map(|name| encode(name.as_ref()));
    parts.collect::<Vec<_>>().join("/")
}

/// Reverses [`join`].
pub(super) fn split(key: &str) -> Result<Vec<String>, RenderError> {
    let names: Option<_> = key.split('/').map(decode).collect();
    names.ok_or_else(|| RenderError::ForeignKey {
        key: key.to_owned(),
    })
}
