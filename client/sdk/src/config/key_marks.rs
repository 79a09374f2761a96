//! The versions of a key with which this client has encrypted while no majority confirmed that they were in use.
//!
//! Such a version may already have been retired, so [`HeldKeys`](super::held_keys::HeldKeys) keeps it.
//!
//! Invariants:
//! 1. **A mark is on the disk before the first use.** A disk that fails leaves it in memory.
//! 2. **A mark ends only on evidence**: the cluster confirms that the version still encrypts, or it was returned or discarded.
//! 3. Each mark is a file of its own, because the encryptor of a certificate sets it and the decryptor has the private key.

use std::{
    collections::BTreeSet,
    io,
    path::{Path, PathBuf},
    sync::Arc,
    time::Duration,
};

use holdfast_model::lost_key::KeyId;
use holdfast_os::Replacement;
use holdfast_proto::v1;
use holdfast_seal::transit::digest;
use parking_lot::Mutex;

use crate::{Client, Key, Mirror, ReadError, guarded_fs};

/// The marks in one folder of caches. Clones share them.
#[derive(Clone)]
pub struct KeyMarks {
    client: Client,
    folder: Option<PathBuf>,
    /// Those that these handles have found in the folder or written to it.
    saved: Arc<Mutex<BTreeSet<KeyId>>>,
}

impl KeyMarks {
    /// Without a folder, marks end with the process.
    pub(crate) async fn open(client: &Client, folder: Option<PathBuf>) -> Self {
        let this = Self {
            client: client.with_timeout(TIMEOUT),
            folder,
            saved: Arc::default(),
        };
        let saved = this.on_disk(list).await.unwrap_or_default();
        client.key_marks().lock().extend(saved.iter().cloned());
        *this.saved.lock() = saved;
        this
    }

    /// Marks a version. Only the first call writes.
    pub async fn set(&self, id: &KeyId) {
        if self.client.key_marks().lock().insert(id.clone()) {
            self.saved.lock().remove(id);
        }
        if self.saved.lock().contains(id) {
            return;
        }
        let record = id.record();
        let writing = self.on_disk(move |folder| {
            let file = guarded_fs::entry(path(folder, &record))?;
            let new = Replacement::begin_concurrently(file, 0o600)?;
            new.with(record.as_bytes())?.commit()
        });
        if let Err(error) = writing.await {
            tracing::warn!(%error, "the use of {id} during an outage is noted in memory only");
        }
        self.saved.lock().insert(id.clone());
    }

    /// Removes the mark of a version, if it has one.
    pub async fn clear(&self, id: &KeyId) {
        self.client.key_marks().lock().remove(id);
        if self.saved.lock().remove(id) {
            let record = id.record();
            let removing = self.on_disk(move |folder| {
                std::fs::remove_file(guarded_fs::entry(path(folder, &record))?)
            });
            // If this fails, the next start repeats it.
            drop(removing.await);
        }
    }

    /// Also sees the mark of another process with the same folder. In doubt, a version is marked.
    pub(crate) async fn is_set(&self, id: &KeyId) -> bool {
        let record = id.record();
        let looking = self.on_disk(move |folder| path(folder, &record).try_exists());
        if looking.await.unwrap_or(true) {
            self.saved.lock().insert(id.clone());
            return true;
        }
        self.client.key_marks().lock().contains(id)
    }

    /// The marked versions of the key with this prefix.
    pub fn of(&self, prefix: &str) -> Vec<KeyId> {
        let saved = self.saved.lock();
        let own = saved.iter().filter(|id| id.prefix() == prefix);
        own.cloned().collect()
    }

    /// Asks the cluster what has become of a version. Nodes of earlier releases ignore marks, and never end one.
    pub(crate) async fn offer(
        &self,
        id: &KeyId,
        request: v1::OfferKeyRequest,
    ) -> Result<v1::KeyFate, ReadError> {
        let request = v1::OfferKeyRequest {
            record: id.record().to_bytes(),
            is_marked: self.is_set(id).await,
            ..request
        };
        let response = self.client.call(self.client.write_call(), |attempt| {
            let request = attempt.request(request.clone());
            async move { attempt.lost_keys().offer(request).await }
        });
        let answer = response.await?.message;
        if answer.is_decided {
            self.clear(id).await;
        } else if request.is_marked && answer.fate() == v1::KeyFate::Retired {
            return Ok(v1::KeyFate::Lost);
        }
        Ok(answer.fate())
    }

    async fn on_disk<T: Default + Send + 'static>(
        &self,
        work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
    ) -> io::Result<T> {
        let Some(folder) = self.folder.clone() else {
            return Ok(T::default());
        };
        let working = tokio::task::spawn_blocking(move || work(&folder));
        tokio::time::timeout(TIMEOUT, working).await??
    }
}

/// Whether a majority has just confirmed the state of a mirror. Ask this before reading that state.
pub(crate) fn is_confirmed(mirror: &Mirror) -> bool {
    mirror.is_confirmed() && mirror.age() < MAX_AGE && !mirror.is_reverted()
}

fn list(folder: &Path) -> io::Result<BTreeSet<KeyId>> {
    let paths = folder.read_dir()?.flatten().map(|file| file.path());
    let marks = paths.filter(|path| path.extension().is_some_and(|it| it == EXTENSION));
    let records = marks.flat_map(guarded_fs::read).flat_map(Key::new);
    Ok(records.filter_map(|it| KeyId::of_record(&it)).collect())
}

fn path(folder: &Path, record: &Key) -> PathBuf {
    folder.join(format!("{}.{EXTENSION}", digest(record.as_bytes())))
}

const EXTENSION: &str = "used";
/// A mirror asks every two seconds.
const MAX_AGE: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(5);
