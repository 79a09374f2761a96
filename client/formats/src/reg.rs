//! The `.reg` format: registry exports, "Windows Registry Editor Version 5.00" and, for reading, "REGEDIT4".
//!
//! Keys are relative to the top key, the deepest one that contains every `[key]` of the file.
//! (`[-key]` lines matter only if they are outside of it; then their parent counts.) The default
//! value `@` is named `(default)`; a value that actually has this name is `%28default)`. Names are
//! case-insensitive, as in the registry: the first spelling and the last value are used. Keys
//! without values are ignored.
//!
//! `REG_QWORD` is signed, as in .NET. Parameters have no types for what follows, so they are written by their content:
//! text with `%NAME%` as `REG_EXPAND_SZ`, other text as `REG_SZ`, a small `REG_QWORD` as `REG_DWORD`. Warnings name them.

mod collect;
mod data;
mod scan;
mod write;

use super::{encoding::TextEncoding, findings::Findings};

pub(super) use write::{has_own_form, write};

/// The top key of exports without a root.
pub(super) const DEFAULT_ROOT: &str = "HKEY_LOCAL_MACHINE\\SOFTWARE\\Holdfast";
/// The name of a key's default value.
const DEFAULT: &str = "(default)";
/// The name of a value that is actually called [`DEFAULT`].
const NAMED_DEFAULT: &str = "%28default)";

/// Reads keys relative to `root`. `code_page` is the encoding of binary text in REGEDIT4 files.
pub(super) fn read(
    text: &str,
    root: Option<&str>,
    code_page: Option<TextEncoding>,
    found: &mut Findings,
) {
    let mut scanned = found.first_pass();
    let items = scan::scan(text, code_page, &mut scanned);
    if found.extend(scanned) {
        collect::collect(items, root.map(parts).as_deref(), found);
    }
}

/// The parts of a root key. regedit shows `Computer` above the hives.
fn parts(root: &str) -> Vec<String> {
    let parts = root.split('\\').filter(|part| !part.is_empty());
    let parts = parts.skip_while(|part| part.eq_ignore_ascii_case("Computer"));
    parts.map(str::to_owned).collect()
}
