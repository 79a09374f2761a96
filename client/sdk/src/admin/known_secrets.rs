//! The secrets that an identity knows, which have to change when its holder leaves.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_model::{audit, secret::family};
use holdfast_proto::{Key, Timestamp, limits, v1};
use prost::Message as _;

use super::AuditFilter;
use crate::{
    AuditClient, AuditRecord, ReadError, kv::entry::InvalidResponse, transport::attempt::Attempt,
};

/// The result of [`AuditClient::known_to`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[non_exhaustive]
pub struct KnownSecrets {
    /// The secrets whose present value the identity knows, or may know.
    pub secrets: BTreeMap<Key, Knowledge>,
    /// How far back the audit log reaches. Earlier reveals are unknown.
    pub reach: Option<Timestamp>,
    /// Describes the records that are or may be missing from the audit log.
    pub gaps: Vec<String>,
}

/// Whether an identity knows the present value of a secret.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Knowledge {
    /// It has revealed or written this value.
    Certain,
    /// The value has returned, as by a rollback. The identity knows a version that may have had it, and is no longer kept.
    Possible,
    /// It knows another version, and someone may have stored that value again. To compare them, you need the right to reveal
    /// both without a reason.
    NotCompared,
}

/// The versions that an identity has revealed or written, by the [`family`] of their keys.
#[derive(Default)]
struct Seen(BTreeMap<Vec<u8>, BTreeMap<Key, Revisions>>);

#[derive(Default)]
struct Revisions {
    revealed: BTreeSet<u64>,
    written: BTreeSet<u64>,
}

impl AuditClient {
    /// Finds those of these secrets whose present value `client/NAME` has revealed or written, also in another version of the key
    /// or of one of its overrides. Needs `admin:audit`, and the right to list the keys.
    ///
    /// ```no_run
    /// # async fn example(client: holdfast_client::Client) -> Result<(), Box<dyn std::error::Error>> {
    /// let keys = ["shop/db/password".parse()?];
    /// let known = client.audit().known_to("client/alice", &keys).await?;
    /// for key in known.secrets.keys() {
    ///     println!("change {key}");
    /// }
    /// # Ok(()) }
    /// ```
    pub async fn known_to(&self, identity: &str, keys: &[Key]) -> Result<KnownSecrets, ReadError> {
        let filter = AuditFilter {
            identity: identity.to_owned(),
            ..AuditFilter::default()
        };
        let (mut search, mut seen) = (self.search(filter).await?, Seen::default());
        while let Some(records) = search.next().await? {
            records.into_iter().for_each(|record| seen.add(record));
        }
        let mut known = KnownSecrets {
            secrets: BTreeMap::new(),
            reach: search.reach(),
            gaps: search.gaps().to_vec(),
        };
        let mut rest = keys;
        while !rest.is_empty() {
            let request = seen.request(identity, rest);
            let batch;
            (batch, rest) = rest.split_at(request.keys.len());
            let rpc = async |attempt: Attempt, request| attempt.secrets().known_to(request).await;
            let response = self.client.send_read(&request, rpc).await?.message;
            let answers = Vec::from_iter(response.knowledge());
            if answers.len() != batch.len() {
                return Err(InvalidResponse("answer for a secret").into());
            }
            let answers = batch.iter().zip(answers);
            let answers = answers.filter_map(|(key, it)| Some((key.clone(), from_wire(it)?)));
            known.secrets.extend(answers);
        }
        Ok(known)
    }
}

impl Seen {
    fn add(&mut self, record: AuditRecord) {
        let is_reveal = record.act == audit::REVEAL;
        if record.allowed == Some(false) || !(is_reveal || record.act == audit::SECRET_PUT) {
            return;
        }
        let Ok(key) = Key::new(record.target) else {
            return;
        };
        let revisions = self
            .0
            .entry(family(&key))
            .or_default()
            .entry(key)
            .or_default();
        if is_reveal {
            revisions.revealed.insert(record.revision);
        } else {
            revisions.written.insert(record.revision);
        }
    }

    /// The request for as many of the first keys as fit, and for at least one.
    fn request(&self, identity: &str, keys: &[Key]) -> v1::KnownToRequest {
        let mut request = v1::KnownToRequest {
            identity: identity.to_owned(),
            ..v1::KnownToRequest::default()
        };
        let (mut included, mut bytes) = (BTreeSet::new(), 0);
        for key in keys.iter().take(limits::TRANSACTION_OPERATIONS) {
            request.keys.push(key.to_bytes());
            let family = family(key);
            let members = self.0.get(&family).filter(|_| included.insert(family));
            for (key, revisions) in members.into_iter().flatten() {
                let versions = v1::SeenVersions {
                    key: key.to_bytes(),
                    revealed: revisions.revealed.iter().copied().collect(),
                    written: revisions.written.iter().copied().collect(),
                };
                bytes += versions.encoded_len();
                request.seen.push(versions);
            }
            if bytes > BATCH_BYTES {
                break;
            }
        }
        request
    }
}

fn from_wire(wire: v1::Knowledge) -> Option<Knowledge> {
    match wire {
        v1::Knowledge::None => None,
        v1::Knowledge::NotCompared => Some(Knowledge::NotCompared),
        v1::Knowledge::Possible => Some(Knowledge::Possible),
        v1::Knowledge::Certain => Some(Knowledge::Certain),
    }
}

/// Also limits how many versions a node decrypts for one request.
const BATCH_BYTES: usize = 32 * 1024;
