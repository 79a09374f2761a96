//! Searches bytes, files and folders for all forms of all markers in one pass.

use std::{
    collections::BTreeSet,
    fmt,
    fs::File,
    io::Read,
    path::{Path, PathBuf},
};

use aho_corasick::AhoCorasick;
use anyhow::Context as _;

use super::{Markers, forms};

/// Searches for a set of markers.
pub struct Scanner {
    automaton: AhoCorasick,
    /// The marker and the form of each pattern.
    patterns: Vec<(String, &'static str)>,
    longest: usize,
}

/// A marker that was found.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct Leak {
    /// The place where the marker was found.
    pub place: String,
    /// The name of the marker.
    pub marker: String,
    /// Its encoding.
    pub form: &'static str,
}

/// What was searched, and the leaks found.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Searched {
    /// Number of files, messages and process entries.
    pub files: usize,
    /// Their total size.
    pub bytes: u64,
    /// All leaks.
    pub leaks: BTreeSet<Leak>,
}

impl Scanner {
    /// Searches for these markers in all forms.
    pub fn new(markers: &Markers) -> anyhow::Result<Self> {
        let mut patterns = Vec::new();
        let mut bytes = Vec::new();
        for marker in markers.all() {
            for (form, pattern) in forms(&marker.bytes) {
                patterns.push((marker.name.clone(), form));
                bytes.push(pattern);
            }
        }
        let longest = bytes.iter().map(Vec::len).max().context("no markers")?;
        Ok(Self {
            automaton: AhoCorasick::new(bytes)?,
            patterns,
            longest,
        })
    }

    /// Searches bytes.
    pub fn bytes(&self, place: impl fmt::Display, bytes: &[u8], searched: &mut Searched) {
        searched.files += 1;
        searched.bytes += bytes.len() as u64;
        self.find(&place.to_string(), bytes, &mut searched.leaks);
    }

    /// Searches a file. A missing one is ignored, because running programs remove files.
    pub fn file(&self, path: &Path, searched: &mut Searched) -> anyhow::Result<()> {
        let file = match File::open(path) {
            Ok(file) => file,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error).with_context(|| path.display().to_string()),
        };
        searched.files += 1;
        self.stream(&path.display().to_string(), file, searched)
            .with_context(|| path.display().to_string())
    }

    /// Searches every file below a folder, except those below `excluded` ones.
    pub fn folder(
        &self,
        folder: &Path,
        excluded: &[PathBuf],
        searched: &mut Searched,
    ) -> anyhow::Result<()> {
        if excluded.iter().any(|one| folder.starts_with(one)) {
            return Ok(());
        }
        let entries = match std::fs::read_dir(folder) {
            Ok(entries) => entries,
            Err(error) if error.kind() == std::io::ErrorKind::NotFound => return Ok(()),
            Err(error) => return Err(error).with_context(|| folder.display().to_string()),
        };
        for entry in entries {
            let entry = entry?;
            let path = entry.path();
            let name = entry.file_name();
            self.find(
                &format!("the name of {}", path.display()),
                name.as_encoded_bytes(),
                &mut searched.leaks,
            );
            let kind = entry.file_type()?;
            if kind.is_dir() {
                self.folder(&path, excluded, searched)?;
            } else if kind.is_file() && !excluded.contains(&path) {
                self.file(&path, searched)?;
            }
        }
        Ok(())
    }

    /// Reads in chunks that overlap by the longest pattern.
    fn stream(
        &self,
        place: &str,
        mut from: impl Read,
        searched: &mut Searched,
    ) -> std::io::Result<()> {
        let mut chunk = Vec::with_capacity(CHUNK_BYTES + self.longest);
        loop {
            let before = chunk.len();
            let read = from
                .by_ref()
                .take(CHUNK_BYTES as u64)
                .read_to_end(&mut chunk)?;
            if read == 0 {
                return Ok(());
            }
            searched.bytes += read as u64;
            self.find(place, &chunk, &mut searched.leaks);
            let shared = (before + read).min(self.longest - 1);
            chunk.drain(..before + read - shared);
        }
    }

    fn find(&self, place: &str, bytes: &[u8], leaks: &mut BTreeSet<Leak>) {
        for found in self.automaton.find_overlapping_iter(bytes) {
            let (marker, form) = &self.patterns[found.pattern().as_usize()];
            leaks.insert(Leak {
                place: place.to_owned(),
                marker: marker.clone(),
                form,
            });
        }
    }
}

const CHUNK_BYTES: usize = 1 << 20;

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    #[test]
    fn markers_are_found_in_every_form_and_across_chunks() {
        let mut markers = Markers::default();
        let (text, bytes) = (markers.text("text").into_bytes(), markers.bytes("bytes"));
        let scanner = Scanner::new(&markers).unwrap();
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("deep/er/file");
        fs::create_dir_all(file.parent().unwrap()).unwrap();
        for (name, marker) in [("text", text), ("bytes", bytes)] {
            for (form, pattern) in forms(&marker) {
                for place in [0, 1, CHUNK_BYTES - pattern.len() / 2, 2 * CHUNK_BYTES - 1] {
                    let mut content = vec![b'.'; place];
                    content.extend_from_slice(&pattern);
                    content.extend([b'.'; 100]);
                    fs::write(&file, content).unwrap();
                    let mut searched = Searched::default();
                    scanner.folder(folder.path(), &[], &mut searched).unwrap();
                    let found = searched
                        .leaks
                        .iter()
                        .any(|leak| leak.marker == name && leak.form == form);
                    assert!(found, "{name} as {form} at {place}: {searched:?}");
                    assert_eq!(searched.files, 1);
                }
            }
        }
        let mut searched = Searched::default();
        let excluded = [folder.path().join("deep")];
        scanner
            .folder(folder.path(), &excluded, &mut searched)
            .unwrap();
        assert_eq!(searched, Searched::default());
    }

    #[test]
    fn similar_text_is_not_reported() {
        let mut markers = Markers::default();
        let text = markers.text("text");
        let other = markers.clone().text("other");
        let scanner = Scanner::new(&markers).unwrap();
        let mut searched = Searched::default();
        scanner.bytes("here", &text.as_bytes()[1..], &mut searched);
        scanner.bytes("here", other.as_bytes(), &mut searched);
        assert!(searched.leaks.is_empty(), "{searched:?}");
    }
}
