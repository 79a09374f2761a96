//! What the other crates need from the operating system, each in one place.
//!
//! | item | use |
//! |---|---|
//! | [`replace_file`], [`Replacement`] | replace a file, so that a crash leaves the old or the new content |
//! | [`guarded_fs`] | open paths as root that another user may have redirected |
//! | [`ProcessGroup`] | run a program with a time limit, and end its children with it |
//! | [`Family`] | find and end all descendants of a process |
//! | [`StopSignals`] | learn that this process is asked to stop |
//! | [`local_socket`] | talk to another process of the same user |
//! | [`BootTime`] | a clock that all processes share, and that nobody sets |
//!
//! The types are concrete. What differs between systems is in the module `platform`, which one `cfg` selects.
//! Processes, signals, sockets and the clock exist only on Unix, and [`guarded_fs`] checks paths only on Linux.
//!
//! Not here: anything about Holdfast. This crate serves the other crates of the same version, and promises nothing to others.

pub mod guarded_fs;
#[cfg_attr(unix, path = "linux/mod.rs")]
#[cfg_attr(not(unix), path = "portable.rs")]
mod platform;
mod replacement;

pub use self::{
    platform::*,
    replacement::{Replacement, replace_file, sync_folder},
};
