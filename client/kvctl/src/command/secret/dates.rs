//! The dates that `secret list` and the console show beside a secret.

use holdfast_client::{Client, Entry, ReadError, Timestamp};
use serde::Serialize;

use crate::convert::time;

/// What is ahead for a secret. Its fields are those of the JSON output.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Dates {
    pub(crate) expires_at: Option<Timestamp>,
    pub(crate) next_rotation_at: Option<Timestamp>,
}

impl Dates {
    /// The dates of present secrets, in their order.
    pub(crate) async fn of(client: &Client, secrets: &[Entry]) -> Result<Vec<Self>, ReadError> {
        if secrets.is_empty() {
            return Ok(Vec::new());
        }
        let expiries = client.secrets().expiries(secrets).await?;
        let rotated = client.secrets().rotated(folder_of(secrets)).await?;
        let dates = secrets
            .iter()
            .zip(expiries)
            .map(|(secret, expires_at)| Self {
                expires_at,
                next_rotation_at: rotated.get(&secret.key).and_then(|at| Some((*at)?.into())),
            });
        Ok(dates.collect())
    }
}

/// The longest folder that has all these keys, which are in order.
fn folder_of(secrets: &[Entry]) -> &str {
    let [first, last] = [secrets.first(), secrets.last()]
        .map(|it| it.and_then(|it| it.key.as_str()).unwrap_or_default());
    let mut folders = first.rmatch_indices('/').map(|(slash, _)| &first[..=slash]);
    folders
        .find(|folder| last.starts_with(folder))
        .unwrap_or_default()
}

/// A date in a table; empty: none.
pub(crate) fn cell(at: Option<Timestamp>) -> String {
    at.map(time::short).unwrap_or_default()
}
