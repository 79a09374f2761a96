//! Secrets that machines deposit, such as recovery keys of disks: below `escrow/MACHINE/`.
//!
//! `kvagent` deposits and replaces them. A help desk finds one with the capability `list` alone.
//!
//! ```no_run
//! use std::time::Duration;
//!
//! use holdfast_client::Client;
//!
//! # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
//! for deposit in client.escrow().find("pc-17").await? {
//!     println!("{} is {}", deposit.key, deposit.state.as_str());
//! }
//! for problem in client.escrow().report(Duration::from_secs(365 * 86_400)).await? {
//!     println!("{}: {}", problem.machine, problem.kind.as_str());
//! }
//! # Ok(()) }
//! ```

mod deposit;
mod report;

use holdfast_model::escrow::{self, ACTIVE, FOLDER, NOTE};
use holdfast_proto::{Key, KeyRange, access::Capability};

pub use self::{
    deposit::{Deposit, DepositState},
    report::{EscrowProblem, ProblemKind},
};
use crate::{
    Client, Expected, PutOptions, RangeOptions, ReadError, Secret, SecretPutOptions, WriteError,
};

/// Deposits and finds secrets of machines. Created by [`Client::escrow`].
#[derive(Clone, Debug)]
pub struct EscrowClient {
    client: Client,
}

impl Client {
    /// Deposits and finds secrets of machines.
    pub fn escrow(&self) -> EscrowClient {
        EscrowClient {
            client: self.clone(),
        }
    }
}

impl EscrowClient {
    /// Stores a new secret at `escrow/MACHINE/NAME/ID`. Put it to use only after this has succeeded, then
    /// [confirm](Self::confirm) it. Repeating it is harmless, so a key must never be used for another secret.
    pub async fn deposit(&self, key: &Key, secret: Secret) -> Result<(), WriteError> {
        let options = SecretPutOptions {
            expected: Some(Expected::Absent),
            note: NOTE.to_owned(),
            ..SecretPutOptions::default()
        };
        once(
            self.client
                .secrets()
                .put_with(key.clone(), secret, options)
                .await,
        )
    }

    /// Says that a deposited secret is in use, in place of the earlier ones of its name.
    pub async fn confirm(&self, key: &Key) -> Result<(), WriteError> {
        let options = PutOptions {
            expected: Some(Expected::Absent),
            ..PutOptions::default()
        };
        let marker = String::from_utf8_lossy(key.as_bytes()).into_owned() + ACTIVE;
        once(self.client.put_with(marker, true, options).await)
    }

    /// The deposits of one machine, by name and then newest first, and the revision of the store.
    pub async fn of_machine(&self, machine: &str) -> Result<(Vec<Deposit>, u64), ReadError> {
        self.read(vec![KeyRange::prefix(escrow::folder_of(machine))])
            .await
    }

    /// The deposits of the machine with this name. Otherwise those whose id begins with the text or whose machine's name
    /// contains it, in any case. Searches what this client may list.
    pub async fn find(&self, text: &str) -> Result<Vec<Deposit>, ReadError> {
        let (access, text) = (self.client.access(), text.trim());
        let own = access
            .allowed(Capability::List, escrow::folder_of(text))
            .await?;
        let (deposits, _) = self.read(own).await?;
        if !deposits.is_empty() {
            return Ok(deposits);
        }
        let mut ranges = access.allowed(Capability::List, FOLDER).await?;
        if ranges.is_empty() {
            // For the server's explanation.
            ranges.push(FOLDER.into());
        }
        let (mut deposits, _) = self.read(ranges).await?;
        let text = text.to_lowercase();
        deposits.retain(|one| one.has_id(&text) || one.machine.to_lowercase().contains(&text));
        Ok(deposits)
    }

    async fn read(&self, ranges: Vec<KeyRange>) -> Result<(Vec<Deposit>, u64), ReadError> {
        let (mut entries, mut revision) = (Vec::new(), 0);
        for range in ranges {
            let options = RangeOptions {
                keys_only: true,
                ..RangeOptions::default()
            };
            let page = self.client.range_all(range, options).await?;
            revision = page.revision;
            entries.extend(page.entries);
        }
        Ok((deposit::all(&entries), revision))
    }
}

/// A key that exists was written by an earlier attempt.
fn once<T>(written: Result<T, WriteError>) -> Result<(), WriteError> {
    match written {
        Ok(_) | Err(WriteError::Conflict { .. }) => Ok(()),
        Err(error) => Err(error),
    }
}
