//! The secrets that fields can resolve while a configuration is read, and what those fields have done.

use std::{
    cell::RefCell,
    collections::{BTreeMap, BTreeSet},
    mem,
};

use crate::Secret;

/// What the fields for secrets have done during one read.
#[derive(Default)]
pub struct Observed {
    /// The names of the references that they have met.
    pub requested: BTreeSet<String>,
    /// Those among them whose secret has fitted its field.
    pub accepted: BTreeSet<String>,
    /// The values that they have taken although these are not stored as secrets, with their text if it is known.
    pub plain: Vec<Option<Vec<u8>>>,
}

/// Runs `read`, in which references to these secrets can be resolved. Also returns the names that fields have asked for,
/// including those without a secret.
pub fn resolving<R>(
    secrets: BTreeMap<String, Secret>,
    read: impl FnOnce() -> R,
) -> (R, BTreeSet<String>) {
    let scope = Scope {
        secrets,
        ..Scope::default()
    };
    let _outer = RestoreScope(SCOPE.replace(Some(scope)));
    let result = read();
    (result, SCOPE.take().unwrap_or_default().requested)
}

/// Runs `read` within [`resolving`]. What an inner call observes, the outer one does not.
pub fn observing<R>(read: impl FnOnce() -> R) -> (R, Observed) {
    let replace = |next| with_scope(|scope| mem::replace(&mut scope.observed, next));
    let outer = replace(Observed::default());
    let result = read();
    (result, outer.and_then(replace).unwrap_or_default())
}

/// Adds a secret to those of [`resolving`].
pub fn lend(name: String, secret: Secret) {
    with_scope(|scope| scope.secrets.insert(name, secret));
}

pub(super) fn is_open() -> bool {
    SCOPE.with_borrow(Option::is_some)
}

pub(super) fn request(name: &str) -> Option<Secret> {
    with_scope(|scope| {
        scope.requested.insert(name.to_owned());
        scope.observed.requested.insert(name.to_owned());
        scope.secrets.get(name).cloned()
    })?
}

pub(super) fn note_accepted(name: String) {
    with_scope(|scope| scope.observed.accepted.insert(name));
}

pub(super) fn note_plain(text: Option<&[u8]>) {
    with_scope(|scope| scope.observed.plain.push(text.map(<[u8]>::to_vec)));
}

fn with_scope<R>(change: impl FnOnce(&mut Scope) -> R) -> Option<R> {
    SCOPE.with_borrow_mut(|scope| scope.as_mut().map(change))
}

#[derive(Default)]
struct Scope {
    secrets: BTreeMap<String, Secret>,
    requested: BTreeSet<String>,
    observed: Observed,
}

/// Drops the secrets also if a field's type panics.
struct RestoreScope(Option<Scope>);

impl Drop for RestoreScope {
    fn drop(&mut self) {
        SCOPE.set(self.0.take());
    }
}

thread_local! {
    /// Serde passes no state through its buffer.
    static SCOPE: RefCell<Option<Scope>> = const { RefCell::new(None) };
}
