//! INI files: `NAME=value` lines in `[sections]`, about whose details programs disagree.
//!
//! A section is the beginning of the key; `/` in its name separates parts. Values without quotes have types as in `.env`
//! files. A repeated name is a list, a name without a value is JSON `null`, and a section without names is `{}`.
//!
//! Each dialect has a module that scans a file as its program does, and spells text for it. `generic` is for files of an
//! unknown program; what the dialects read differently there is reported.

mod collect;
mod detect;
mod generic;
mod mysql;
mod order;
mod php;
mod python;
mod samba;
mod scan;
mod write;

use std::{collections::BTreeSet, path::Path};

use self::scan::Scan;
pub(super) use self::{
    detect::dialect_of,
    write::{has_own_form, unreadable, write},
};
use super::{Dialect, WarningReason, findings::Findings};

/// Reads a file in its dialect, which is recognised if it is not known.
pub(super) fn read(text: &str, dialect: Option<Dialect>, path: &Path, found: &mut Findings) {
    let evidence = detect::Evidence::of_text(text, path);
    let dialect = dialect.or(evidence.dialect());
    let mut scan = Scan::of(text, dialect, found);
    if dialect.is_none() && (evidence.suggests_python || scan.has_problems()) {
        // Only Python continues a value after an empty line.
        let python = Scan::of(text, Some(Dialect::Python), found);
        if python.is_understood() {
            scan = python;
        }
    }
    if scan.dialect.is_none() && !scan.has_problems() {
        scan = compare_dialects(scan, text, found);
    }
    found.content.dialect = scan.dialect;
    collect::collect(scan, found);
}

/// See [`crate::SettingsFile::setting`].
pub(super) fn setting(key: &str, dialect: Option<Dialect>) -> String {
    let (section, name) = key.rsplit_once('/').unwrap_or(("", key));
    match dialect {
        // The sections of php.ini are only for its readers.
        Some(Dialect::Php) if section.is_empty() || PHP_SECTIONS.contains(&section) => {
            format!("/{name}")
        }
        Some(Dialect::Php) => key.to_owned(),
        Some(Dialect::Mysql) => format!("{section}/{}", mysql::setting(name)),
        Some(Dialect::Samba) => format!("{section}/{}", samba::setting(name)),
        Some(_) => format!("{section}/{}", name.to_lowercase()),
        None => key.to_lowercase(),
    }
}

/// Reads a file without recognising its dialect.
pub(super) fn read_as(text: &str, dialect: Option<Dialect>, found: &mut Findings) {
    collect::collect(Scan::of(text, dialect, found), found);
}

/// Warns about the lines that a dialect reads differently, unless it cannot read the file at all.
fn compare_dialects(mut generic: Scan, text: &str, found: &mut Findings) -> Scan {
    let mut differences = BTreeSet::new();
    let mut is_only_for_python = true;
    for &dialect in Dialect::INI {
        let other = Scan::of(text, Some(dialect), found);
        if other.has_problems() {
            found.content.ruled_out.push(dialect);
            continue;
        }
        // Python is the last one.
        is_only_for_python &= match dialect {
            Dialect::Python => other.differences(&generic).next().is_none(),
            _ => !other.is_understood(),
        };
        if dialect == Dialect::Python && is_only_for_python && other.is_understood() {
            found.content.ruled_out.clear();
            return other;
        }
        differences.extend(generic.differences(&other));
        differences.extend(other.differences(&generic));
        let computed = other.found.content.warnings.iter();
        let computed = computed.filter(|warning| warning.reason == WarningReason::Computed);
        differences
            .extend(computed.filter_map(|warning| Some((warning.line?, warning.key.clone()))));
    }
    differences.extend(generic.repetitions());
    for (line, key) in differences {
        generic
            .found
            .warn(&key, Some(line), WarningReason::Dialects);
    }
    generic
}

/// Those of a stock php.ini that files in `conf.d` often override.
const PHP_SECTIONS: [&str; 6] = [
    "PHP",
    "Date",
    "Session",
    "MySQLi",
    "mail function",
    "opcache",
];
