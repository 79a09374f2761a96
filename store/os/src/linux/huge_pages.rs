//! Keeps transparent huge pages from this process. Without them, an idle node takes 44 MB instead of 108, at the same speed.
//!
//! Linux passes the ban on to every child, so the ban pauses while a child starts. The feature `no_thp` of mimalloc would set it
//! before `main`, which could then no longer tell whether the parent had set it.

use std::sync::{Mutex, MutexGuard, PoisonError};

use rustix::thread::{disable_transparent_huge_pages, transparent_huge_pages_are_disabled};

/// Leaves an inherited ban as it is, so that children get it too.
pub(super) fn ban() {
    let mut pauses = pauses();
    if transparent_huge_pages_are_disabled() == Ok(false) {
        *pauses = Some(0);
        set_ban(true);
    }
}

/// Lifts the ban of this process until it is dropped.
pub(crate) struct Pause(());

impl Pause {
    pub(crate) fn begin() -> Self {
        if let Some(count) = &mut *pauses() {
            *count += 1;
            set_ban(false);
        }
        Self(())
    }
}

impl Drop for Pause {
    fn drop(&mut self) {
        if let Some(count) = &mut *pauses() {
            *count -= 1;
            set_ban(*count == 0);
        }
    }
}

/// How many children are starting. `None` if this process has set no ban.
fn pauses() -> MutexGuard<'static, Option<usize>> {
    static PAUSES: Mutex<Option<usize>> = Mutex::new(None);
    PAUSES.lock().unwrap_or_else(PoisonError::into_inner)
}

fn set_ban(is_set: bool) {
    // A sandbox may refuse the call, which only costs memory.
    let _ = disable_transparent_huge_pages(is_set);
}
