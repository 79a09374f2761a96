//! What an export needs to write the keys of an import for the same program: the root of a `.reg` file, or the dialect of
//! an INI file.
//!
//! The note of an import names it, as in `import of my.cnf (db/: mysql)`. So it needs no key and no right of its own, and
//! lasts as long as one of the imported values.

use std::fmt::Display;

use holdfast_client::{
    Client, Condition, Entry, Key, KeyRange, Operation, Relation, Revision, Target, Transaction,
    formats::{Dialect, FileContent, FileFormat, Format, SettingsFile, names},
};

use crate::error::CommandError;

/// The default note of an import.
pub(crate) fn note(name: impl Display, prefix: &str, content: &FileContent) -> String {
    let origin = origin_of(content);
    // The end of a long path says more.
    let name = name.to_string();
    let name = &name[name.ceil_char_boundary(name.len().saturating_sub(MAX_NAME_BYTES))..];
    let note = format!("import of {name} ({prefix}: {origin})");
    match origin.is_empty() || note.len() > holdfast_client::limits::NOTE_BYTES {
        true => format!("import of {name}"),
        false => note,
    }
}

pub(super) fn origin_of(content: &FileContent) -> String {
    let ruled_out = content
        .ruled_out
        .iter()
        .map(|dialect| format!("{NOT}{dialect}"));
    match (content.registry_root.as_deref(), content.dialect) {
        (Some(""), _) => ABOVE_HIVES.to_owned(),
        (Some(root), _) => root.to_owned(),
        (None, Some(dialect)) => dialect.to_string(),
        (None, None) => ruled_out.collect::<Vec<_>>().join(", "),
    }
}

/// For an import that changes no value: the key to write again, if the notes do not name its origin yet.
pub(crate) fn key_to_note(
    origins: &Origins,
    prefix: &str,
    content: &FileContent,
    note: &str,
) -> Option<Key> {
    let origin = origin_of(content);
    let is_known = [&origins.root, &origins.dialect]
        .into_iter()
        .flatten()
        .any(|(_, known)| *known == origin);
    let is_needed = (content.dialect.is_some() || content.registry_root.is_some())
        && note.ends_with(&format!(": {origin})"))
        && !is_known;
    let first = content.document.entries.first().filter(|_| is_needed)?;
    Key::try_from(format!("{prefix}{}", first.key).as_str()).ok()
}

/// Gives a key a new note, without changing its value. Returns whether it did.
pub(crate) async fn renote(client: &Client, key: &Key, note: &str) -> Result<bool, CommandError> {
    let entry = client.get(key.clone()).await?.map(|found| found.entry);
    let Some(Entry {
        value: Some(value),
        lease: None,
        modified,
        ..
    }) = entry
    else {
        return Ok(false);
    };
    let is_unchanged = Condition::new(
        KeyRange::single(key),
        Relation::Equal,
        Target::Modified(modified.get()),
    );
    let transaction = Transaction::new()
        .when(is_unchanged)
        .then(Operation::put(key, value));
    Ok(client.transact(transaction, note).await?.succeeded)
}

/// What the newest notes of the exported keys say about a prefix, each with its revision.
#[derive(Default)]
pub(crate) struct Origins {
    root: Option<(Revision, String)>,
    dialect: Option<(Revision, String)>,
}

impl Origins {
    pub(crate) fn add(&mut self, prefix: &str, entry: &Entry) {
        let Some(note) = entry.note.strip_suffix(')') else {
            return;
        };
        // An import to a shorter prefix also tells about this one.
        let ends = prefix.match_indices('/').map(|(at, _)| at + 1).chain([0]);
        for (above, below) in ends.map(|end| prefix.split_at(end)) {
            let Some((_, origin)) = note.split_once(&format!(" ({above}: ")) else {
                continue;
            };
            if origin == ABOVE_HIVES || origin.to_ascii_uppercase().starts_with("HKEY_") {
                let below = below.split_terminator('/');
                let below = below.flat_map(|part| names(part).unwrap_or_default());
                let root = below.fold(origin.to_owned(), |root, part| format!("{root}\\{part}"));
                self.root = self.root.take().max(Some((entry.modified, root)));
            } else {
                self.dialect = self
                    .dialect
                    .take()
                    .max(Some((entry.modified, origin.to_owned())));
            }
        }
    }

    /// Whether an earlier import had this root.
    pub(crate) fn has_root(&self, root: &str) -> bool {
        let known = self.root.as_ref();
        known.is_some_and(|(_, known)| known.eq_ignore_ascii_case(root))
    }

    /// Completes what the options leave open.
    pub(crate) fn apply_to(&self, file: &mut SettingsFile) {
        match (file.format, &self.root, &self.dialect) {
            (FileFormat::Typed(Format::Reg), Some((_, root)), _) => {
                file.registry_root.get_or_insert_with(|| root.clone());
            }
            (FileFormat::Ini, _, Some((_, origin))) if file.dialect.is_none() => {
                let ruled_out = origin.split(", ").filter_map(|part| part.strip_prefix(NOT));
                file.ruled_out = ruled_out.filter_map(|name| name.parse().ok()).collect();
                file.dialect = origin.parse::<Dialect>().ok();
            }
            _ => {}
        }
    }
}

/// The root of a file with several hives, as regedit calls it.
const ABOVE_HIVES: &str = "Computer";
const NOT: &str = "not ";
const MAX_NAME_BYTES: usize = 512;
