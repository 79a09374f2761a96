//! Runs the program that puts a secret to use. It gets the secret on standard input, without a newline.

use std::{fs::File, process::Stdio, time::Duration};

use holdfast_client::{Key, Secret};
use holdfast_model::escrow;
use tokio::{io::AsyncReadExt as _, process::Command};
use zeroize::Zeroizing;

use super::EscrowError;
use crate::{reconcile::hook::program, settings::EscrowSettings};

/// The program inherits `lock`, and so holds it if the agent is killed.
pub(super) async fn run(
    settings: &EscrowSettings,
    key: &Key,
    secret: &Secret,
    lock: File,
) -> Result<(), EscrowError> {
    let [name, arguments @ ..] = &settings.exec[..] else {
        // The settings were validated when they were loaded.
        return Ok(());
    };
    let [_, _, id] = escrow::parts(key.as_bytes()).unwrap_or_default();
    let mut command = Command::new(name);
    command
        .args(arguments)
        .env("HOLDFAST_ESCROW_KEY", key.to_string())
        .env("HOLDFAST_ESCROW_ID", id)
        .stdin(Stdio::piped())
        .stdout(Stdio::null())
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
    let Err(error) = ended else {
        return Ok(());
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
    for group in secret.text().unwrap_or_default().split('-') {
        text = text.replace(group, "*");
    }
    text
}

/// Says if the program does not exist.
pub(crate) fn check(settings: &EscrowSettings) -> Option<String> {
    let name = settings.exec.first()?;
    (!holdfast_os::is_program(name)).then(|| {
        format!(
            "{}.exec: {name} is not an executable file; install it, or give its full path",
            settings.table()
        )
    })
}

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
