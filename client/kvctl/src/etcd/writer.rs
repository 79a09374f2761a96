//! Writes to Holdfast, in conditional transactions.

use bytes::Bytes;
use holdfast_client::{Client, Condition, Key, Operation, Revision, Transaction, Value, limits};

use crate::error::CommandError;

/// Collects writes until a transaction is full.
pub(super) struct Writer {
    client: Client,
    note: String,
    pending: Vec<Write>,
    size: TransactionSize,
    pub(super) written: Counts,
}

pub(super) struct Write {
    pub(super) key: Key,
    /// `None` deletes the key.
    pub(super) value: Option<Bytes>,
    /// The revision of the version to replace; `None`: the key must not exist.
    pub(super) expected: Option<Revision>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) added: u64,
    pub(super) changed: u64,
    pub(super) deleted: u64,
}

/// An upper bound for the size of a transaction.
#[derive(Clone, Copy, Default)]
pub(super) struct TransactionSize {
    operations: usize,
    bytes: usize,
}

impl Writer {
    pub(super) fn new(client: Client, note: String) -> Self {
        Self {
            client,
            note,
            pending: Vec::new(),
            size: TransactionSize::default(),
            written: Counts::default(),
        }
    }

    pub(super) async fn push(&mut self, write: Write) -> Result<(), CommandError> {
        let (key, value) = (
            write.key.as_bytes(),
            write.value.as_deref().unwrap_or_default(),
        );
        if !self.size.with(key, value).fits() {
            self.flush().await?;
        }
        self.size = self.size.with(key, value);
        self.pending.push(write);
        Ok(())
    }

    pub(super) async fn flush(&mut self) -> Result<(), CommandError> {
        let writes = std::mem::take(&mut self.pending);
        self.size = TransactionSize::default();
        let (Some(first), Some(last)) = (writes.first(), writes.last()) else {
            return Ok(());
        };
        let stopped = || {
            format!(
                "the import stopped at the keys from {} to {}",
                first.key, last.key
            )
        };
        let transaction = writes
            .iter()
            .fold(Transaction::new(), |transaction, write| {
                transaction.when(write.condition()).then(write.operation())
            });
        let result = self.client.transact(transaction, &self.note).await;
        let result = result.map_err(|error| CommandError::from(error).context(stopped()))?;
        if !result.succeeded {
            return Err(CommandError::failed(format!(
                "{}: another client changed one of them in Holdfast; stop it and run the import again",
                stopped()
            )));
        }
        for write in &writes {
            self.written.record(write);
        }
        Ok(())
    }
}

impl Write {
    fn condition(&self) -> Condition {
        match self.expected {
            Some(revision) => Condition::modified_at(&self.key, revision),
            None => Condition::absent(&self.key),
        }
    }

    fn operation(&self) -> Operation {
        match &self.value {
            Some(value) => Operation::put(&self.key, Value::Bytes(value.clone())),
            None => Operation::delete(&self.key),
        }
    }
}

impl Counts {
    pub(super) fn record(&mut self, write: &Write) {
        match (&write.value, write.expected) {
            (Some(_), None) => self.added += 1,
            (Some(_), Some(_)) => self.changed += 1,
            (None, _) => self.deleted += 1,
        }
    }
}

impl TransactionSize {
    /// The size with one more write. Its key is also in the condition.
    pub(super) fn with(self, key: &[u8], value: &[u8]) -> Self {
        Self {
            operations: self.operations + 1,
            bytes: self.bytes + 2 * key.len() + value.len(),
        }
    }

    pub(super) fn fits(self) -> bool {
        self.operations <= limits::TRANSACTION_OPERATIONS && self.bytes <= limits::BATCH_BYTES
    }
}
