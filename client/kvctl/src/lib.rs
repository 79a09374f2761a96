//! `kvctl`, the command line of Holdfast.
//!
//! * `arguments`: global options, other spellings, and the help.
//! * `command`: the commands, grouped by subject. Each parses its arguments, calls the SDK and prints the
//!   response; anything that the SDK can do belongs there.
//! * `console`: the same subjects in a browser.
//! * `etcd`: copies the keys of a running etcd.
//! * `session`: from a context file to a connected client.
//! * `default_context`: the context without `--context`, also that of root on a node.
//! * `selection`: the keys that a prefix selects.
//! * `output`: results on standard output, messages on standard error.
//! * `plan`: the plan of a file or a copy, with its refusals and warnings.
//! * `schemas`: what services expect of a key.
//! * `new_password`: the question about one value that looks like a secret.
//! * `plain_write`: the checks before one plain value is written.
//! * `similar_keys`: other spellings of a key.
//! * `renewal`: the certificate of the context in use.
//! * `prompt` and `plaintext`: secrets on their way in and out, in buffers that are wiped.
//! * `convert`: values, entries, times and durations as text and JSON. The JSON structure is stable and
//!   documented in `docs/reference/json.md`.
//! * `error`: messages and exit codes.
//! * `signals`: those that ask this process to stop.
//!
//! Secrets never appear in errors, argument lists, the environment or temporary files.
//!
//! Exit codes: 0 success; 1 failed or rejected; 2 invalid usage; 3 the outcome of a write is unknown;
//! 4 no server responded, or there is no quorum. `lock` exits with the code of its command.

#![cfg_attr(not(test), warn(clippy::disallowed_methods))]

mod arguments;
mod command;
mod console;
mod convert;
mod default_context;
mod error;
mod etcd;
#[cfg(unix)]
mod leased_command;
mod new_password;
mod output;
mod plain_write;
mod plaintext;
mod plan;
mod progress;
mod prompt;
mod remarks;
mod renewal;
mod report;
mod schemas;
mod selection;
mod session;
mod signals;
mod similar_keys;

use std::process::ExitCode;

pub use arguments::Arguments;
pub use command::{completion::complete_for_shell, lock::run_if_guard};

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
