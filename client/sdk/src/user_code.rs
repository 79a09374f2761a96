//! Calls of the program's own code, such as a validator or a `Deserialize`, which must not end a task of the SDK.

use std::panic::{AssertUnwindSafe, catch_unwind};

/// The program's code has panicked. The panic's message is left out, because it may quote a secret.
#[derive(Debug)]
pub(crate) struct Panicked;

/// After a panic, the caller must discard whatever `code` could change.
pub(crate) fn catch_panic<R>(code: impl FnOnce() -> R) -> Result<R, Panicked> {
    catch_unwind(AssertUnwindSafe(code)).map_err(|_| Panicked)
}
