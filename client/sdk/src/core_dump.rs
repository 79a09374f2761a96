//! Core dumps, which would write opened secrets to disk.

/// Prevents core dumps of this process, and prevents other processes of the same user from reading
/// its memory.
///
/// Call this function at the start of a program that reveals secrets. Child processes are not
/// affected.
///
/// ```no_run
/// holdfast_client::forbid_core_dumps();
/// ```
pub fn forbid_core_dumps() {
    holdfast_os::forbid_core_dumps();
}
