//! The text of the templates that files were built from, so that the last good files can be built again after an edit.

use std::{collections::BTreeMap, io, path::Path};

use holdfast_os::guarded_fs;
use parking_lot::Mutex;
use serde::{Deserialize, Serialize};

/// The text of templates by their paths.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize, Serialize)]
pub(crate) struct Templates(BTreeMap<String, String>);

/// Reads each template from the disk once, unless it is known from the start.
#[derive(Default)]
pub(crate) struct TemplateReader(Mutex<Templates>);

impl Templates {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The same on all nodes that have the same text; `None` without templates.
    pub(crate) fn digest(&self) -> Option<u64> {
        let mut hasher = blake3::Hasher::new();
        for text in self.0.values() {
            hasher.update(blake3::hash(text.as_bytes()).as_bytes());
        }
        let first = hasher.finalize().as_bytes().first_chunk().copied();
        first.filter(|_| !self.is_empty()).map(u64::from_be_bytes)
    }
}

impl TemplateReader {
    pub(crate) fn with(known: Templates) -> Self {
        Self(Mutex::new(known))
    }

    pub(crate) fn read(&self, path: &Path) -> io::Result<String> {
        let name = path.to_string_lossy().into_owned();
        if let Some(text) = self.0.lock().0.get(&name) {
            return Ok(text.clone());
        }
        let text = guarded_fs::read_trusted(path)?;
        self.0.lock().0.insert(name, text.clone());
        Ok(text)
    }

    /// What it has known or read.
    pub(crate) fn templates(&self) -> Templates {
        self.0.lock().clone()
    }
}
