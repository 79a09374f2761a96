//! The one way to start a program.
//!
//! A child inherits what this process has inherited, and not the ban on huge pages that `run_main` adds.
//! The lint `disallowed_methods` refuses the other ways.

use std::{io, process};

#[cfg(target_os = "linux")]
use crate::platform::huge_pages;

/// A command of the standard library or of tokio.
pub trait Start {
    /// The running program.
    type Child;

    /// Like `spawn`.
    fn start(&mut self) -> io::Result<Self::Child>;
}

impl Start for process::Command {
    type Child = process::Child;

    #[allow(clippy::disallowed_methods, reason = "this is the replacement")]
    fn start(&mut self) -> io::Result<Self::Child> {
        #[cfg(target_os = "linux")]
        let _pause = huge_pages::Pause::begin();
        self.spawn()
    }
}

impl Start for tokio::process::Command {
    type Child = tokio::process::Child;

    #[allow(clippy::disallowed_methods, reason = "this is the replacement")]
    fn start(&mut self) -> io::Result<Self::Child> {
        #[cfg(target_os = "linux")]
        let _pause = huge_pages::Pause::begin();
        self.spawn()
    }
}
