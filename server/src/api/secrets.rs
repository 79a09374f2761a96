//! `holdfast.v1.Secrets`: encrypts secrets before they are proposed, and decrypts them for a caller.
//!
//! Raft, the log, snapshots and other nodes see only ciphertext. A put is encrypted for its future
//! version and the newest epoch; if either has changed when it is applied, it is refused and encrypted
//! again. Each reveal is in the audit log before it is answered.

mod folder;

use std::{sync::Arc, time::Instant};

use holdfast_core::{Reply, State, ValueLocation, VersionId, VersionMeta};
use holdfast_kernel::{
    access::{Caller, Permit},
    admission::{Actor, Change, Failure, Write},
    api::{convert, history},
    audit::{Entry, action},
    context::{
        NodeContext,
        deadline::{self, pause},
    },
    keyring::envelopes::{self, OPENS_SOON},
    status::{Reason, invalid},
};
use holdfast_model::certificate;
use holdfast_proto::{
    Key, Revision, Value, limits,
    log::v1::{self as log, reply},
    v1::{self, secrets_server::Secrets},
};
use holdfast_seal::{SecretBytes, envelope};
use tonic::{Request, Response, Status};

use crate::{api::kv, features::certificates::copies};

/// Implements `holdfast.v1.Secrets`.
pub(crate) struct SecretsService {
    context: Arc<NodeContext>,
}

impl SecretsService {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }
}

