//! What the other crates need from the operating system, each in one place.
//!
//! | item | use |
//! |---|---|
//! | [`replace_file`], [`Replacement`] | replace a file, so that a crash leaves the old or the new content |
//! | [`reserve`] | keep disk space for writes that must not fail |
//! | [`guarded_fs`] | open paths as root that another user may have redirected, and refuse settings that another user can change |
//! | [`Directory`] | change the entries of an open directory without following links |
//! | [`FolderWatcher`] | learn of changes in folders, and which files are still being written |
//! | [`Owner`], [`Access`], [`modes`] | look up users, and set owners and modes |
//! | [`Start`] | start any program |
//! | [`ProcessGroup`] | run a program with a time limit, and end its children with it |
//! | [`WrappedCommand`], [`ForwardedSignals`] | run a command that gets the terminal and the signals of this process |
//! | [`run_main`] | do without huge pages, and reap orphans as the first process of a container |
//! | [`Process`] | send a signal to a process that is not a child |
//! | [`Family`] | find and end all descendants of a process |
//! | [`StopSignals`], [`ReloadSignal`] | learn that this process is asked to stop, or to reload |
//! | `systemctl` | ask systemd, and give it orders |
//! | [`chain`] | print an error with its sources |
//! | [`net`] | look up names, connect to any of their addresses, and listen |
//! | [`local_socket`] | talk to another process of this machine |
//! | [`NameLock`] | hold a name that no other process of this machine has |
//! | [`BootTime`] | a clock that all processes share, and that nobody sets |
//!
//! The types are concrete. What differs between systems is in the module `platform`, which one `cfg` selects. Windows has
//! what the clients need, and also its registry, services, certificate stores and event log. Other systems than these two have only
//! what the SDK needs, and [`guarded_fs`] checks no paths there.
//!
//! Not here: anything about Holdfast. This crate serves the other crates of the same version, and promises nothing to others.

#![cfg_attr(not(windows), forbid(unsafe_code))]
#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

#[cfg(any(target_os = "linux", windows))]
mod access;
#[cfg(any(target_os = "linux", windows))]
mod directory_error;
mod error_chain;
#[cfg_attr(unix, path = "unix_files.rs")]
#[cfg_attr(windows, path = "windows/files.rs")]
mod files;
pub mod guarded_fs;
pub mod net;
#[cfg_attr(target_os = "linux", path = "linux/mod.rs")]
#[cfg_attr(windows, path = "windows/mod.rs")]
#[cfg_attr(not(any(target_os = "linux", windows)), path = "portable.rs")]
mod platform;
#[cfg(any(target_os = "linux", windows))]
mod process_group;
mod replacement;
pub mod reserve;
mod start;
#[cfg(target_os = "linux")]
pub mod systemctl;
pub mod windows_names;

#[cfg(any(target_os = "linux", windows))]
pub use self::{
    access::{Access, Owner, UnknownOwner},
    directory_error::DirectoryError,
    process_group::{ProcessGroup, RunError},
};
pub use self::{
    error_chain::chain,
    files::{create_file, write_options},
    platform::*,
    replacement::{Replacement, replace_file, sync_folder},
    start::Start,
};
