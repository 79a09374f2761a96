//! The keys of rotated logins. They are no stored settings, because an older value of one no longer works.

use holdfast_core::{Entry, State};
use holdfast_model::rotation::{self, Part, Rotation};
use holdfast_proto::{Key, KeyRange, Value};

/// Whether any secret is or was rotated.
pub fn exist(state: &State) -> bool {
    let mut parts = state.range(&KeyRange::prefix(rotation::FOLDER));
    parts.next().is_some()
}

/// The rotated secret that is at this key or has its user here, with its rotations.
pub fn of(state: &State, key: &[u8]) -> Option<(Key, Rotation)> {
    if let Some(rotation) = rotation_of(state, key) {
        return Some((Key::new(key).ok()?, rotation));
    }
    let Value::Bytes(secret) = &part(state, Part::User, key)?.value else {
        return None;
    };
    let rotation = rotation_of(state, secret)?;
    let is_its_user = rotation.user_key.as_deref().map(str::as_bytes) == Some(key);
    is_its_user.then_some((Key::new(secret).ok()?, rotation))
}

/// `None` also if a deletion of the secret has ended its rotations.
pub fn rotation_of(state: &State, secret: &[u8]) -> Option<Rotation> {
    let json = part(state, Part::Record, secret)?.value.as_str()?;
    let rotation = Rotation::from_json(json).ok()?;
    let is_same_key = |entry: &Entry| entry.meta.created.get() == rotation.created;
    let goes_on = rotation.run.is_some() || state.get(secret).is_some_and(|it| is_same_key(it));
    goes_on.then_some(rotation)
}

/// A part that belongs to a key of a login.
pub fn part<'a>(state: &'a State, part: Part, owner: &[u8]) -> Option<&'a Entry> {
    let entry = state.get(&[part.folder().as_bytes(), owner].concat())?;
    Some(entry)
}
