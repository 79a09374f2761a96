//! Fault injection for tests: `HOLDFAST_DIE_AT=STEP` kills the process at a step, `STEP:2` at its second
//! occurrence. Debug builds only.

/// Sends SIGKILL to this process if the step is the requested one.
#[cfg(debug_assertions)]
pub(crate) fn crash_at(step: &str) {
    use std::sync::atomic::{AtomicU32, Ordering};

    static TIMES: AtomicU32 = AtomicU32::new(0);
    let Ok(asked) = std::env::var("HOLDFAST_DIE_AT") else {
        return;
    };
    let (name, occurrence) = asked.split_once(':').unwrap_or((&asked, "1"));
    if name != step || TIMES.fetch_add(1, Ordering::SeqCst) + 1 != occurrence.parse().unwrap_or(1) {
        return;
    }
    eprintln!("fault injection: exiting at {step:?}");
    holdfast_os::crash();
}

/// Does nothing in release builds.
#[cfg(not(debug_assertions))]
pub(crate) fn crash_at(_step: &str) {}
