//! The files of the log. A segment is named after its offset in the log, and the segments follow
//! each other without a gap.

use std::{
    fs::{self, File, OpenOptions},
    io,
    path::{Path, PathBuf},
};

/// A file of the log.
#[derive(Clone, Debug)]
pub(super) struct Segment {
    /// Offset in the log of its first byte.
    pub(super) start: u64,
    pub(super) path: PathBuf,
}

impl Segment {
    pub(super) fn new(dir: &Path, start: u64) -> Self {
        Self {
            start,
            path: dir.join(file_name(start)),
        }
    }

    /// Creates the file. Its name is on disk when this returns, and an error leaves no file.
    pub(super) fn create(&self) -> io::Result<File> {
        let mut options = OpenOptions::new();
        let options = options.read(true).write(true).create_new(true);
        let file = options.open(&self.path)?;
        if let Err(error) = sync_folder_of(self) {
            // If a loss of power brings it back, it is empty, and the next start removes it.
            fs::remove_file(&self.path)?;
            return Err(error);
        }
        Ok(file)
    }

    pub(super) fn open(&self) -> io::Result<File> {
        OpenOptions::new().read(true).write(true).open(&self.path)
    }
}

/// Removes segments of one folder. They stay removed after a power failure.
pub(super) fn remove(segments: &[Segment]) -> io::Result<()> {
    for segment in segments {
        fs::remove_file(&segment.path)?;
    }
    segments.first().map_or(Ok(()), sync_folder_of)
}

fn sync_folder_of(segment: &Segment) -> io::Result<()> {
    segment
        .path
        .parent()
        .map_or(Ok(()), holdfast_os::sync_folder)
}

/// The segments in `dir`, oldest first.
pub(super) fn list(dir: &Path) -> io::Result<Vec<Segment>> {
    let mut segments = Vec::new();
    for entry in fs::read_dir(dir)? {
        if let Some(start) = entry?.file_name().to_str().and_then(start_of_name) {
            segments.push(Segment::new(dir, start));
        }
    }
    segments.sort_by_key(|segment| segment.start);
    Ok(segments)
}

/// `r-00_000_000_000_000_000_042.wal` begins at offset 42.
fn file_name(start: u64) -> String {
    let digits = format!("{start:020}");
    let (first, rest) = digits.split_at(2);
    let mut name = format!("r-{first}");
    for (at, digit) in rest.chars().enumerate() {
        if at % 3 == 0 {
            name.push('_');
        }
        name.push(digit);
    }
    name + ".wal"
}

/// `None` if the log has no file of this name.
fn start_of_name(name: &str) -> Option<u64> {
    let digits = name.strip_prefix("r-")?.strip_suffix(".wal")?;
    let start = digits.replace('_', "").parse().ok()?;
    (file_name(start) == name).then_some(start)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn file_names_group_twenty_digits() {
        for (start, name) in [
            (0, "r-00_000_000_000_000_000_000.wal"),
            (16_777_259, "r-00_000_000_000_016_777_259.wal"),
            (u64::MAX, "r-18_446_744_073_709_551_615.wal"),
        ] {
            assert_eq!(file_name(start), name);
            assert_eq!(start_of_name(name), Some(start));
        }
        for other in ["FORMAT", "LOCK", "r-1.wal", "r-x.wal"] {
            assert_eq!(start_of_name(other), None);
        }
    }
}
