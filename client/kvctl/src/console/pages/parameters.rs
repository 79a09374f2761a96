//! The pages that show and change parameters.

pub(super) mod detail;
mod draft;
pub(super) mod edit;
pub(super) mod encrypt;
mod encryption;
pub(super) mod history;
pub(super) mod import;
mod layers;
pub(super) mod tree;
