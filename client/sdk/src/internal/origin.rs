//! What exports and agents need to write imported keys for the same program: the dialect of an INI file, or the root of a
//! `.reg` file.
//!
//! This origin is the text of a key beside the imported ones. So it needs no right of its own, reaches every mirror of the
//! prefix in the same revision, and is part of its rollbacks and backups.

use holdfast_model::layer::IMPORT_ROLE;

use crate::formats::{Dialect, FileContent, FileFormat, Format, SettingsFile, names};

/// The origin of a file. Empty if it has none.
pub fn of(content: &FileContent) -> String {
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

/// The key of the origin of a prefix, if the format needs one.
pub fn key(prefix: &str, format: FileFormat) -> Option<String> {
    let field = match format {
        FileFormat::Ini => "_dialect",
        FileFormat::Typed(Format::Reg) => "_root",
        _ => return None,
    };
    Some(format!("{prefix}{field}@role:{IMPORT_ROLE}"))
}

/// The folders whose imports tell about a prefix, the nearest first, each with the rest of the prefix.
pub fn folders(prefix: &str) -> impl Iterator<Item = (&str, &str)> {
    let ends = prefix.rmatch_indices('/').map(|(at, _)| at + 1).chain([0]);
    ends.map(|end| prefix.split_at(end))
}

/// Whether an origin is a key of the registry.
pub fn is_root(origin: &str) -> bool {
    origin == ABOVE_HIVES || origin.to_ascii_uppercase().starts_with("HKEY_")
}

/// The origin of a folder below the imported prefix.
pub fn below(origin: &str, folder: &str) -> String {
    let parts = folder.split_terminator('/').filter(|_| is_root(origin));
    let parts = parts.flat_map(|part| names(part).unwrap_or_default());
    parts.fold(origin.to_owned(), |root, part| format!("{root}\\{part}"))
}

/// Completes what the options of a file leave open.
pub fn apply(origin: &str, file: &mut SettingsFile) {
    match file.format {
        FileFormat::Typed(Format::Reg) if is_root(origin) => {
            file.registry_root.get_or_insert_with(|| origin.to_owned());
        }
        FileFormat::Ini if file.dialect.is_none() => {
            let dialect = |name: &str| name.parse().ok().filter(|it| Dialect::INI.contains(it));
            let ruled_out = origin.split(", ").filter_map(|part| part.strip_prefix(NOT));
            file.ruled_out = ruled_out.filter_map(dialect).collect();
            file.dialect = dialect(origin);
        }
        _ => {}
    }
}

/// The root of a file with several hives, as regedit calls it.
const ABOVE_HIVES: &str = "Computer";
const NOT: &str = "not ";
