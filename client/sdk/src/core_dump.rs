//! Core dumps, which would write opened secrets to disk.

/// Prevents core dumps of this process, and reading its memory from other processes of the same user. Call
/// it at the start of a program that opens secrets. Programs that it starts are not affected.
///
/// ```no_run
/// holdfast_client::forbid_core_dumps();
/// ```
pub fn forbid_core_dumps() {
    holdfast_os::forbid_core_dumps();
}
