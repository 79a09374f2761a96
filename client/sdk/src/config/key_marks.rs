//! The versions of a key with which this client has encrypted while no majority confirmed that they were in use.
//!
//! Such a version may already have been retired, so [`HeldKeys`](super::held_keys::HeldKeys) keeps it.
//!
//! Invariants:
//! 1. **A mark is on the disk before the first use.** It is the name of an empty file, so that it fits on a full disk.
//! 2. **A mark ends only on evidence**: the cluster confirms that the version still encrypts, or it was returned, or it was
//!    discarded after the last use was reported.
//! 3. Each mark is a file of its own, because the encryptor of a certificate sets it and the decryptor has the private key.

use std::{
    collections::{BTreeMap, BTreeSet},
    fs::{self, File},
    io,
    path::{Path, PathBuf},
    time::Duration,
};

use futures::future::BoxFuture;
use holdfast_model::{key_life::member::naming_marks, lost_key::KeyId};
use holdfast_proto::v1;
use holdfast_seal::transit::digest;

use super::cache::{Gate, create_folder_of};
use crate::{Client, Key, Mirror, ReadError, guarded_fs, transport::attempt::Attempt};

/// The marks of one named key or certificate. All handles of a client, or of an embedded replica, share them.
#[derive(Clone)]
pub struct KeyMarks {
    client: Client,
    /// Each of them gets every mark.
    folders: Vec<PathBuf>,
    prefix: String,
}

/// The marks of a client. Their files change only under this lock.
pub(crate) type AllMarks = tokio::sync::Mutex<BTreeMap<KeyId, Mark>>;

#[derive(Default)]
pub(crate) struct Mark {
    /// The revision at which the cluster has learned of the last use, or 0.
    reported: u64,
    files: BTreeSet<PathBuf>,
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
            let mut marks = self.client.key_marks().lock().await;
            let files = on_disk(&self.client, folder, list).await?;
            take_in(&mut marks, &self.prefix, &files);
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

impl Mark {
    async fn write(&mut self, client: &Client, folder: &Path, id: &KeyId) -> io::Result<()> {
        let gate = gate_of(client, folder);
        // The next run of the node could end the mark, and then let the version be retired.
        if gate.is_some_and(Gate::is_closed) {
            return Err(io::Error::other(
                "the node has stopped; open the key again with the client of a running node",
            ));
        }
        let file = folder.join(file_name(id, 0));
        if self.files.contains(&file) {
            return Ok(());
        }
        // A handle with a folder of its own has not created that of the replica.
        let creates_folder = gate.is_some();
        let writing = on_disk(client, &file, move |file| {
            if creates_folder {
                create_folder_of(file)?;
            }
            create(file)
        });
        writing.await.map_err(|error| {
            let message = format!(
                "the cluster does not confirm {id}, and its use cannot be noted in {}: {error}; make that folder writable",
                folder.display()
            );
            io::Error::new(error.kind(), message)
        })?;
        self.files.insert(file);
        Ok(())
    }

    /// If the disk fails here or in [`Self::remove_files`], the next start reports the use again.
    async fn note_report(&mut self, client: &Client, id: &KeyId, reported: u64) {
        self.reported = reported;
        for old in std::mem::take(&mut self.files) {
            let new = old.with_file_name(file_name(id, reported));
            let target = new.clone();
            let renamed = on_disk(client, &old, |old| guarded_fs::rename(old, target)).await;
            self.files.insert(if renamed.is_ok() { new } else { old });
        }
    }

    async fn remove_files(&self, client: &Client) {
        for file in &self.files {
            drop(
                on_disk(client, file, |file| {
                    fs::remove_file(guarded_fs::entry(file)?)
                })
                .await,
            );
        }
    }
}

/// Adds the marks of the key with this prefix among the files of a folder.
pub(super) fn take_in(marks: &mut BTreeMap<KeyId, Mark>, prefix: &str, files: &[PathBuf]) {
    for file in files {
        if let Some((id, reported)) = parse(prefix, file) {
            let files = BTreeSet::new();
            let mark = marks.entry(id).or_insert(Mark { reported, files });
            if mark.files.insert(file.clone()) {
                mark.reported = mark.reported.min(reported);
            }
        }
    }
}

pub(super) fn is_mark(file: &Path) -> bool {
    file.extension().is_some_and(|it| it == EXTENSION)
}

/// Whether a majority has just confirmed the state of a mirror. Ask this before reading that state.
pub(crate) fn is_confirmed(mirror: &Mirror) -> bool {
    mirror.is_confirmed() && mirror.age() < MAX_AGE && !mirror.is_reverted()
}

/// A missing path is no error: without its folder, a client has no cache that a mark could protect.
async fn on_disk<T: Default + Send + 'static>(
    client: &Client,
    path: &Path,
    work: impl FnOnce(&Path) -> io::Result<T> + Send + 'static,
) -> io::Result<T> {
    let gate = gate_of(client, path).cloned();
    let path = path.to_owned();
    let working = tokio::task::spawn_blocking(move || match gate {
        Some(gate) => gate.pass(|| work(&path))?,
        None => work(&path),
    });
    match tokio::time::timeout(TIMEOUT, working).await?? {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(T::default()),
        result => result,
    }
}

/// `None` unless the path is in the folder of an embedded replica.
fn gate_of<'a>(client: &'a Client, path: &Path) -> Option<&'a Gate> {
    let caches = client.replica_caches()?;
    path.starts_with(caches.keys_folder())
        .then(|| caches.gate())
}

fn create(file: &Path) -> io::Result<()> {
    let mut options = File::options();
    #[cfg(unix)]
    std::os::unix::fs::OpenOptionsExt::mode(&mut options, 0o600);
    guarded_fs::open_to_write(file, options.write(true).create(true))?.sync_all()?;
    file.parent().map_or(Ok(()), holdfast_os::sync_folder)
}

pub(super) fn list(folder: &Path) -> io::Result<Vec<PathBuf>> {
    folder.read_dir()?.map(|file| Ok(file?.path())).collect()
}

fn file_name(id: &KeyId, reported: u64) -> String {
    let record = id.record().to_string();
    let version = record.rsplit('/').next().unwrap_or_default();
    format!(
        "{}.{version}.{reported}.{EXTENSION}",
        digest(id.prefix().as_bytes())
    )
}

/// `None` unless the file is a mark of the key with this prefix.
fn parse(prefix: &str, file: &Path) -> Option<(KeyId, u64)> {
    let name = file.file_name()?.to_str()?;
    let mut parts = name.split('.').skip(1);
    let id = KeyId::of_record(&Key::new(format!("{prefix}lost/{}", parts.next()?)).ok()?)?;
    let reported = parts.next()?.parse().ok()?;
    (name == file_name(&id, reported)).then_some((id, reported))
}

const EXTENSION: &str = "used";
/// A mirror asks every two seconds.
const MAX_AGE: Duration = Duration::from_secs(3);
const TIMEOUT: Duration = Duration::from_secs(5);
