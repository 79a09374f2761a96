//! Hands the caches over to a node with another key, which the recovery of a copy creates in the same folder.

use std::{fs, io, path::Path};

use holdfast_os::{replace_file, sync_folder};

use super::ReplicaCaches;
use crate::cache::{Cache, file::create_folder_of};

impl ReplicaCaches {
    /// Fills the empty caches of another node. Neither node may run. Blocks.
    pub fn transfer_to(&self, heir: &Self) -> io::Result<()> {
        let states = (&self.slots.folder, &heir.slots.folder);
        for (from, to) in [states, (&self.keys_folder, &heir.keys_folder)] {
            let files = match from.read_dir() {
                Err(error) if error.kind() == io::ErrorKind::NotFound => continue,
                files => files?,
            };
            for file in files {
                let name = file?.file_name();
                self.transfer_file(&from.join(&name), heir, &to.join(&name))?;
            }
            to.parent()
                .filter(|it| it.exists())
                .map_or(Ok(()), sync_folder)?;
        }
        Ok(())
    }

    fn transfer_file(&self, from: &Path, heir: &Self, to: &Path) -> io::Result<()> {
        let old = Cache::of_replica(from.to_owned(), &self.key, self.gate.clone());
        let new = Cache::of_replica(to.to_owned(), &heir.key, heir.gate.clone());
        match (
            from.extension().and_then(|it| it.to_str()),
            old.load_unmarked(),
        ) {
            // It is written with its cache.
            (Some("mark"), _) => Ok(()),
            (Some("cache"), Ok(state)) => new.save(&state).map_err(io::Error::other),
            (_, Ok(state)) => new.save_unmarked(&state).map_err(io::Error::other),
            // It is not encrypted, or may have the last copy of a key.
            (_, Err(_)) => {
                create_folder_of(to)?;
                replace_file(to, &fs::read(from)?, 0o600)
            }
        }
    }
}
