//! Serializes a [`Secret`] without showing its plaintext to any serializer.

use std::cell::RefCell;

use serde::ser::{Error as _, Serialize, SerializeStruct as _, Serializer};
use zeroize::Zeroize;

use super::SECRET_NEWTYPE;
use crate::{Secret, plaintext::writer::plaintext_of};

/// Runs `serialize`, and also returns the plaintexts of the secrets that it has met. Each of them was serialized as
/// `{"$holdfast::Secret": N}`, where `N` is its position in the result.
pub fn collecting<R>(serialize: impl FnOnce() -> R) -> (R, Vec<Secret>) {
    let _outer = RestoreCollected(COLLECTED.replace(Some(Vec::new())));
    let result = serialize();
    (result, COLLECTED.take().unwrap_or_default())
}

/// Works only for `put_config` and the defaults of a configuration. Every other serializer gets an error.
impl<T: Serialize + Zeroize> Serialize for Secret<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let position = collect(self).map_err(S::Error::custom)?;
        let mut marker = serializer.serialize_struct(SECRET_NEWTYPE, 1)?;
        marker.serialize_field(SECRET_NEWTYPE, &position)?;
        marker.end()
    }
}

fn collect<T: Serialize + Zeroize>(secret: &Secret<T>) -> Result<usize, &'static str> {
    // While the list is taken, a secret within this secret fails, instead of leaving its marker in the plaintext.
    let mut outer = RestoreCollected(COLLECTED.take());
    let collected = outer.0.as_mut().ok_or(
        "a secret is serialized only as a setting of Holdfast; skip its field, or serialize what `expose` returns",
    )?;
    collected.push(plaintext_of(secret.expose()).ok_or(
        "the value of a secret cannot be stored; use a type that serializes to JSON and contains no other secret",
    )?);
    Ok(collected.len() - 1)
}

/// Drops the secrets also if a type panics.
struct RestoreCollected(Option<Vec<Secret>>);

impl Drop for RestoreCollected {
    fn drop(&mut self) {
        COLLECTED.set(self.0.take());
    }
}

thread_local! {
    /// Serde passes no state to a value.
    static COLLECTED: RefCell<Option<Vec<Secret>>> = const { RefCell::new(None) };
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_serializer_gets_a_marker_or_an_error_but_no_plaintext() {
        let secrets = [Secret::from("hunter2"), Secret::from("other")];
        let (json, collected) = collecting(|| serde_json::to_string(&secrets));
        assert_eq!(
            json.unwrap(),
            r#"[{"$holdfast::Secret":0},{"$holdfast::Secret":1}]"#
        );
        assert_eq!(collected, secrets);
        let error = serde_json::to_string(&secrets).unwrap_err();
        assert!(!error.to_string().contains("hunter2"));
    }
}
