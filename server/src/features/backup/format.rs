//! Reads and writes the format of backups, described in `docs/internals/formats/backup.md`.

use std::{
    fs::File,
    io::{self, BufReader, BufWriter, Read, Seek, SeekFrom, Write},
    path::{Path, PathBuf},
};

use holdfast_kernel::identity::SigningIdentity;
use holdfast_os::guarded_fs;
use holdfast_proto::log::v1::{BackupBody, BackupHeader, BackupSignature};
use holdfast_seal::{
    Lineage, OsRandom, StreamOpener, StreamSealer,
    stream::{Reader, StreamError, Unlock},
};
use prost::Message as _;

use super::{
    BackupError,
    signature::{self, Trust},
};

const MAGIC: &[u8; 8] = b"HOLDBKUP";
/// The beginning of a snapshot without header and signature.
const SNAPSHOT_MAGIC: &[u8; 8] = b"HOLDARCH";
const END: &[u8; 8] = b"BKUPDONE";
/// Version 2 has the audit logs.
const VERSION: u32 = 2;
/// The maximum length of the header and of the signature.
const MAX_PART_BYTES: u32 = 64 * 1024;
/// Magic, version, length of the header.
const START_BYTES: u64 = 16;
const ETCD_SECTOR_BYTES: u64 = 512;
const ETCD_CHECKSUM_BYTES: u64 = 32;
/// Length of the signature and end mark.
const END_BYTES: u64 = 12;

/// How to decrypt a backup.
#[derive(Debug)]
pub(crate) enum Lock<'a> {
    /// Uses no key, so only unencrypted backups can be read.
    None,
    /// Decrypts the backup with this key.
    Key(Unlock<'a>),
}

