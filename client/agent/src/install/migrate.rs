//! Converts what earlier releases have left in the state folder: the records of sets, and the copies of replaced files.

use std::{fs, io};

use holdfast_os::{guarded_fs, replace_file};
use holdfast_plan::set::{Case, Digest, EditKind, Search, Symptom};
use serde::Deserialize;

use super::{Copies, Record};

/// The fields of a record that only earlier releases write.
#[derive(Default, Deserialize)]
#[serde(default)]
struct Released {
    /// Up to 0.2.0.
    failed: Option<Rejection>,
    /// In 0.2.1.
    memory: Memory,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Memory {
    rejection: Option<Rejection>,
    edits: Edits,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Edits {
    are_aside: bool,
}

#[derive(Deserialize)]
struct Rejection {
    digest: Digest,
    revision: u64,
    why: String,
    is_harmless: bool,
    #[serde(default)]
    is_second_step: bool,
}

/// Adds the rejection and the edits that are set aside. `record` was read from `text`.
///
/// Kept files need no migration, and none counts as proven. If the agent had not gone back yet, the next failure begins a search.
pub(super) fn record(mut record: Record, text: &[u8]) -> Record {
    let released: Released = serde_json::from_slice(text).unwrap_or_default();
    if released.memory.edits.are_aside && !record.aside.is_empty() {
        record.memory.edits.kind = EditKind::Returning(record.aside.keys().cloned().collect());
    }
    let installed = record
        .installed
        .as_ref()
        .and_then(|it| it.digest.parse().ok());
    if let Some(rejection) = released.failed.or(released.memory.rejection)
        && let Some(instead) = installed.filter(|it| *it != rejection.digest)
    {
        let symptom = if rejection.is_harmless {
            Symptom::Harmless
        } else {
            Symptom::Service
        };
        let case = Case::new(rejection.digest, rejection.revision, symptom, rejection.why);
        record.memory.last_stored = [
            Some(case.suspect),
            (!rejection.is_second_step).then_some(instead),
        ];
        record.memory.search = Search::Rejected(case, instead);
    }
    record
}

/// Encrypts the copies with their own key, while the agent still has the identity that opens them.
pub(crate) fn copies(copies: &Copies) -> io::Result<()> {
    for id in copies.ids() {
        let path = copies.folder.join(id);
        let Ok(plaintext) = copies.client.open_local_data(&guarded_fs::read(&path)?) else {
            continue;
        };
        // The time tells which copies are pruned.
        let modified = fs::metadata(&path)?.modified()?;
        let sealed = copies.key.seal(plaintext.expose())?;
        replace_file(guarded_fs::entry(&path)?, &sealed, 0o600)?;
        fs::File::options()
            .write(true)
            .open(guarded_fs::entry(&path)?)?
            .set_modified(modified)?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn edits_that_are_set_aside_still_return() {
        for are_aside in [true, false] {
            let memory = json!({ "edits": { "are_aside": are_aside } });
            let text =
                json!({ "format": 1, "serial": 3, "aside": { "/etc/a": null }, "memory": memory })
                    .to_string();
            let memory = record(serde_json::from_str(&text).unwrap(), text.as_bytes()).memory;
            assert_eq!(memory.edits.kind.returns("/etc/a"), are_aside);
        }
    }

    #[test]
    fn rejected_files_stay_rejected() {
        let (bad, good) = (Digest([1; 32]), Digest([2; 32]));
        let rejection = json!({ "digest": bad, "revision": 7, "why": "it ended", "is_harmless": false, "instead": "first" });
        let memory = json!({ "doubt": "on_trial", "previous": "first", "rejection": rejection });
        for (field, value) in [("failed", rejection), ("memory", memory)] {
            let installed = json!({ "serial": 3, "revision": 5, "digest": good, "keys": 1, "at_ms": 0, "files": [] });
            let text = json!({ "format": 1, "serial": 3, "installed": installed, field: value })
                .to_string();
            let memory = record(serde_json::from_str(&text).unwrap(), text.as_bytes()).memory;
            let case = Case::new(bad, 7, Symptom::Service, "it ended".to_owned());
            assert_eq!(memory.search, Search::Rejected(case, good));
            assert_eq!(memory.last_stored, [Some(bad), Some(good)]);
        }
    }
}
