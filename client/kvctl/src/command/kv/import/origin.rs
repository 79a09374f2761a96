//! What an export needs to write the keys of an import for the same program: the root of a `.reg` file, or the dialect of
//! an INI file.
//!
//! The note of an import names it, as in `import of my.cnf (db/: mysql)`. So it needs no key and no right of its own, and
//! lasts as long as one of the imported values.

use std::{collections::BTreeSet, fmt::Display};

use holdfast_client::{
    Entry,
    formats::{Dialect, FileContent, FileFormat, Format, SettingsFile},
};

/// The default note of an import.
pub(crate) fn note(name: impl Display, prefix: &str, content: &FileContent) -> String {
    let ruled_out = content
        .ruled_out
        .iter()
        .map(|dialect| format!("{NOT}{dialect}"));
    let origin = match (content.registry_root.as_deref(), content.dialect) {
        (Some(""), _) => ABOVE_HIVES.to_owned(),
        (Some(root), _) => root.to_owned(),
        (None, Some(dialect)) => dialect.to_string(),
        (None, None) => ruled_out.collect::<Vec<_>>().join(", "),
    };
    let note = format!("import of {name} ({prefix}: {origin})");
    match origin.is_empty() || note.len() > holdfast_client::limits::NOTE_BYTES {
        true => format!("import of {name}"),
        false => note,
    }
}

/// What the notes of the exported keys say about a prefix.
#[derive(Default)]
pub(crate) struct Origins {
    roots: BTreeSet<String>,
    dialects: BTreeSet<String>,
}

impl Origins {
    pub(crate) fn add(&mut self, prefix: &str, entry: &Entry) {
        let Some(note) = entry.note.strip_suffix(')') else {
            return;
        };
        // An import to a shorter prefix also tells the root of this one.
        let ends = prefix.match_indices('/').map(|(at, _)| at + 1).chain([0]);
        for (above, below) in ends.map(|end| prefix.split_at(end)) {
            let Some((_, origin)) = note.split_once(&format!(" ({above}: ")) else {
                continue;
            };
            if origin == ABOVE_HIVES || origin.to_ascii_uppercase().starts_with("HKEY_") {
                let below = below.split_terminator('/');
                let below = below
                    .flat_map(|part| holdfast_client::formats::names(part).unwrap_or_default());
                self.roots
                    .insert(below.fold(origin.to_owned(), |root, part| format!("{root}\\{part}")));
            } else if below.is_empty() {
                self.dialects.insert(origin.to_owned());
            }
        }
    }

    /// Completes what the options leave open, if all notes agree.
    pub(crate) fn apply_to(self, file: &mut SettingsFile) {
        let only = |all: BTreeSet<String>| all.first().filter(|_| all.len() == 1).cloned();
        match file.format {
            FileFormat::Typed(Format::Reg) => {
                file.registry_root = file.registry_root.take().or(only(self.roots))
            }
            FileFormat::Ini if file.dialect.is_none() => {
                let origin = only(self.dialects).unwrap_or_default();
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
