//! Apps: the files of an existing service, stored byte for byte and encrypted. `kvctl` and `kvagent` share this crate.
//!
//! Its keys, and the rules that the servers enforce for them, are in [`holdfast_model::app`].
//!
//! Invariants:
//!
//! 1. **One write of the manifest changes all files.**
//! 2. **The definition does nothing by itself.** An agent obeys only the [`Attachment`] that its machine's root has written.
//! 3. **Nothing outside a [`Scope`] is read or written.** No link is followed, and no file gets a set-user-id or set-group-id bit.
//!
//! [`scan`] reads the files from a disk, [`install`] writes them there, and [`App`] reads and writes them in the store.
//! A [`Publication`] brings a change to the nodes, for the command line and the console.
//! On Windows, registry keys count as folders: see [`windows_path`].
//!
//! Not here: when to install, check, reload or fall back. For the agent, an app is a set like any other.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod attachment;
mod delivery;
mod error;
mod events;
mod install;
#[cfg(unix)]
pub mod listening;
mod manifest;
mod nodes;
pub mod places;
mod publication;
#[cfg(windows)]
mod registry;
pub mod registry_value;
mod report;
mod scan;
mod scope;
mod store;
mod trial;
pub mod unit;
pub mod windows_path;

pub use holdfast_model::app::{AppName, Definition, digest, is_socket};

pub use self::{
    attachment::{AppSettings, Attachment, IS_ACTIVE, KeyReader, Launch, RELOAD_OR_RESTART},
    error::AppError,
    events::{Event, EventKind},
    install::{Owners, install},
    manifest::{Changes, Entry, Kind, Manifest, Merged},
    nodes::Node,
    publication::{Listener, Outcome, Progress, Publication, Published},
    report::Loaded,
    scan::{Contents, Scan, scan},
    scope::Scope,
    store::{App, Files},
    trial::Revert,
};
