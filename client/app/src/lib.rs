//! Apps: the files of an existing service, stored byte for byte and encrypted. `kvctl` and `kvagent` share this crate.
//!
//! An app adds nothing to the servers. It is a name for a role, a certificate, a service and these keys:
//!
//! | key below `holdfast/apps/NAME/` | value |
//! |---|---|
//! | `definition` | the [`Definition`]: paths, unit and commands |
//! | `files/manifest` | a secret with the [`Manifest`]: every file, folder and link |
//! | `files/content/RANDOM` | a secret with the content of a file. It is never changed |
//!
//! Invariants:
//!
//! 1. **One write of the manifest changes all files.** The contents exist before it, and are deleted after it.
//! 2. **The definition does nothing by itself.** An agent obeys only the [`Attachment`] that its machine's root has written.
//! 3. **Nothing outside a [`Scope`] is read or written.** No link is followed, and no file gets a set-user-id or set-group-id bit.
//!
//! [`scan`] reads the files from a disk, [`install`] writes them there, and [`App`] reads and writes them in the store.
//! On Windows, registry keys count as folders: see [`windows_path`].
//!
//! Not here: when to install, check, reload or fall back. For the agent, an app is a set like any other.

mod attachment;
mod definition;
mod error;
mod install;
mod manifest;
mod name;
pub mod places;
#[cfg(windows)]
mod registry;
pub mod registry_value;
mod report;
mod scan;
mod scope;
mod store;
pub mod windows_path;

pub use self::{
    attachment::{AppSettings, Attachment, IS_ACTIVE, RELOAD_OR_RESTART},
    definition::Definition,
    error::AppError,
    install::{Owners, install},
    manifest::{Changes, Entry, Kind, Manifest, Merged, digest},
    name::AppName,
    report::{LOADED_ITEM, Loaded, NOTE_ITEM, SAVING_ITEM, UNPROVEN_ITEM},
    scan::{Contents, Scan, scan},
    scope::Scope,
    store::{App, Files},
};
