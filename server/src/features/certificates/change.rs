//! Writes plaintext and secrets in one revision.

use std::{sync::Arc, time::Instant};

use holdfast_core::State;
use holdfast_kernel::{
    admission::{self, Actor, Write},
    api::{range_write::plain_put, transaction},
    context::{NodeContext, deadline::pause},
    keyring::envelopes::{self, OPENS_SOON},
    status::{Reason, reused_request_id},
};
use holdfast_model::certificate::{CertificateName, CertificatePart};
use holdfast_proto::{
    Key, KeyRange, Revision, Value,
    log::v1::reply,
    v1::{self, compare::Target, operation::Operation as Kind},
};
use holdfast_seal::SecretBytes;
use tonic::Status;

use super::stored;

/// Puts and deletions that apply only if some certificates have not changed since they were planned.
pub(crate) struct Change {
    unchanged: Vec<v1::Compare>,
    puts: Vec<(Key, Value)>,
    secrets: Vec<(Key, SecretBytes)>,
    deletions: Vec<Key>,
    /// For the caller.
    pub(crate) warnings: Vec<String>,
    /// Whether the caller gets a signing request instead of a certificate.
    pub(crate) is_request: bool,
    /// Whether it approves other settings for renewals, which needs the right to issue.
    pub(crate) approves: bool,
    /// The revision that has already stored what the caller asks for. Such a change is empty, and is not committed.
    pub(crate) in_force_since: Option<Revision>,
}

/// Who makes a change, and why.
#[derive(Clone)]
pub(crate) struct Origin {
    pub(crate) request: Option<v1::RequestId>,
    pub(crate) actor: Actor,
    pub(crate) note: String,
}

impl Change {
    /// An empty change of a certificate.
    pub(crate) fn new(state: &State, name: &CertificateName) -> Self {
        let mut change = Self::within(state, name.range());
        // The first condition holds for a certificate that was deleted, which must not return.
        change.requires_same(state, &name.key(CertificatePart::Settings));
        change
    }

    /// An empty change that requires that no key of a range was written.
    pub(crate) fn within(state: &State, range: KeyRange) -> Self {
        Self {
            unchanged: vec![transaction::nothing_newer(&range, state.revision())],
            puts: Vec::new(),
            secrets: Vec::new(),
            deletions: Vec::new(),
            warnings: Vec::new(),
            is_request: false,
            approves: false,
            in_force_since: None,
        }
    }

    /// Also requires that this key has not changed.
    pub(crate) fn requires_same(&mut self, state: &State, key: &Key) {
        let modified = Target::Modified(stored::revision(state, key));
        self.unchanged.push(transaction::has(key, modified));
    }

    /// Puts a value. A later one for the same key replaces it.
    pub(crate) fn put(&mut self, key: Key, value: Value) {
        self.puts.retain(|(other, _)| *other != key);
        self.puts.push((key, value));
    }

    pub(crate) fn put_secret(&mut self, key: Key, secret: SecretBytes) {
        self.secrets.push((key, secret));
    }

    /// Deletes a key if it exists.
    pub(crate) fn delete(&mut self, state: &State, key: Key) {
        if state.get(key.as_bytes()).is_some() {
            self.deletions.push(key);
        }
    }

    /// Applies everything in one revision. `None` if something changed in the meantime, so that the change
    /// has to be planned again.
    pub(crate) async fn commit(
        &self,
        context: &Arc<NodeContext>,
        origin: &Origin,
        deadline: Instant,
    ) -> Result<Option<Revision>, Status> {
        let patience = deadline.min(Instant::now() + OPENS_SOON);
        loop {
            let sealed = self.seal(context);
            let operations = match sealed {
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    pause(patience, status).await?;
                    continue;
                }
                sealed => sealed?,
            };
            let change = admission::Change::Transact(v1::Transaction {
                compare: self.unchanged.clone(),
                then: operations,
                otherwise: Vec::new(),
            });
            let write = Write {
                request: origin.request.clone(),
                note: origin.note.clone(),
                ..Write::new(origin.actor.clone(), change)
            };
            let reply = match context.write(write, deadline).await.map_err(Status::from) {
                // A new epoch started after the secrets were encrypted. Nothing remains of this attempt.
                Err(status) if Reason::Reseal.is_of(&status) => {
                    pause(deadline, status).await?;
                    context.barrier(deadline).await?;
                    continue;
                }
                reply => reply?.into_wire(),
            };
            let Some(reply::Body::Transact(result)) = reply.body else {
                return Err(reused_request_id());
            };
            return Ok(Revision::new(reply.revision).filter(|_| result.succeeded));
        }
    }

    fn seal(&self, context: &NodeContext) -> Result<Vec<v1::Operation>, Status> {
        let state = context.replica.store().view();
        let mut operations = Vec::new();
        for (key, value) in &self.puts {
            operations.push(Kind::Put(plain_put(key, value.clone())));
        }
        for (key, secret) in &self.secrets {
            let put = envelopes::seal(&context.keys, &state, key, secret)?;
            operations.push(Kind::Put(put));
        }
        operations.extend(self.deletions.iter().map(transaction::delete));
        Ok(operations.into_iter().map(transaction::step).collect())
    }
}
