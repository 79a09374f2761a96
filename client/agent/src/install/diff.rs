//! Shows what an installation would change, as a unified diff without secrets.
//!
//! New contents are rendered with placeholders for secrets. Old contents are shown as they are on disk if neither
//! they nor the new ones contain secrets. Otherwise the redacted text of the record is shown, and nothing if the
//! file was not installed by the agent or has changed since.

use std::path::{Path, PathBuf};

use similar::TextDiff;

use super::{DesiredFile, DesiredSet, InstallError, InstalledFile, Record, read_file};
use crate::settings::SetSettings;

/// The diff of a set; empty if nothing would change.
pub(crate) fn diff(
    settings: &SetSettings,
    record: &Record,
    desired: &DesiredSet,
) -> Result<String, InstallError> {
    if let Some(app) = &settings.app {
        return Ok(format!(
            "(`kvctl app diff {}` shows the differences)\n",
            app.name
        ));
    }
    let mut out = String::new();
    let installed = record.installed.as_ref();
    let recorded = installed.map_or(&[][..], |installed| &installed.files);
    for file in &desired.files {
        let known = recorded.iter().find(|known| known.path == file.path);
        let on_disk = read_file(settings, &file.path)?;
        diff_file(&mut out, file, known, on_disk.as_ref(), settings.secrets);
    }
    for removed in recorded {
        let is_desired = desired.files.iter().any(|file| file.path == removed.path);
        if !is_desired && settings.is_in_folder() {
            out.push_str(&format!(
                "--- {0}\n+++ /dev/null\n(no longer part of the set)\n",
                removed.path.display()
            ));
        }
    }
    Ok(out)
}

/// A file as it is on disk.
pub(super) struct FileOnDisk {
    pub(crate) content: Vec<u8>,
    pub(crate) digest: String,
    pub(crate) access: holdfast_os::Access,
}

fn diff_file(
    out: &mut String,
    file: &DesiredFile,
    known: Option<&InstalledFile>,
    on_disk: Option<&FileOnDisk>,
    allows_secrets: bool,
) {
    let path = &file.path;
    // A file that the agent takes over may have a password that is not in the store yet.
    let has_secrets =
        file.redacted.is_some() || known.map_or(allows_secrets, |known| known.redacted.is_some());
    let new = match &file.redacted {
        Some(redacted) => redacted.clone(),
        None => text(path, &file.content),
    };
    let Some(on_disk) = on_disk else {
        out.push_str(&unified(path, "", &new, true));
        return;
    };
    let (present, mode, owner) = (on_disk.access, file.access.mode, file.access.owner);
    if present.mode != mode {
        out.push_str(&format!(
            "{}: mode {:04o} -> {mode:04o}\n",
            path.display(),
            present.mode
        ));
    }
    if present.owner != owner {
        out.push_str(&format!(
            "{}: owner {}:{} -> {}:{}\n",
            path.display(),
            present.owner.uid,
            present.owner.gid,
            owner.uid,
            owner.gid
        ));
    }
    let unchanged = known.filter(|known| known.digest == on_disk.digest);
    let has_same_source = |known: &InstalledFile| {
        file.source_digest.is_some() && known.source_digest == file.source_digest
    };
    if on_disk.digest == file.digest || unchanged.is_some_and(has_same_source) {
        return;
    }
    let old = match (has_secrets, unchanged) {
        (false, _) => text(path, &on_disk.content),
        (
            true,
            Some(InstalledFile {
                redacted: Some(redacted),
                ..
            }),
        ) => redacted.clone(),
        // It was installed without secrets and has not changed.
        (true, Some(_)) => text(path, &on_disk.content),
        (true, None) => "(the current content is not shown: it may contain secrets)\n".to_owned(),
    };
    if old == new {
        out.push_str(&format!("{}: only secrets change\n", path.display()))
    } else {
        out.push_str(&unified(path, &old, &new, false))
    }
}

fn unified(path: &Path, old: &str, new: &str, is_new: bool) -> String {
    let name = path.display().to_string();
    let old_name = if is_new { "/dev/null" } else { name.as_str() };
    let diff = TextDiff::from_lines(old, new);
    diff.unified_diff().header(old_name, &name).to_string()
}

/// The text of a file, or a description if it is binary.
fn text(path: &Path, content: &[u8]) -> String {
    match utf_16(content).or_else(|| String::from_utf8(content.to_vec()).ok()) {
        Some(text) => text,
        None => format!(
            "({} has {} bytes of binary data)\n",
            PathBuf::from(path).display(),
            content.len()
        ),
    }
}

/// The text of a `.reg` file.
pub(super) fn utf_16(content: &[u8]) -> Option<String> {
    let (units, _odd_byte) = content.strip_prefix(b"\xff\xfe")?.as_chunks::<2>();
    String::from_utf16le(units.as_flattened()).ok()
}