#[tonic::async_trait]
impl Secrets for SecretsService {
    async fn put(
        &self,
        request: Request<v1::SecretPutRequest>,
    ) -> Result<Response<v1::SecretPutResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let caller = Caller::of(&request);
        let mut request = request.into_inner();
        let (key, plaintext) = parse(request.key.clone(), std::mem::take(&mut request.plaintext))?;
        let check = |state: &State, permit: &Permit| {
            permit.create(key.as_bytes())?;
            permit.use_lease(state, request.lease)
        };
        self.context.permit(&caller, deadline, check).await?;
        let mut version = 0;
        let write = |mut sealed: Vec<v1::PutOperation>| {
            let sealed = sealed.remove(0);
            version = sealed.seal.as_ref().map_or(0, |seal| seal.version);
            let put = log::Put {
                put: Some(v1::PutOperation {
                    lease: request.lease,
                    ..sealed
                }),
                expected: request.expected,
            };
            Write {
                request: request.request.clone(),
                note: request.note.clone(),
                ignores_schemas: request.ignore_schemas,
                ..Write::new(Actor::Client(caller.clone()), Change::Put(put))
            }
        };
        let reply = self
            .write(&[(key.clone(), plaintext)], deadline, write)
            .await?;
        let revision = reply.revision;
        // A repeated request receives its first result, for another version.
        let made = Revision::new(revision).and_then(|revision| {
            self.context
                .read(|state| state.sealed_version(key.as_bytes(), revision))
        });
        Ok(Response::new(v1::SecretPutResponse {
            header: self.context.header(revision),
            revision,
            version: made.map_or(version, |made| made.version),
        }))
    }

    async fn transact(
        &self,
        request: Request<v1::SecretTransactRequest>,
    ) -> Result<Response<v1::TransactResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let caller = Caller::of(&request);
        let request = request.into_inner();
        let plain = request.plain.unwrap_or_default();
        let transaction = plain.transaction.unwrap_or_default();
        kv::refuse_sealed(&transaction)?;
        if request.secrets.len() > limits::TRANSACTION_OPERATIONS {
            let why = format!(
                "a transaction has at most {} operations",
                limits::TRANSACTION_OPERATIONS
            );
            return Err(Reason::TooMany.status(why));
        }
        let secrets = request
            .secrets
            .into_iter()
            .map(|secret| parse(secret.key, secret.plaintext));
        let secrets: Vec<_> = secrets.collect::<Result<_, _>>()?;
        let check = |_: &State, permit: &Permit| {
            secrets
                .iter()
                .try_for_each(|(key, _)| permit.write(key.as_bytes()))
        };
        self.context.permit(&caller, deadline, check).await?;
        let write = |sealed: Vec<v1::PutOperation>| {
            let mut transaction = transaction.clone();
            transaction
                .then
                .extend(sealed.into_iter().map(|put| v1::Operation {
                    operation: Some(v1::operation::Operation::Put(put)),
                }));
            Write {
                request: plain.request.clone(),
                note: plain.note.clone(),
                ignores_schemas: plain.ignore_schemas,
                ..Write::new(Actor::Client(caller.clone()), Change::Transact(transaction))
            }
        };
        let reply = self.write(&secrets, deadline, write).await?.into_wire();
        let Some(reply::Body::Transact(result)) = reply.body else {
            return Err(convert::unexpected());
        };
        Ok(Response::new(v1::TransactResponse {
            header: self.context.header(reply.revision),
            revision: reply.revision,
            result: Some(result),
        }))
    }

    async fn reveal(
        &self,
        request: Request<v1::RevealRequest>,
    ) -> Result<Response<v1::RevealResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let act = Entry::by_caller(Caller::of(&request).who(), action::REVEAL);
        let caller = Caller::of(&request);
        let request = request.into_inner();
        let key = convert::key(request.key)?;
        self.context.freshen(request.consistency, deadline).await?;
        let act = act.target(key.to_bytes()).reason(request.reason.clone());
        let reason = if request.reason_is_generated {
            ""
        } else {
            &request.reason
        };
        let decide = || {
            caller
                .permit_now(&self.context)
                .reveal(key.as_bytes(), reason)
        };
        let rule = match decide() {
            Ok(rule) => rule,
            // See [`NodeContext::permit`]: a lagging node never denies access on its own.
            Err(_) => {
                if !request.by_local_policy {
                    self.context.barrier(deadline).await?;
                }
                decide().map_err(|refusal| self.context.audit.note_failure(act.clone(), refusal))?
            }
        };
        if request.only_if_small && self.find(&key, request.revision)?.1.bytes > SMALL_BYTES {
            return Err(
                Reason::TooLarge.status(format!("{key} is large; reveal it without only_if_small"))
            );
        }
        let (entry, plaintext) = self
            .record_and_open(&key, request.revision, act.allowed(rule), deadline)
            .await?;
        Ok(Response::new(v1::RevealResponse {
            header: self.context.header_now(),
            plaintext: plaintext.into_exposed().into(),
            entry: Some(entry),
            reason_is_generated: request.reason_is_generated,
        }))
    }

    async fn reveal_folder(
        &self,
        request: Request<v1::RevealFolderRequest>,
    ) -> Result<Response<v1::RevealFolderResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        folder::reveal(self, request.into_inner(), &caller, deadline)
            .await
            .map(Response::new)
    }

    async fn destroy(
        &self,
        request: Request<v1::SecretDestroyRequest>,
    ) -> Result<Response<v1::SecretDestroyResponse>, Status> {
        let deadline = deadline::of(request.metadata());
        let caller = Caller::of(&request);
        let request = request.into_inner();
        let key = convert::key(request.key)?;
        let owner = certificate::of_part(&key).filter(|_| certificate::is_private_key(&key));
        let owner = owner.map(|(name, _)| name);
        let write = Write {
            request: request.request,
            note: request.note,
            ..Write::new(
                Actor::Client(caller),
                Change::Destroy(key, request.revision),
            )
        };
        let reply = self.context.write(write, deadline).await;
        // Also if nothing was left here, so that a repeated request completes an interrupted one.
        if let (Some(name), Ok(_) | Err(Failure::Refused(_))) = (owner, &reply) {
            self.context.barrier(deadline).await?;
            copies::destroy(&self.context, name.range(), deadline).await?;
        }
        let reply = reply?.into_wire();
        let destroyed = match reply.body {
            Some(reply::Body::Delete(result)) => result.deleted,
            _ => {
                return Err(invalid(
                    "this request id was already used for another kind of request",
                ));
            }
        };
        Ok(Response::new(v1::SecretDestroyResponse {
            header: self.context.header(reply.revision),
            destroyed,
        }))
    }
}

