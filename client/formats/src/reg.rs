//! The `.reg` format: registry exports, "Windows Registry Editor Version 5.00" and, for reading, "REGEDIT4".
//!
//! Keys are relative to the top key, the deepest one that contains every `[key]` of the file.
//! (`[-key]` lines matter only if they are outside of it; then their parent counts.) The default
//! value `@` is named `(default)`; a value that actually has this name is `%28default)`. Names are
//! case-insensitive, as in the registry: the first spelling and the last value are used. Keys
//! without values are ignored.
//!
//! `REG_QWORD` is signed, as in .NET. Parameters have no types for what follows, so they are written by their content:
//! text with `%NAME%` as `REG_EXPAND_SZ`, other text as `REG_SZ`, a small `REG_QWORD` as `REG_DWORD`.

mod collect;
mod data;
mod scan;
mod write;

use super::{Document, encoding::TextEncoding, findings::Findings};

pub(super) use write::write;

/// The name of a key's default value.
const DEFAULT: &str = "(default)";
/// The name of a value that is actually called [`DEFAULT`].
const NAMED_DEFAULT: &str = "%28default)";

/// Reads keys relative to `root`, and also returns the key to which they are relative. `code_page` is the encoding of
/// binary text in REGEDIT4 files.
pub(super) fn read(
    text: &str,
    root: Option<&str>,
    code_page: Option<TextEncoding>,
    found: &mut Findings,
) -> (Document, String) {
    let root: Option<Vec<String>> = root.map(|root| {
        let parts = root.trim_matches('\\').split('\\');
        parts.map(str::to_owned).collect()
    });
    let items = scan::scan(text, code_page, found);
    let collected = collect::collect(items, root.as_deref());
    let (document, top) = found.check(collected).unwrap_or_default();
    (document, top.join("\\"))
}
