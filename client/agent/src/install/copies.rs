//! Encrypted copies of the files that the agent has replaced or deleted, although it had not written them.
//!
//! Each is the file `copies/SET/ID` in the state folder. It has a line of JSON with the [`Original`], and then the content.

use std::{
    fs, io,
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_app::{AppError, Kind};
use holdfast_client::{Client, Secret};
use holdfast_os::{Access, AccountId, Owner, guarded_fs, modes, replace_file};
use serde::{Deserialize, Serialize};
use zeroize::Zeroizing;

use super::{copy_key::CopyKey, desired::digest, now_ms};

/// The copies of one set.
#[derive(Clone)]
pub(crate) struct Copies {
    /// Its private key opens the copies that are not [migrated](super::migrate::copies) yet.
    pub(super) client: Client,
    pub(super) key: CopyKey,
    pub(super) folder: PathBuf,
}

/// Where a copy is from.
#[derive(Deserialize, Serialize)]
pub(crate) struct Original {
    pub(crate) path: PathBuf,
    /// The target, if it was a symbolic link.
    pub(crate) link: Option<String>,
    /// When it was replaced, in milliseconds since the Unix epoch.
    pub(crate) at_ms: u64,
    mode: u32,
    uid: AccountId,
    gid: AccountId,
}

/// Why a file was not copied.
#[derive(Debug, thiserror::Error)]
#[error("{} stays, because no copy of it can be kept in {}: {cause}", path.display(), folder.display())]
pub(crate) struct CopyError {
    path: PathBuf,
    folder: PathBuf,
    cause: io::Error,
}

impl Copies {
    pub(crate) fn of_set(client: &Client, state: &Path, set: &str) -> Self {
        Self {
            client: client.clone(),
            key: CopyKey::of_set(state, set),
            folder: state.join("copies").join(set),
        }
    }

    /// With the names of their sets, which may have left the settings.
    pub(crate) fn all(client: &Client, state: &Path) -> Vec<(String, Self)> {
        let sets = names_in(&state.join("copies")).into_iter();
        sets.map(|set| (set.clone(), Self::of_set(client, state, &set)))
            .collect()
    }

    /// A conflict is a local change of an app that has lost against the store. The same content is kept once.
    pub(crate) fn keep(
        &self,
        original: &Original,
        content: &[u8],
        is_conflict: bool,
    ) -> Result<(), CopyError> {
        let of_path = digest(original.path.as_os_str().as_encoded_bytes());
        let (of_path, suffix) = (&of_path[..6], if is_conflict { CONFLICT } else { "" });
        let write = || {
            let head = serde_json::to_vec(original)?;
            let plaintext = Zeroizing::new([&head[..], b"\n", content].concat());
            modes::create_private_folder(self.folder.parent().unwrap_or(&self.folder))?;
            modes::create_private_folder(&self.folder)?;
            // A password in a known file could be guessed from a hash of the content.
            let mut random = [0; 5];
            getrandom::fill(&mut random).map_err(io::Error::other)?;
            let new_id = || format!("{of_path}{}{suffix}", hex::encode(random));
            let is_same = |id: &String| {
                id.starts_with(of_path)
                    && id.ends_with(CONFLICT) == is_conflict
                    && self.read(id).is_ok_and(|(other, kept)| {
                        (&other.path, &other.link) == (&original.path, &original.link)
                            && kept.expose()[..] == *content
                    })
            };
            let id = self.ids().into_iter().find(is_same).unwrap_or_else(new_id);
            let sealed = self.key.seal(&plaintext)?;
            replace_file(guarded_fs::entry(self.folder.join(&id))?, &sealed, 0o600)?;
            tracing::warn!(path = %original.path.display(), id, "kept a copy of a file that is replaced; see `kvagent copies`");
            self.prune(of_path)
        };
        write().map_err(|cause| CopyError {
            path: original.path.clone(),
            folder: self.folder.clone(),
            cause,
        })
    }

    /// The same for a file or link of an app.
    pub(crate) fn keep_entry(
        &self,
        mut original: Original,
        kind: &Kind,
        content: &[u8],
        is_conflict: bool,
    ) -> Result<(), AppError> {
        if let Kind::Link(target) = kind {
            original.link = Some(target.clone());
        }
        let kept = self.keep(&original, content, is_conflict);
        kept.map_err(|error| AppError::Invalid(error.to_string()))
    }

    /// A program that keeps rewriting a file must not fill the disk. The first copy is the original, and stays.
    fn prune(&self, of_path: &str) -> io::Result<()> {
        let mut ids = self.ids();
        ids.retain(|id| id.starts_with(of_path));
        ids.sort_by_cached_key(|id| {
            fs::metadata(self.folder.join(id))
                .and_then(|it| it.modified())
                .ok()
        });
        let excess = ids.len().saturating_sub(MAX_COPIES_OF_PATH);
        ids.iter()
            .skip(1)
            .take(excess)
            .try_for_each(|id| self.remove(id))
    }

    pub(crate) fn ids(&self) -> Vec<String> {
        let is_id = |name: &String| {
            name.trim_end_matches(CONFLICT)
                .chars()
                .all(|c| c.is_ascii_hexdigit())
        };
        names_in(&self.folder).into_iter().filter(is_id).collect()
    }

    pub(crate) fn conflicts(&self) -> usize {
        self.ids()
            .iter()
            .filter(|id| id.ends_with(CONFLICT))
            .count()
    }

    /// When the newest conflict was kept.
    pub(crate) fn last_conflict_at(&self) -> Option<SystemTime> {
        let conflicts = self.ids().into_iter().filter(|id| id.ends_with(CONFLICT));
        let kept_at = |id: String| self.folder.join(id).metadata().ok()?.modified().ok();
        conflicts.filter_map(kept_at).max()
    }

    pub(crate) fn read(&self, id: &str) -> io::Result<(Original, Secret)> {
        let sealed = guarded_fs::read(self.folder.join(id))?;
        let plaintext = self
            .key
            .open(&sealed)
            .or_else(|_| self.client.open_local_data(&sealed))?;
        let mut parts = plaintext.expose().splitn(2, |byte| *byte == b'\n');
        let original = serde_json::from_slice(parts.next().unwrap_or_default())?;
        Ok((original, parts.next().unwrap_or_default().to_vec().into()))
    }

    pub(crate) fn remove(&self, id: &str) -> io::Result<()> {
        fs::remove_file(guarded_fs::entry(self.folder.join(id))?)
    }
}

impl Original {
    pub(crate) fn new(path: PathBuf, access: Access) -> Self {
        Self {
            path,
            link: None,
            at_ms: now_ms(),
            mode: access.mode & 0o777,
            uid: access.owner.uid,
            gid: access.owner.gid,
        }
    }

    pub(crate) fn access(&self) -> Access {
        let (uid, gid) = (self.uid, self.gid);
        Access {
            owner: Owner { uid, gid },
            mode: self.mode,
        }
    }
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).into_iter().flatten().flatten();
    let mut names: Vec<_> = entries
        .flat_map(|entry| entry.file_name().into_string())
        .collect();
    names.sort();
    names
}

const CONFLICT: &str = "-conflict";
const MAX_COPIES_OF_PATH: usize = 100;
