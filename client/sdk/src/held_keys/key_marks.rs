//! The versions of a key with which this client has encrypted while no majority confirmed that they were in use.
//!
//! Such a version may already have been retired, so [`HeldKeys`](super::HeldKeys) keeps it.
//!
//! Invariants:
//! 1. **A mark is on the disk before the first use.** See [`mark_files`].
//! 2. **A mark ends only on evidence**: the cluster confirms that the version still encrypts, or it was returned, or it was
//!    discarded after the last use was reported.
//! 3. Each mark is a file of its own, because the encryptor of a certificate sets it and the decryptor has the private key.

use std::{collections::BTreeSet, io, path::PathBuf, time::Duration};

use futures::future::BoxFuture;
use holdfast_model::{key_life::member::naming_marks, lost_key::KeyId};
use holdfast_proto::v1;

use crate::{Client, Mirror, ReadError, cache::mark_files, transport::attempt::Attempt};

/// The marks of one named key or certificate. All handles of a client, or of an embedded replica, share them.
#[derive(Clone)]
pub struct KeyMarks {
    client: Client,
    /// Each of them gets every mark.
    folders: Vec<PathBuf>,
    prefix: String,
}

impl KeyMarks {
    /// Without a folder, marks end with the process, unless the client is that of an embedded replica. Its marks are always
    /// in the replica's folder too, because the node must know them also while the program has not opened the key.
    pub(crate) async fn open(client: &Client, folder: Option<PathBuf>, prefix: &str) -> Self {
        let of_replica = client
            .replica_caches()
            .map(|it| it.keys_folder().to_owned());
        let this = Self {
            client: client.with_timeout(TIMEOUT),
            folders: of_replica.into_iter().chain(folder).collect(),
            prefix: prefix.to_owned(),
        };
        // It is repeated before a version is dropped.
        drop(this.load().await);
        this
    }

    /// Marks a version. Only the first call writes. After an error, the mark ends with the process.
    pub fn set<'a>(&'a self, id: &'a KeyId) -> BoxFuture<'a, io::Result<()>> {
        Box::pin(async move {
            let mut marks = self.client.key_marks().lock().await;
            let mark = marks.entry(id.clone()).or_default();
            mark.reported = 0;
            for folder in &self.folders {
                mark.write(&self.client, folder, id).await?;
            }
            Ok(())
        })
    }

    /// Fails if the client's replica has ended. The cluster may no longer wait for it, and would never learn of a mark.
    pub(crate) async fn check_replica(&self) -> Result<(), String> {
        let Some(why) = self.client.in_process().and_then(|node| node.end()) else {
            return Ok(());
        };
        Err(naming_marks(&why, &self.all().await))
    }

    /// Removes the mark of a version, if it has one.
    pub async fn clear(&self, id: &KeyId) {
        let mut marks = self.client.key_marks().lock().await;
        marks
            .remove(id)
            .unwrap_or_default()
            .remove_files(&self.client)
            .await;
    }

    /// The marked versions.
    pub async fn all(&self) -> BTreeSet<KeyId> {
        let marks = self.client.key_marks().lock().await;
        let own = marks.keys().filter(|id| id.prefix() == self.prefix);
        own.cloned().collect()
    }

    /// Takes in the marks in the folder, which another process may have set.
    pub(crate) async fn load(&self) -> io::Result<()> {
        for folder in &self.folders {
            mark_files::load(&self.client, folder, &self.prefix).await?;
        }
        Ok(())
    }

    /// Asks the cluster what has become of a version.
    pub(crate) async fn offer(
        &self,
        id: &KeyId,
        request: v1::OfferKeyRequest,
    ) -> Result<v1::KeyFate, ReadError> {
        let marks = self.client.key_marks();
        let reported = marks.lock().await.get(id).map(|mark| mark.reported);
        let request = v1::OfferKeyRequest {
            record: id.record().to_bytes(),
            is_marked: reported.is_some(),
            reported: reported.unwrap_or(0),
            ..request
        };
        let rpc = async |attempt: Attempt, request| attempt.lost_keys().offer(request).await;
        let answer = self.client.send_write(&request, rpc).await?.message;
        let mut marks = marks.lock().await;
        // The answer does not cover a use since the request.
        if let Some(mark) = marks.get_mut(id).filter(|it| Some(it.reported) == reported) {
            if answer.is_decided {
                mark.remove_files(&self.client).await;
                marks.remove(id);
            } else if answer.reported > 0 && answer.reported != mark.reported {
                mark.note_report(&self.client, id, answer.reported).await;
            }
        }
        Ok(match answer.fate() {
            v1::KeyFate::Retired if marks.contains_key(id) => v1::KeyFate::Lost,
            fate => fate,
        })
    }
}

/// Whether a majority has just confirmed the state of a mirror. Ask this before reading that state.
pub(crate) fn is_confirmed(mirror: &Mirror) -> bool {
    mirror.is_confirmed() && mirror.age() < MAX_AGE && !mirror.is_reverted()
}

/// A mirror asks every two seconds.
const MAX_AGE: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(5);
