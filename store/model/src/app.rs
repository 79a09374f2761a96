//! Apps: the files of an existing service, stored byte for byte and encrypted.
//!
//! | key below `holdfast/apps/NAME/` | value |
//! |---|---|
//! | `definition` | the [`Definition`]: paths, unit and commands |
//! | `files/manifest` | a secret that lists every file, folder and link, and names their [contents](Contents) |
//! | `files/content/RANDOM` | a secret with the content of a file |
//!
//! Invariants:
//!
//! 1. **Only someone who may manage roles changes a definition**, because it chooses commands that run as root.
//! 2. **A content never changes.**
//! 3. **The current manifest never names a missing content.** The contents exist before it, and are deleted after it.
//! 4. **An app never gets the key of a CA.**

mod contents;
mod definition;
mod name;

pub use self::{
    contents::{Contents, MANIFEST_FORMAT, digest, may_be_overwritten},
    definition::{Definition, is_plain_path, is_socket, is_windows_path},
    name::{AppName, Part},
};