impl SecretsService {
    /// Encrypts secrets, and proposes what `write` makes of their puts.
    async fn write(
        &self,
        secrets: &[(Key, SecretBytes)],
        deadline: Instant,
        mut write: impl FnMut(Vec<v1::PutOperation>) -> Write,
    ) -> Result<Reply, Status> {
        let patience = deadline.min(Instant::now() + OPENS_SOON);
        let mut is_fresh = false;
        loop {
            let state = self.context.replica.store().view();
            let sealed = secrets.iter().map(|(key, plaintext)| {
                envelopes::seal(&self.context.keys, &state, key, plaintext)
            });
            let sealed = match sealed.collect() {
                Ok(sealed) => sealed,
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    pause(patience, status).await?;
                    continue;
                }
                // The recovery shares may have been verified at another node a moment ago.
                Err(status) if Reason::NoKeyring.is_of(&status) && !is_fresh => {
                    self.context.barrier(deadline).await?;
                    is_fresh = true;
                    continue;
                }
                Err(status) => return Err(status),
            };
            drop(state);
            match self
                .context
                .write(write(sealed), deadline)
                .await
                .map_err(Status::from)
            {
                // A key was written, or a new epoch started, after the secret was encrypted.
                Err(status) if Reason::Reseal.is_of(&status) => {
                    pause(deadline, status).await?;
                    self.context.barrier(deadline).await?;
                }
                result => return result,
            }
        }
    }

    /// Decrypts the version of a secret at a revision, after `act` is in the audit log.
    async fn record_and_open(
        &self,
        key: &Key,
        revision: u64,
        act: Entry,
        deadline: Instant,
    ) -> Result<(v1::Entry, SecretBytes), Status> {
        let (id, meta) = self.find(key, revision)?;
        let act = act.revision(id.revision.get());
        self.context.audit.record(act).await?;
        let payload = self.payload(&id).await?;
        let patience = deadline.min(Instant::now() + OPENS_SOON);
        let plaintext = loop {
            match self.open(&id, meta.version, &payload) {
                // A node opens a new epoch shortly after it started.
                Err(status) if Reason::KeyringClosed.is_of(&status) => {
                    pause(patience, status).await?
                }
                done => break done?,
            }
        };
        Ok((meta.to_wire(key), plaintext))
    }

    /// Returns the version of a secret at a revision, or the current one for 0.
    fn find(&self, key: &Key, revision: u64) -> Result<(VersionId, VersionMeta), Status> {
        let state = self.context.replica.store().view();
        let missing = || {
            Reason::KeyMissing.status(match revision {
                0 => {
                    format!("there is no secret {key}; `kvctl secret list` shows the existing ones")
                }
                _ => format!(
                    "there was no secret {key} at revision {revision}, or it is no longer kept"
                ),
            })
        };
        if revision > state.revision() {
            return Err(Reason::FutureRevision.status(format!(
                "revision {revision} does not exist yet; the newest is {}",
                state.revision()
            )));
        }
        let versions = state.history(key.as_bytes());
        let mut versions = versions.into_iter();
        let meta = versions
            .find(|meta| revision == 0 || meta.revision.get() <= revision)
            .filter(|meta| meta.kind.is_some())
            .ok_or_else(missing)?;
        let id = VersionId {
            key: key.clone(),
            revision: meta.revision,
        };
        if state.sealed_version(key.as_bytes(), id.revision).is_none() {
            return Err(Reason::NotPossible
                .status(format!("{key} is not a secret; read it with `kvctl get`")));
        }
        Ok((id, meta))
    }

    fn open(&self, id: &VersionId, version: u64, payload: &[u8]) -> Result<SecretBytes, Status> {
        let state = self.context.replica.store().view();
        envelopes::open(&self.context.keys, &state, id, version, payload)
    }

    async fn payload(&self, id: &VersionId) -> Result<bytes::Bytes, Status> {
        let located = self.context.read(|state| state.locate(id));
        let value = match located {
            Some(ValueLocation::Memory(entry)) => entry.value.clone(),
            Some(ValueLocation::Disk(id)) => {
                let store = self.context.replica.store().clone();
                history::on_blocking_thread(move || history::value(&store, &id)).await?
            }
            None => {
                return Err(Reason::Compacted.status(format!(
                    "version {} of the secret is no longer kept",
                    id.revision
                )));
            }
        };
        match value {
            Value::Sealed(payload) => Ok(payload),
            _ => Err(invalid("this is no secret")),
        }
    }
}

fn parse(key: bytes::Bytes, plaintext: bytes::Bytes) -> Result<(Key, SecretBytes), Status> {
    if plaintext.len() > envelope::MAX_PLAINTEXT {
        return Err(Reason::TooLarge.status(format!(
            "the secret has {} bytes, the limit is {}",
            plaintext.len(),
            envelope::MAX_PLAINTEXT
        )));
    }
    Ok((convert::key(key)?, SecretBytes::new(plaintext.to_vec())))
}

/// Sixteen of these take less than a second at 10 Mbit/s.
const SMALL_BYTES: u32 = 64 * 1024;

// The maximum plaintext fits into an encrypted value.
const _: () = assert!(
    envelope::payload_length(envelope::MAX_PLAINTEXT) <= holdfast_proto::limits::SEALED_BYTES
);
