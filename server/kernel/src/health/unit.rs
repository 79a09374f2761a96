//! The solutions that use the systemd unit `holdfast`, and what replaces them on a node without it.

pub(super) const RESTART: &str = "systemctl restart holdfast";
pub(super) const STOP: &str = "systemctl stop holdfast";
pub(super) const DISABLE: &str = "systemctl disable --now holdfast";
pub(super) const LOG: &str = "journalctl -u holdfast -e";
pub(super) const KERNEL_LOG: &str = "journalctl -k -e";
pub(super) const ELECTIONS: &str = "journalctl -u holdfast -g 'the leader'";
pub(super) const AUDIT_SETTINGS: &str =
    "editor /var/lib/holdfast/audit.toml && systemctl restart holdfast";

/// The same solution for an embedded replica, a container or a node of `kvd dev`.
pub(super) fn remove_from(solution: &mut String) {
    for (command, words) in [
        (RESTART, "restart the program"),
        (STOP, "stop the program"),
        (DISABLE, "stop the program for good"),
        (LOG, "read the program's log"),
        (KERNEL_LOG, "read the kernel's log of the machine"),
        (ELECTIONS, "search the program's log for 'the leader'"),
        (
            AUDIT_SETTINGS,
            "edit audit.toml in its folder, and restart the program",
        ),
    ] {
        if let Some(rest) = solution.strip_prefix(command) {
            *solution = format!("{words}{rest}");
        }
    }
}
