//! What reads return: entries, always with their revision, origin and age.

use std::time::Duration;

use bytes::Bytes;
use holdfast_model::record::Stored;
use holdfast_proto::{Key, LeaseId, Revision, Timestamp, Value, v1};

use crate::Origin;

/// One version of a key.
#[derive(Clone, Debug, PartialEq)]
pub struct Entry {
    /// The key that this version belongs to.
    pub key: Key,
    /// The value of this version; `None` if values were not requested, and in a deletion.
    pub value: Option<Value>,
    /// The revision that created the key.
    pub created: Revision,
    /// The revision at which this version was written.
    pub modified: Revision,
    /// The number of puts since the key was created, starting with 1.
    pub version: u64,
    /// The lease that the key is attached to.
    pub lease: Option<LeaseId>,
    /// The identity that wrote this version: `client/NAME` or `node/NAME`.
    pub author: String,
    /// The comment that the author gave with the write.
    pub note: String,
    /// The time of the write, in cluster time.
    pub at: Timestamp,
}

impl Entry {
    /// An entry that no cluster has written.
    pub(crate) fn local(key: Key, value: Value, revision: u64) -> Self {
        let revision = Revision::new(revision).expect("the first write has revision 1");
        Self {
            key,
            value: Some(value),
            created: revision,
            modified: revision,
            version: 1,
            lease: None,
            author: String::new(),
            note: String::new(),
            at: Timestamp::from_millis(0),
        }
    }

    /// Whether both are the same version of a key. A reverted cluster uses revisions again.
    pub(crate) fn is_same_version(&self, other: &Self) -> bool {
        (self.modified, self.at) == (other.modified, other.at)
    }

    /// As the model reads it.
    pub(crate) fn stored(&self) -> Stored<'_> {
        Stored {
            key: &self.key,
            text: self
                .value
                .as_ref()
                .and_then(Value::as_str)
                .unwrap_or_default(),
            lease: self.lease,
            revision: self.modified.get(),
            at: self.at,
        }
    }

    /// Whether the entry stands for a holder or a waiter of a lock or an election. The key of such
    /// an entry is leased, and ends with the id of its lease.
    pub fn is_lock_key(&self) -> bool {
        (self.lease).is_some_and(|lease| lease.is_lock_key(self.key.as_bytes()))
    }

    /// Whether the value is secret. `value` is then empty; see [`crate::SecretsClient::reveal`].
    pub fn is_secret(&self) -> bool {
        matches!(self.value, Some(Value::Sealed(_)))
    }
}

/// The result of reading one key.
#[derive(Clone, Debug, PartialEq)]
pub struct Found {
    /// The version that was read.
    pub entry: Entry,
    /// The store's revision at the time of the read; 0: the store is empty.
    pub revision: u64,
    /// Where the response comes from.
    pub origin: Origin,
    /// An upper bound of the time since the entry was current. For a linearizable read, this is the
    /// duration of the call.
    pub age: Duration,
}

impl Found {
    /// The value of the key that was read. The value of a secret is empty.
    pub fn value(&self) -> &Value {
        self.entry.value.as_ref().unwrap_or(&EMPTY)
    }
}

/// Returned for an entry without a value.
static EMPTY: Value = Value::Text(String::new());

/// Entries of a range at one revision.
#[derive(Clone, Debug, PartialEq)]
pub struct Page {
    /// The entries of this page, ordered by key.
    pub entries: Vec<Entry>,
    /// The revision at which all entries were read; 0: the store is empty.
    pub revision: u64,
    /// Whether the range has further entries.
    pub more: bool,
    /// The first key after this page, if there are more.
    pub next: Option<Key>,
    /// The number of keys in the whole range, regardless of the limit.
    pub count: u64,
    /// Where the response comes from.
    pub origin: Origin,
    /// An upper bound of the time since the entries were current.
    pub age: Duration,
}

/// A field of a response that this version cannot decode.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error(
    "the server's response has no usable {0}; the server may be newer than this program, update it"
)]
pub(crate) struct InvalidResponse(pub(crate) &'static str);

impl Entry {
    pub(crate) fn to_wire(&self) -> v1::Entry {
        v1::Entry {
            key: self.key.to_bytes(),
            value: self.value.clone().map(v1::Value::from),
            created: self.created.get(),
            modified: self.modified.get(),
            version: self.version,
            lease: self.lease.map_or(0, LeaseId::get),
            author: self.author.clone(),
            note: self.note.clone(),
            at_ms: self.at.as_millis(),
        }
    }

    pub(crate) fn from_wire(wire: v1::Entry) -> Result<Self, InvalidResponse> {
        let modified = Revision::new(wire.modified).ok_or(InvalidResponse("revision"))?;
        Ok(Self {
            key: Key::new(wire.key).map_err(|_| InvalidResponse("key"))?,
            value: wire
                .value
                .map(Value::try_from)
                .transpose()
                .map_err(|_| InvalidResponse("value"))?
                .map(without_payload),
            // Deletions carry no creation revision.
            created: Revision::new(wire.created).unwrap_or(modified),
            modified,
            version: wire.version,
            lease: LeaseId::new(wire.lease),
            author: wire.author,
            note: wire.note,
            at: Timestamp::from_millis(wire.at_ms),
        })
    }
}

/// Readers never get ciphertext, whatever the server sends.
fn without_payload(value: Value) -> Value {
    match value {
        Value::Sealed(_) => Value::Sealed(Bytes::new()),
        plain => plain,
    }
}

/// Decodes all entries, or returns the first error.
pub(crate) fn entries(wire: Vec<v1::Entry>) -> Result<Vec<Entry>, InvalidResponse> {
    wire.into_iter().map(Entry::from_wire).collect()
}

/// Encodes an entry, for the agent.
pub fn to_wire(entry: &Entry) -> v1::Entry {
    entry.to_wire()
}

impl From<InvalidResponse> for crate::ReadError {
    fn from(error: InvalidResponse) -> Self {
        Self::Invalid {
            message: error.to_string(),
        }
    }
}
