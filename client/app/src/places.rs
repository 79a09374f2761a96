//! Where agents have their files on a machine. `root` is `/`, or the folder that stands for it on Linux.

use std::path::{Path, PathBuf};

/// The folder with the settings of all agents.
pub fn settings(root: &Path) -> PathBuf {
    #[cfg(windows)]
    return root.join(holdfast_os::program_data()).join("Holdfast");
    #[cfg(not(windows))]
    root.join("etc/holdfast")
}

/// The state folder of the main agent, which also contains those of apps.
pub fn state(root: &Path) -> PathBuf {
    if cfg!(windows) {
        settings(root).join("state")
    } else {
        root.join("var/lib/kvagent")
    }
}
