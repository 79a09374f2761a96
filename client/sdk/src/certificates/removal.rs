//! The writes of one call that removes parts of a certificate.
//!
//! Most errors say that nothing was written. So once a write has removed something, every failure is `Unknown`.

use std::time::Duration;

use holdfast_proto::{Key, KeyRange, v1};

use crate::{Client, DeleteOptions, DestroyOptions, Reason, WriteError};

pub(super) struct Removal<'a> {
    client: &'a Client,
    note: &'a str,
    removed: u64,
}

impl<'a> Removal<'a> {
    pub(super) fn new(client: &'a Client, note: &'a str) -> Self {
        Self {
            client,
            note,
            removed: 0,
        }
    }

    /// The number of keys deleted, and of versions destroyed.
    pub(super) fn removed(&self) -> u64 {
        self.removed
    }

    /// Destroys all versions that are left of a private key.
    pub(super) async fn destroy_key(&mut self, key: Key) -> Result<(), WriteError> {
        let options = DestroyOptions {
            note: self.note.to_owned(),
            ..DestroyOptions::default()
        };
        let secrets = self.client.secrets();
        match secrets
            .destroy_with(key, options, v1::Intent::Deliberate)
            .await
        {
            Err(WriteError::Refused {
                reason: Reason::KeyMissing,
                ..
            }) => Ok(()),
            destroyed => self.count(destroyed),
        }
    }

    pub(super) async fn delete(&mut self, range: KeyRange) -> Result<(), WriteError> {
        let options = DeleteOptions {
            note: self.note.to_owned(),
            ..DeleteOptions::default()
        };
        let deleted = self.client.delete_range(range, options).await;
        self.count(deleted.map(|it| it.deleted))
    }

    fn count(&mut self, result: Result<u64, WriteError>) -> Result<(), WriteError> {
        match result {
            Ok(count) => {
                self.removed += count;
                Ok(())
            }
            Err(error) if self.removed == 0 => Err(error),
            Err(error) => Err(unfinished(error)),
        }
    }
}

fn unfinished(error: WriteError) -> WriteError {
    let (waited, cause) = match error {
        WriteError::Unknown { waited, last } | WriteError::Unreachable { waited, last } => {
            (waited, last)
        }
        WriteError::Refused { message, .. }
        | WriteError::Unauthorized { message }
        | WriteError::Denied { message }
        | WriteError::Invalid { message } => (Duration::ZERO, message),
        conflict @ WriteError::Conflict { .. } => (Duration::ZERO, conflict.to_string()),
    };
    WriteError::Unknown {
        waited,
        last: format!(
            "a part of the certificate was removed, and then a further write failed: {cause}"
        ),
    }
}
