//! Runs the programs that put a secret to use and that check it. Only the first gets the secret: on standard input, without
//! a newline.

use std::{fs::File, io::Read as _, process::Stdio, time::Duration};

use holdfast_client::{Key, Secret};
use holdfast_model::escrow;
use holdfast_proto::v1::EscrowCheck;
use tokio::io::AsyncReadExt as _;
use zeroize::Zeroizing;

use super::EscrowError;
use crate::{
    reconcile::hook::{HookError, program},
    settings::{EscrowSettings, SecretFormat},
};

/// Puts a secret to use in place of the one with this `protector`. Returns the new one that the program has printed, if any.
pub(super) async fn apply(
    settings: &EscrowSettings,
    key: &Key,
    protector: &str,
    secret: &Secret,
    lock: File,
) -> Result<String, EscrowError> {
    let output = run(&settings.exec, settings, key, protector, secret, lock).await?;
    let lines = output
        .rsplit(|byte| *byte == b'\n')
        .flat_map(str::from_utf8);
    let printed = lines.filter_map(escrow::protector_in).next();
    if printed.is_none() && settings.format == SecretFormat::Bitlocker {
        tracing::warn!(%key, "the program has printed no protector id, so a help desk finds this key only by its machine");
    }
    Ok(printed.unwrap_or_default())
}

/// Looks whether a secret is still in use.
pub(super) async fn verify(
    settings: &EscrowSettings,
    key: &Key,
    protector: &str,
    lock: File,
) -> Result<EscrowCheck, EscrowError> {
    let mut command = settings.check.clone();
    if command.is_empty() {
        let program = settings.exec.first().cloned().unwrap_or_default();
        let offers = tokio::task::spawn_blocking(move || offers_check(&program));
        if !offers.await.unwrap_or(false) {
            return Ok(EscrowCheck::Unspecified);
        }
        command.clone_from(&settings.exec);
        command.insert(1, "--check".to_owned());
    }
    match run(
        &command,
        settings,
        key,
        protector,
        &Secret::from(Vec::new()),
        lock,
    )
    .await
    {
        Ok(_) => Ok(EscrowCheck::Present),
        Err(EscrowError::Program(HookError::Failed {
            code: Some(GONE), ..
        })) => Ok(EscrowCheck::Gone),
        Err(error) => Err(EscrowError::Check(Box::new(error))),
    }
}

/// A program that does not say so might ignore the option, and put an empty secret to use.
fn offers_check(program: &str) -> bool {
    let mut start = Vec::new();
    let read = File::open(program).and_then(|file| file.take(4_096).read_to_end(&mut start));
    read.is_ok() && String::from_utf8_lossy(&start).contains(CHECK_MARK)
}

/// The program inherits `lock`, and so holds it if the agent is killed.
async fn run(
    command: &[String],
    settings: &EscrowSettings,
    key: &Key,
    protector: &str,
    secret: &Secret,
    lock: File,
) -> Result<Zeroizing<Vec<u8>>, EscrowError> {
    let [name, arguments @ ..] = command else {
        // The settings were validated when they were loaded.
        return Ok(Zeroizing::default());
    };
    let [_, _, id] = escrow::parts(key.as_bytes()).unwrap_or_default();
    // With a pipe, the agent also waits for the background processes that have it.
    let has_output = settings.format == SecretFormat::Bitlocker;
    let mut command = program::prepare(name, arguments)?;
    command
        .env("HOLDFAST_ESCROW_KEY", key.to_string())
        .env("HOLDFAST_ESCROW_ID", id)
        .env("HOLDFAST_ESCROW_PROTECTOR", protector)
        .stdin(Stdio::piped())
        .stdout(if has_output {
            Stdio::piped()
        } else {
            Stdio::null()
        })
        .stderr(Stdio::piped());
    let inherited = holdfast_os::inheritable_copy(&lock)?;
    let mut child = program::spawn(name, &mut command)?;
    drop(inherited);
    let errors = child.leader.stderr.take().map(|mut errors| {
        tokio::spawn(async move {
            let mut text = Zeroizing::new(Vec::new());
            drop(
                (&mut errors)
                    .take(MAX_ERROR_BYTES)
                    .read_to_end(&mut text)
                    .await,
            );
            drop(tokio::io::copy(&mut errors, &mut tokio::io::sink()).await);
            text
        })
    });
    let ended = program::wait(name, child, secret.expose(), settings.timeout.get()).await;
    // Also for what it has left running in the background.
    drop(lock.unlock());
    let error = match ended {
        Ok(output) => return Ok(output.into()),
        Err(error) => error,
    };
    if let Some(errors) = errors
        && let Ok(Ok(text)) = tokio::time::timeout(Duration::from_secs(1), errors).await
        && !text.is_empty()
    {
        tracing::warn!(
            program = name,
            output = without(secret, &text),
            "a program has failed"
        );
    }
    Err(error.into())
}

/// A program may repeat its input in an error, in whole or in part.
fn without(secret: &Secret, text: &[u8]) -> String {
    let is_cut = text.len() as u64 >= MAX_ERROR_BYTES;
    let text = String::from_utf8_lossy(text);
    // The last word of a cut text may be the beginning of the secret, which would not be recognised.
    let text = text.trim_end_matches(|character: char| is_cut && !character.is_whitespace());
    let mut text = text.trim().to_owned();
    for group in secret.text().unwrap_or_default().split_terminator('-') {
        text = text.replace(group, "*");
    }
    text
}

/// Says if a program does not exist.
pub(crate) fn check(settings: &EscrowSettings) -> Option<String> {
    let commands = [("exec", &settings.exec), ("check", &settings.check)];
    commands.into_iter().find_map(|(field, command)| {
        let name = command.first()?;
        holdfast_os::find_program(name).is_none().then(|| {
            format!(
                "{}.{field}: {name} is not an executable file; install it, or give its full path",
                settings.table()
            )
        })
    })
}

/// In the first lines of a script that has the option.
const CHECK_MARK: &str = "holdfast-escrow: --check";
/// The exit code of a check that has not found the secret.
const GONE: i32 = 3;
const MAX_ERROR_BYTES: u64 = 2_048;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_part_of_the_secret_stays_in_a_cut_error() {
        let secret = Secret::from(b"123456-789012".to_vec());
        let text = format!("{:>2048}", "wrong key 123456-789012, again 123456-789");
        assert_eq!(without(&secret, text.as_bytes()), "wrong key *-*, again");
    }
}
