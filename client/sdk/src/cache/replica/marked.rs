//! The marked versions in the folder of a replica, whichever keys its program opens.

use std::{collections::BTreeSet, path::PathBuf};

use holdfast_model::{key_life::member::naming_marks, lost_key::KeyId};

use super::ReplicaCaches;
use crate::cache::{Cache, mark_files};

impl ReplicaCaches {
    /// Takes in the marks of earlier runs. Blocks. What cannot be read now is read when its key is opened.
    pub async fn load_marks(&self) {
        let files = mark_files::list(&self.keys_folder).unwrap_or_default();
        if !files.iter().any(|file| mark_files::is_mark(file)) {
            return;
        }
        let mut marks = self.marks.lock().await;
        for prefix in self.held_prefixes(&files) {
            mark_files::take_in(&mut marks, &prefix, &files);
        }
    }

    /// Adds the marked versions to the reason why the replica has ended.
    pub async fn naming_marks(&self, why: &str) -> String {
        naming_marks(why, self.marks.lock().await.keys())
    }

    /// The name of a mark has only a digest of its key's prefix.
    fn held_prefixes(&self, files: &[PathBuf]) -> BTreeSet<String> {
        let mut prefixes = BTreeSet::new();
        for file in files {
            let cache = Cache::of_replica(file.clone(), &self.key, self.gate.clone());
            if let Ok(held) = cache.load_unmarked() {
                let ids = held.view.iter().filter_map(|it| KeyId::of_record(&it.key));
                prefixes.extend(ids.map(|id| id.prefix()));
            }
        }
        prefixes
    }
}
