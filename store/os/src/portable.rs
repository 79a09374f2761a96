//! The part of the platform layer that the SDK needs, for other systems than Unix.

use std::fs::OpenOptions;

/// The name of this machine.
pub fn host_name() -> String {
    std::env::var("COMPUTERNAME").unwrap_or_else(|_| "unknown".to_owned())
}

/// Options that write. A new file inherits its permissions from its folder.
pub fn write_options(_mode: u32) -> OpenOptions {
    let mut options = OpenOptions::new();
    options.write(true);
    options
}
