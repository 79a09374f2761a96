//! `kvagent`: provides the configuration, secrets and certificates of a cluster to services that do not use the
//! SDK.
//!
//! It installs **sets of files** built from the keys under some prefixes, and runs a hook after a change.
//! Guarantees:
//!
//! * **A set is replaced atomically.** All files have the same revision. They are complete and synced, with
//!   owner and mode, in a new folder before the link `current` is switched to it.
//! * **A set is not emptied by mistake.** If the cluster has no keys, or fewer than the guard allows, or a
//!   template fails, the installed files stay and the status reports the problem.
//! * **A hook runs after every installed change** and is retried until it succeeds, even after a restart.
//! * **Changes made on the disk are found and reverted.**
//! * **Content that the agent has not written is copied** before it is replaced.
//! * **The agent starts while all servers are down**, from an encrypted cache, and restores missing files. An
//!   older revision than the installed one is only accepted from a server.
//! * **A certificate is installed only with its own key.** If a probe finds that the service does not use it, the
//!   previous one is restored.
//! * **Sets are independent**: a problem with one does not affect the others.
//! * **Secrets are written to disk only if the set allows it**, with mode 0600 by default. They never appear in
//!   logs, errors, reports or diffs.
//!
//! A certificate of the cluster is a set with a renderer of its own. An app is a set whose files a manifest names; its local
//! changes are reported or published instead of reverted.
//!
//! Services that use the SDK can connect through the agent's socket: see `socket`. Others use a client of Vault: see `vault`.
//!
//! Modules: `settings` is the configuration file; `values` are the keys at one revision; `render` builds file
//! contents from them; `install` writes sets to disk; `reconcile` carries out what the [planner](holdfast_plan) decides;
//! `monitor` reports the status to the cluster, systemd and monitoring systems; `exec` runs a command with keys
//! as environment variables; `enroll` gets the agent's identity; `escrow` deposits secrets of this machine;
//! `service` runs a service on one node of several; `preflight` finds what would keep settings from working; `reload` applies new ones;
//! `disposal` ends an agent whose state goes with its container; `windows` has what only that system needs.
//!
//! Templates cannot run commands or read the time: a file must depend on the keys only.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]
#![cfg_attr(
    windows,
    allow(
        dead_code,
        unused_imports,
        reason = "the socket and failover are refused, and Linux checks the rest"
    )
)]

mod agent;
mod arguments;
mod certificate;
mod command;
mod disposal;
mod enroll;
mod error;
mod escrow;
mod exec;
mod fault;
mod install;
mod logging;
mod monitor;
mod preflight;
mod reconcile;
mod reload;
mod render;
#[cfg_attr(windows, path = "windows/no_failover.rs")]
mod service;
mod settings;
mod socket;
mod values;
mod vault;
#[cfg(windows)]
mod windows;

use std::process::ExitCode;

pub use self::{arguments::Arguments, service::run_if_guard};

/// Creates a runtime for [`run`].
pub fn runtime() -> std::io::Result<tokio::runtime::Runtime> {
    tokio::runtime::Builder::new_multi_thread()
        // The agent is idle most of the time.
        .worker_threads(2)
        .enable_all()
        .build()
}

/// Runs the command, prints its error if it fails, and returns the exit code.
pub async fn run(arguments: Arguments) -> ExitCode {
    match command::run(arguments).await {
        Ok(code) => code,
        Err(error) => {
            error.print();
            error.exit_code()
        }
    }
}
