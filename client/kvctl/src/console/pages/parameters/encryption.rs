//! The choice of how to store a value that looks like a secret.

use maud::Html;

use crate::console::{request::Request, view::select};

/// The field of a form, with encryption already chosen.
pub(super) fn choice(label: &str, name: &str) -> Html {
    select(label, name, None, &[ENCRYPTED, PLAINTEXT], ENCRYPTED)
}

/// A form without the field encrypts, too.
pub(super) fn is_chosen(request: &Request, name: &str) -> bool {
    request.text(name) != PLAINTEXT
}

const ENCRYPTED: &str = "encrypted";
const PLAINTEXT: &str = "plaintext";
