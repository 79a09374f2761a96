//! The parts of an import that fit one transaction each.

use holdfast_model::layer::describes_import;
use holdfast_proto::v1;
use prost::Message as _;

use super::Change;
use crate::{
    Client, Condition, Key, KeyRange, Operation, Relation, Secret, Target, Transacted, Transaction,
    WriteError, kv::rollback::BATCHES_TIMEOUT, limits, transport::attempt::Attempt,
};

/// The changes of one revision.
#[derive(Default)]
pub(super) struct Batch<'a> {
    pub(super) changes: Vec<&'a Change>,
    pub(super) secrets: Vec<&'a (Key, Secret)>,
    bytes: usize,
}

enum Item<'a> {
    Plain(&'a Change),
    Secret(&'a (Key, Secret)),
}

impl<'a> Batch<'a> {
    /// In the order of the keys, which keeps a password near its host. The origin is first, for an import that is resumed.
    pub(super) fn divide(
        changes: impl Iterator<Item = &'a Change>,
        secrets: &'a [(Key, Secret)],
    ) -> Vec<Self> {
        let changes = changes.map(|change| (&change.key, change.bytes(), Item::Plain(change)));
        let secrets = secrets.iter().map(|pair @ (key, secret)| {
            let size = secret.expose().len();
            (
                key,
                2 * key.as_bytes().len() + size + size / 16 + SEAL_BYTES,
                Item::Secret(pair),
            )
        });
        let mut items: Vec<_> = changes.chain(secrets).collect();
        items.sort_by_key(|(key, ..)| (!describes_import(key.as_bytes()), *key));
        let (mut batches, mut batch) = (Vec::new(), Self::default());
        for (_, bytes, item) in items {
            let is_full =
                batch.changes.len() + batch.secrets.len() == limits::TRANSACTION_OPERATIONS;
            if is_full || (batch.bytes > 0 && batch.bytes + bytes > limits::BATCH_BYTES) {
                batches.push(std::mem::take(&mut batch));
            }
            batch.bytes += bytes;
            match item {
                Item::Plain(change) => batch.changes.push(change),
                Item::Secret(pair) => batch.secrets.push(pair),
            }
        }
        batches.extend((batch.bytes > 0).then_some(batch));
        batches
    }

    /// Fails as the batches would, without writing them. Each request starts from the current state.
    pub(super) async fn check(mut batches: &[Self], client: &Client) -> Result<(), WriteError> {
        // An agent allows previews only to operators.
        if client.preview(Transaction::new()).await.is_err() {
            return Ok(());
        }
        while !batches.is_empty() {
            let (mut request, mut bytes) = (v1::CheckRequest::default(), 0);
            request.encrypt_overrides = client.encrypts_overrides;
            while bytes < limits::MESSAGE_BYTES - 2 * limits::REQUEST_BYTES
                && let Some(batch) = batches.split_off_first()
            {
                bytes += batch.bytes;
                request.batches.push(v1::TransactRequest {
                    transaction: Some(batch.transaction().into_wire()),
                    ignore_schemas: client.ignores_schemas,
                    ..v1::TransactRequest::default()
                });
            }
            let mut call = client.read_call().carrying(request.encoded_len());
            call.timeout = call.timeout.max(BATCHES_TIMEOUT);
            let rpc = async |attempt: Attempt, request| attempt.kv().check(request).await;
            client.send(call, &request, rpc).await?;
        }
        Ok(())
    }

    pub(super) fn transaction(&self) -> Transaction {
        let puts = self
            .secrets
            .iter()
            .map(|(key, secret)| Operation::put_secret(key, secret.clone()));
        puts.fold(self.without_secrets(), Transaction::then)
    }

    pub(super) async fn write(
        &self,
        client: &Client,
        note: &str,
    ) -> Result<Transacted, WriteError> {
        let plain = self.without_secrets();
        if self.secrets.is_empty() {
            return client.transact(plain, note).await;
        }
        let secrets = self.secrets.iter().copied().cloned().collect();
        client
            .secrets()
            .transact(plain, secrets, note.to_owned())
            .await
    }

    fn without_secrets(&self) -> Transaction {
        // A put would detach a key that has got a lease since planning.
        let unleased = self.secrets.iter().map(|(key, _)| {
            Condition::new(KeyRange::single(key), Relation::Equal, Target::Lease(0))
        });
        let transaction = unleased.fold(Transaction::new(), Transaction::when);
        self.changes
            .iter()
            .fold(transaction, |transaction, change| {
                transaction
                    .when(change.condition())
                    .then(change.operation())
            })
    }
}

/// What encryption adds to a secret at most, besides the padding of large ones.
const SEAL_BYTES: usize = 768;
