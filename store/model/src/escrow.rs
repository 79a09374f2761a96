//! The keys of escrow: secrets that machines deposit, and markers beside them.
//!
//! | key | written by | says |
//! |---|---|---|
//! | `escrow/MACHINE/NAME/ID` | the machine, with [`NOTE`] | the secret |
//! | `….active` | the machine | it has put the secret to use |
//! | `….revealed` | a node, in the name of the reader | when the secret was first revealed |
//!
//! Every key is written once, so a machine needs only the capability `create`. Markers are plain keys, whose author and
//! time `list` shows.

/// Contains a folder for each machine, named like its identity.
pub const FOLDER: &str = "escrow/";
/// The suffix of the marker for a secret that was put to use.
pub const ACTIVE: &str = ".active";
/// The suffix of the marker for a revealed secret.
pub const REVEALED: &str = ".revealed";
/// The note of a secret that counts only with its [`ACTIVE`] marker.
pub const NOTE: &str = "deposited before use";

/// The machine, the name and the id in a key. The name is empty for a key directly in the machine's folder.
pub fn parts(key: &[u8]) -> Option<[&str; 3]> {
    let (machine, rest) = str::from_utf8(key)
        .ok()?
        .strip_prefix(FOLDER)?
        .split_once('/')?;
    let (name, id) = rest.rsplit_once('/').unwrap_or(("", rest));
    Some([machine, name, id])
}

/// The folder of a machine.
pub fn folder_of(machine: &str) -> String {
    format!("{FOLDER}{machine}/")
}

/// The key of the secret, if this is the key of a marker.
pub fn marked(key: &[u8]) -> Option<&[u8]> {
    parts(key)?;
    let mut suffixes = [ACTIVE, REVEALED].into_iter();
    suffixes.find_map(|suffix| key.strip_suffix(suffix.as_bytes()))
}
