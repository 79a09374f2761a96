//! Progress of a keyring rotation: how many secret versions use the newest epoch.
//!
//! The numbers come from the cluster, so every client sees the same progress.

use std::time::{Duration, Instant};

use holdfast_client::{Client, KeyringStatus, ReadError};

use crate::{convert::text::count, error::CommandError, progress, session::Session, signals};

/// Why following a rotation ended.
pub(super) enum Followed {
    /// Every version uses the newest epoch.
    Complete(KeyringStatus),
    /// The user interrupted; the rotation continues.
    Interrupted,
}

/// Shows the progress until every version uses the newest epoch, which is at least `epoch`, or until Ctrl-C.
/// Retries while the cluster does not respond, up to the timeout.
pub(super) async fn follow(
    session: &Session,
    client: &Client,
    epoch: u64,
) -> Result<Followed, CommandError> {
    let bar = progress::bar(session, None, "versions");
    let keyring = client.keyring();
    let mut signals = signals::listen()?;
    let mut last_response = Instant::now();
    loop {
        let asked = tokio::select! {
            asked = keyring.status() => asked,
            _ = signals.received() => {
                bar.abandon();
                return Ok(Followed::Interrupted);
            }
        };
        match asked {
            Ok(status) => {
                last_response = Instant::now();
                bar.set_length(status.secrets);
                bar.set_position(status.rewrapped);
                bar.set_message(format!("epoch {}", status.epoch));
                if status.epoch >= epoch && !status.is_rotating() {
                    bar.finish_and_clear();
                    return Ok(Followed::Complete(status));
                }
            }
            Err(error @ ReadError::Unreachable { .. }) => {
                if last_response.elapsed() >= session.common.timeout {
                    bar.abandon();
                    let failure = CommandError::from(error);
                    return Err(
                        failure.context("the rotation continues, but its progress is unknown")
                    );
                }
                bar.set_message("no response");
            }
            Err(error) => {
                bar.abandon();
                return Err(error.into());
            }
        }
        tokio::select! {
            () = tokio::time::sleep(POLL_INTERVAL) => {}
            _ = signals.received() => {
                bar.abandon();
                return Ok(Followed::Interrupted);
            }
        }
    }
}

/// The message after a complete rotation.
pub(super) fn complete(status: &KeyringStatus) -> String {
    format!(
        "{} encrypted under epoch {}",
        count(status.secrets, "version"),
        status.epoch
    )
}

const POLL_INTERVAL: Duration = Duration::from_millis(200);
