//! `completion`: scripts with which a shell completes commands, options and keys.
//!
//! The script runs `kvctl` for each completion. Keys come from the cluster of the default context.

use std::{collections::BTreeSet, ffi::OsStr, time::Duration};

use clap_complete::{
    ArgValueCompleter, CompletionCandidate, Shell,
    env::{CompleteEnv, Shells},
};
use holdfast_client::{Client, ClientOptions, Consistency, KeyRange, RangeOptions};

use crate::{arguments::Arguments, error::CommandError, session::Session};

/// Print a completion script for a shell to standard output
#[derive(Debug, clap::Args)]
pub(crate) struct Completion {
    /// Name of the shell
    shell: Shell,
}

impl Completion {
    pub(crate) fn run(self, session: &Session) -> Result<(), CommandError> {
        let name = self.shell.to_string();
        let shells = Shells::builtins();
        let shell = shells
            .completer(&name)
            .ok_or_else(|| CommandError::usage(format!("{name} is not supported")))?;
        let mut script = Vec::new();
        shell.write_registration(VARIABLE, PROGRAM, PROGRAM, PROGRAM, &mut script)?;
        session.output.bytes(&script)
    }
}

/// Answers a shell that asks for completions, and exits. Returns if none does.
pub fn complete_for_shell() {
    CompleteEnv::with_factory(|| with_keys(Arguments::command_line()))
        .var(VARIABLE)
        .bin(PROGRAM)
        .complete();
}

/// Completes keys wherever a command takes one.
fn with_keys(command: clap::Command) -> clap::Command {
    command
        .mut_args(|argument| match argument.get_id().as_str() {
            "key" | "prefix" | "prefix_option" => argument.add(ArgValueCompleter::new(keys)),
            _ => argument,
        })
        .mut_subcommands(with_keys)
}

/// Keys that begin with the typed text, up to the next `/`. None without a cluster: an error would disturb the shell.
fn keys(typed: &OsStr) -> Vec<CompletionCandidate> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build();
    let found = runtime
        .ok()
        .zip(typed.to_str())
        .and_then(|(runtime, typed)| {
            let found =
                runtime.block_on(async { tokio::time::timeout(TIMEOUT, find(typed)).await });
            found.ok()?
        });
    let found = found.unwrap_or_default().into_iter();
    found.map(CompletionCandidate::new).collect()
}

async fn find(typed: &str) -> Option<BTreeSet<String>> {
    let context = crate::default_context::Source::discover()
        .ok()?
        .load()
        .ok()?;
    let client = Client::with_options(&context, ClientOptions::default())
        .await
        .ok()?;
    let options = RangeOptions {
        keys_only: true,
        limit: MAX_KEYS,
        consistency: Consistency::Local,
        ..RangeOptions::default()
    };
    let page = client.range(KeyRange::prefix(typed), options).await.ok()?;
    let keys = page.entries.iter().map(|entry| entry.key.to_string());
    Some(
        keys.map(|key| up_to_next_level(&key, typed.len()))
            .collect(),
    )
}

fn up_to_next_level(key: &str, typed: usize) -> String {
    let rest = key.get(typed..).unwrap_or_default();
    match rest.find('/') {
        Some(at) => key[..=typed + at].to_owned(),
        None => key.to_owned(),
    }
}

const PROGRAM: &str = "kvctl";
/// Set by the script.
const VARIABLE: &str = "KVCTL_COMPLETE";
const TIMEOUT: Duration = Duration::from_secs(1);
const MAX_KEYS: u64 = 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_are_completed_level_by_level() {
        assert_eq!(up_to_next_level("billing/db/host", 4), "billing/");
        assert_eq!(up_to_next_level("billing/db/host", 8), "billing/db/");
        assert_eq!(up_to_next_level("billing/db/host", 11), "billing/db/host");
    }

    #[test]
    fn commands_with_a_key_complete_it() {
        let command = with_keys(Arguments::command_line());
        let get = command.find_subcommand("get").unwrap();
        let key = get
            .get_arguments()
            .find(|argument| argument.get_id() == "key");
        assert!(key.unwrap().get::<ArgValueCompleter>().is_some());
    }
}
