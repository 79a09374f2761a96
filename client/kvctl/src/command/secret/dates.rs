//! The dates that `secret list` and the console show beside a secret.

use holdfast_client::{Client, Entry, ReadError, Timestamp};
use serde::Serialize;

use crate::convert::time;

/// What is ahead for a secret. Its fields are those of the JSON output.
#[derive(Clone, Copy, Debug, Default, Serialize)]
pub(crate) struct Dates {
    pub(crate) expires_at: Option<Timestamp>,
}

impl Dates {
    /// The dates of present secrets, in their order.
    pub(crate) async fn of(client: &Client, secrets: &[Entry]) -> Result<Vec<Self>, ReadError> {
        let expiries = client.secrets().expiries(secrets).await?;
        let dates = expiries.into_iter().map(|expires_at| Self { expires_at });
        Ok(dates.collect())
    }
}

/// A date in a table; empty: none.
pub(crate) fn cell(at: Option<Timestamp>) -> String {
    at.map(time::short).unwrap_or_default()
}
