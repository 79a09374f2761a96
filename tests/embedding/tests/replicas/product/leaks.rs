//! Searches folders for passwords and private keys.

use std::{fs, path::Path};

use aho_corasick::AhoCorasick;

/// Every password begins with this.
pub(super) const PASSWORD_MARK: &str = "hunter2-";

/// Whether a file at or below `path` contains one of the texts. Prints the name of that file. No process may use the folder.
pub(super) fn contains(path: &Path, texts: &[String]) -> bool {
    search(path, &AhoCorasick::new(texts).unwrap())
}

fn search(path: &Path, texts: &AhoCorasick) -> bool {
    if path.is_dir() {
        let mut entries = fs::read_dir(path).unwrap();
        return entries.any(|entry| search(&entry.unwrap().path(), texts));
    }
    // The reserve is large, and only keeps space free.
    let has_content = path.is_file() && !path.ends_with("reserve");
    let is_found = has_content && texts.is_match(&fs::read(path).unwrap());
    if is_found {
        println!("  found in {}", path.display());
    }
    is_found
}
