//! A fault to inject into the log: it shows that the cluster tests detect lost writes. Present in
//! debug builds only. With `HOLDFAST_BREAK=ack-before-sync:FILE`, it is active while that file exists.

use std::{path::PathBuf, sync::LazyLock};

/// Whether writes are acknowledged while they are only in memory.
pub(crate) fn acknowledges_before_sync() -> bool {
    static SWITCH: LazyLock<Option<PathBuf>> = LazyLock::new(|| {
        let fault = std::env::var("HOLDFAST_BREAK").ok()?;
        fault.strip_prefix("ack-before-sync:").map(PathBuf::from)
    });
    SWITCH.as_ref().is_some_and(|file| file.exists())
}