/// Writes and syncs a backup: the header, the snapshot that `archive` writes, and the signature.
pub(crate) fn write(
    path: &Path,
    file: File,
    mut header: BackupHeader,
    readers: &[Reader<'_>],
    signer: &SigningIdentity,
    archive: impl FnOnce(&mut dyn Write) -> Result<(), BackupError>,
) -> Result<(), BackupError> {
    let failed = |error| BackupError::io(path, "written", error);
    header.set_body(match readers {
        [] => BackupBody::Plain,
        _ => BackupBody::Sealed,
    });
    let head = header.encode_to_vec();
    let mut to = Hashed::new(BufWriter::with_capacity(256 * 1024, file));
    let mut start = || -> io::Result<()> {
        to.write_all(MAGIC)?;
        to.write_all(&if header.audit { VERSION } else { 1 }.to_be_bytes())?;
        to.write_all(
            &u32::try_from(head.len())
                .map_err(io::Error::other)?
                .to_be_bytes(),
        )?;
        to.write_all(&head)
    };
    start().map_err(failed)?;
    if readers.is_empty() {
        archive(&mut to)?;
    } else {
        let lineage = Lineage::new(&header.lineage);
        let bound = bound_to(&head);
        let mut stream =
            StreamSealer::new(&mut OsRandom, &mut to, lineage.as_ref(), &bound, readers)
                .map_err(failed)?;
        archive(&mut stream)?;
        stream.finish().map_err(failed)?;
    }
    let signature = signature::sign(signer, to.hasher.finalize().as_bytes())
        .map_err(|why| failed(io::Error::other(why)))?
        .encode_to_vec();
    let mut to = to.to;
    let finish = || -> io::Result<()> {
        to.write_all(&signature)?;
        let length = u32::try_from(signature.len()).map_err(io::Error::other)?;
        to.write_all(&length.to_be_bytes())?;
        to.write_all(END)?;
        to.into_inner()
            .map_err(io::IntoInnerError::into_error)?
            .sync_all()
    };
    finish().map_err(failed)
}

/// Reads a backup. Its content is untrusted until `check` succeeds.
pub struct BackupReader {
    path: PathBuf,
    file: File,
    bytes: u64,
    header: BackupHeader,
    /// The encoded header, which the body is bound to.
    head: Vec<u8>,
    /// Whether the file is only a snapshot, without header and signature.
    is_snapshot: bool,
}

impl BackupReader {
    /// Opens the file of a backup, and reads its header.
    pub fn open(path: &Path) -> Result<Self, BackupError> {
        let failed = |error| BackupError::io(path, "read", error);
        let mut file = guarded_fs::open(path).map_err(failed)?;
        let bytes = file.metadata().map_err(failed)?.len();
        let bytes = without_etcd_checksum(&mut file, bytes).map_err(failed)?;
        let mut start = [0; START_BYTES as usize];
        let not_ours = || BackupError::NotABackup {
            path: path.to_owned(),
        };
        let cut_off = |error: io::Error| match error.kind() {
            io::ErrorKind::UnexpectedEof => BackupError::CutOff {
                path: path.to_owned(),
            },
            _ => failed(error),
        };
        let begun = bytes.min(MAGIC.len() as u64) as usize;
        file.read_exact(&mut start[..begun]).map_err(cut_off)?;
        if start[..begun] == *SNAPSHOT_MAGIC {
            return Self::open_snapshot(path, file, bytes);
        }
        if start[..begun] != MAGIC[..begun] || begun == 0 {
            return Err(not_ours());
        }
        file.read_exact(&mut start[begun..]).map_err(cut_off)?;
        let number = |at: usize| {
            start[at..at + 4]
                .iter()
                .fold(0, |number, byte| number << 8 | u32::from(*byte))
        };
        let (found, length) = (number(8), number(12));
        if found > VERSION {
            return Err(BackupError::Newer {
                path: path.to_owned(),
                found,
                supported: VERSION,
            });
        }
        if found == 0 || length > MAX_PART_BYTES {
            return Err(BackupError::damaged(path, "its header is invalid"));
        }
        let mut head = vec![0; length as usize];
        file.read_exact(&mut head).map_err(cut_off)?;
        let header = BackupHeader::decode(&head[..])
            .map_err(|_| BackupError::damaged(path, "its header cannot be read"))?;
        if header.state_hash.len() != 32 || header.body() == BackupBody::Unspecified {
            return Err(BackupError::damaged(path, "its header is incomplete"));
        }
        Ok(Self {
            path: path.to_owned(),
            file,
            bytes,
            header,
            head,
            is_snapshot: false,
        })
    }

    /// Opens what `etcdctl snapshot save` wrote before it received backups. The header is made from the content.
    fn open_snapshot(path: &Path, file: File, bytes: u64) -> Result<Self, BackupError> {
        let failed = |error| BackupError::io(path, "read", error);
        let mut whole = file.try_clone().map_err(failed)?;
        whole.seek(SeekFrom::Start(0)).map_err(failed)?;
        let contents = holdfast_disk::check(path, BufReader::with_capacity(256 * 1024, whole))?;
        let state = contents.state;
        let cluster = state.cluster().ok_or_else(|| BackupError::NoCluster {
            path: path.to_owned(),
        })?;
        let header = BackupHeader {
            cluster_id: cluster.id.to_string(),
            cluster_name: cluster.name.to_string(),
            lineage: cluster.lineage.to_string(),
            index: contents.index,
            revision: state.revision(),
            state_hash: state.hash().as_bytes().to_vec().into(),
            keys: state.usage().keys,
            body: BackupBody::Plain.into(),
            ..BackupHeader::default()
        };
        Ok(Self {
            path: path.to_owned(),
            file,
            bytes,
            header,
            head: Vec::new(),
            is_snapshot: true,
        })
    }

    /// Returns the header of the backup.
    pub(crate) fn header(&self) -> &BackupHeader {
        &self.header
    }

    /// Returns whether the body of the backup is encrypted.
    pub(crate) fn is_sealed(&self) -> bool {
        self.header.body() == BackupBody::Sealed
    }

    /// Returns the path of the backup's file.
    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Returns the length of the backup's file in bytes.
    pub(crate) fn bytes(&self) -> u64 {
        self.bytes
    }

    /// Reads every byte of the backup, and verifies its signature.
    pub(crate) fn check(&mut self, trust: &Trust) -> Result<(), BackupError> {
        match trust {
            // Its checksum was verified when it was opened.
            Trust::AsItSays if self.is_snapshot => return Ok(()),
            Trust::Authority(_) if self.is_snapshot => {
                return Err(BackupError::Signature {
                    path: self.path.clone(),
                    why: "it has none, as all files of `etcdctl snapshot save` from earlier versions; leave out the \
                          CA to use it anyway"
                        .to_owned(),
                });
            }
            _ => {}
        }
        let (signature, end) = self.signature()?;
        let failed = |error| BackupError::io(&self.path, "read", error);
        self.file.seek(SeekFrom::Start(0)).map_err(failed)?;
        let mut hasher = blake3::Hasher::new();
        let mut whole = BufReader::with_capacity(256 * 1024, &self.file).take(end);
        let read = io::copy(&mut whole, &mut hasher).map_err(failed)?;
        if read != end {
            return Err(self.cut_off());
        }
        let digest = *hasher.finalize().as_bytes();
        signature::verify(&signature, &digest, &self.header, trust).map_err(|why| {
            BackupError::Signature {
                path: self.path.clone(),
                why: why.to_owned(),
            }
        })
    }

    /// Opens the snapshot in the backup.
    pub(crate) fn archive(self, lock: &Lock<'_>) -> Result<Box<dyn Read + Send>, BackupError> {
        self.body(lock)?.snapshot(None)
    }

    /// Opens the audit logs and the snapshot.
    pub(crate) fn body(self, lock: &Lock<'_>) -> Result<Body, BackupError> {
        Ok(Body {
            path: self.path.clone(),
            has_audit: self.header.audit,
            reader: self.open_body(lock)?,
        })
    }

    fn open_body(mut self, lock: &Lock<'_>) -> Result<Box<dyn Read + Send>, BackupError> {
        if self.is_snapshot {
            let begin = self.file.seek(SeekFrom::Start(0));
            begin.map_err(|error| BackupError::io(&self.path, "read", error))?;
            return Ok(Box::new(BufReader::with_capacity(256 * 1024, self.file)));
        }
        let (_, end) = self.signature()?;
        let failed = |error| BackupError::io(&self.path, "opened", error);
        let start = START_BYTES + self.head.len() as u64;
        let mut file = &self.file;
        file.seek(SeekFrom::Start(start)).map_err(failed)?;
        let length = end.checked_sub(start).ok_or_else(|| self.cut_off())?;
        let sealed = self.header.body() == BackupBody::Sealed;
        let (path, head) = (self.path, self.head);
        let body = BufReader::with_capacity(256 * 1024, self.file).take(length);
        match lock {
            _ if !sealed => Ok(Box::new(body)),
            Lock::None => Err(BackupError::Sealed { path }),
            Lock::Key(unlock) => {
                let opened = StreamOpener::new(body, &bound_to(&head), unlock);
                let opened = opened.map_err(|error| not_opened(path, error))?;
                Ok(Box::new(opened))
            }
        }
    }

    /// Returns the signature and its position.
    pub(super) fn signature(&self) -> Result<(BackupSignature, u64), BackupError> {
        let failed = |error| BackupError::io(&self.path, "read", error);
        let mut file = &self.file;
        let last = self
            .bytes
            .checked_sub(END_BYTES)
            .ok_or_else(|| self.cut_off())?;
        file.seek(SeekFrom::Start(last)).map_err(failed)?;
        let mut end = [0; END_BYTES as usize];
        file.read_exact(&mut end).map_err(failed)?;
        let (length, mark) = end.split_at(4);
        if mark != END {
            return Err(self.cut_off());
        }
        let length = length
            .iter()
            .fold(0, |number, byte| number << 8 | u32::from(*byte));
        let start = START_BYTES + self.head.len() as u64;
        let begins = last
            .checked_sub(u64::from(length))
            .filter(|begins| length <= MAX_PART_BYTES && *begins >= start)
            .ok_or_else(|| BackupError::damaged(&self.path, "its signature is invalid"))?;
        file.seek(SeekFrom::Start(begins)).map_err(failed)?;
        let mut signature = vec![0; length as usize];
        file.read_exact(&mut signature).map_err(failed)?;
        let signature = BackupSignature::decode(&signature[..])
            .map_err(|_| BackupError::damaged(&self.path, "its signature cannot be read"))?;
        Ok((signature, begins))
    }

    fn cut_off(&self) -> BackupError {
        BackupError::CutOff {
            path: self.path.clone(),
        }
    }
}

/// The opened body of a backup.
pub(crate) struct Body {
    path: PathBuf,
    has_audit: bool,
    reader: Box<dyn Read + Send>,
}

impl Body {
    /// The snapshot. With the audit folder of a new node, first stores the audit logs there.
    pub(crate) fn snapshot(
        mut self,
        audit: Option<&Path>,
    ) -> Result<Box<dyn Read + Send>, BackupError> {
        if self.has_audit {
            let read = holdfast_kernel::audit::backup::read(&mut self.reader, audit);
            read.map_err(|error| BackupError::io(&self.path, "read with its audit logs", error))?;
        }
        Ok(self.reader)
    }
}

/// The length of a backup without what `etcdctl snapshot save` puts behind it: zeros up to a whole sector, and a SHA-256.
/// The signature covers everything that is used.
fn without_etcd_checksum(file: &mut File, bytes: u64) -> io::Result<u64> {
    let tail = bytes.min(ETCD_SECTOR_BYTES + ETCD_CHECKSUM_BYTES + END_BYTES);
    if bytes % ETCD_SECTOR_BYTES != ETCD_CHECKSUM_BYTES {
        return Ok(bytes);
    }
    let mut end = vec![0; tail as usize];
    file.seek(SeekFrom::Start(bytes - tail))?;
    file.read_exact(&mut end)?;
    file.seek(SeekFrom::Start(0))?;
    end.truncate(end.len() - ETCD_CHECKSUM_BYTES as usize);
    let zeros = end.iter().rev().take_while(|byte| **byte == 0).count();
    if end[..end.len() - zeros].ends_with(END) {
        Ok(bytes - ETCD_CHECKSUM_BYTES - zeros as u64)
    } else {
        Ok(bytes)
    }
}

/// The signature is valid, so a body that cannot be opened is encrypted for other keys.
fn not_opened(path: PathBuf, error: io::Error) -> BackupError {
    let why = error.get_ref().and_then(|why| why.downcast_ref());
    match why {
        Some(StreamError::FileKey | StreamError::NotForThisKey { .. }) => {
            BackupError::OtherKey { path }
        }
        _ => BackupError::io(&path, "opened", error),
    }
}

fn bound_to(head: &[u8]) -> Vec<u8> {
    [b"holdfast backup 1\n".as_slice(), head].concat()
}

/// Hashes everything that is written.
struct Hashed<W> {
    to: W,
    hasher: blake3::Hasher,
}

impl<W: Write> Hashed<W> {
    fn new(to: W) -> Self {
        Self {
            to,
            hasher: blake3::Hasher::new(),
        }
    }
}

impl<W: Write> Write for Hashed<W> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        let written = self.to.write(bytes)?;
        self.hasher.update(&bytes[..written]);
        Ok(written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.to.flush()
    }
}
