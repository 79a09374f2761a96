//! Escrow: secrets that machines deposit, markers beside them, and [the rule](Machine) that decides their state.
//!
//! | key | written by | says |
//! |---|---|---|
//! | `escrow/MACHINE/NAME/ID` | the machine, with [`NOTE`] | the secret |
//! | `….active` | the machine, or a node in its name | it has put the secret to use |
//! | `….protector` | the machine | in its note: the id that BitLocker has given the secret |
//! | `….revealed` | a node, in the name of the reader | when the secret was first revealed |
//! | `….rotate` | an operator | the machine is to replace the secret |
//! | `….accepted` | an operator | this secret works, whatever was heard before |
//! | `holdfast/escrow/MACHINE` | a node | a [`MachineRecord`]: what the machine last said |
//!
//! A machine writes each key once, so it needs only the capability `create`. Markers are plain keys, whose author and
//! time `list` shows.

mod check_in;
mod deposit;
mod holder;
mod machine;
mod problem;
mod purpose;
#[cfg(test)]
mod tests;

pub use self::{
    check_in::{CheckedIn, check_request},
    deposit::{Deposit, DepositState},
    holder::{Heard, MachineRecord},
    machine::{Facts, Listed, Machine},
    problem::{Depositors, EscrowProblem, ProblemKind, report},
};

/// Contains a folder for each machine, named like its identity.
pub const FOLDER: &str = "escrow/";
/// The suffix of the marker for a secret that was put to use.
pub const ACTIVE: &str = ".active";
/// The suffix of the marker whose note is the id of a secret in BitLocker.
pub const PROTECTOR: &str = ".protector";
/// The suffix of the marker for a revealed secret.
pub const REVEALED: &str = ".revealed";
/// The suffix of the marker for a secret that is to be replaced.
pub const ROTATE: &str = ".rotate";
/// The suffix of the marker for a secret that an operator vouches for.
pub const ACCEPTED: &str = ".accepted";
/// Contains a [`MachineRecord`] for each machine. Only nodes write there.
pub const RECORDS: &str = "holdfast/escrow/";
/// The cluster time in ms of the latest check-in that a revert has lost. No machine has this name.
pub const REVERTED: &str = "holdfast/escrow/@reverted";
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
    let mut suffixes = [ACTIVE, PROTECTOR, REVEALED, ROTATE, ACCEPTED].into_iter();
    suffixes.find_map(|suffix| key.strip_suffix(suffix.as_bytes()))
}

/// The id of a protector in upper case, if the text is one. It is a GUID, which no secret resembles.
pub fn protector_in(text: &str) -> Option<String> {
    let id = text.trim().trim_matches(['{', '}']);
    let is_guid = id.split('-').map(str::len).eq([8, 4, 4, 4, 12])
        && id
            .bytes()
            .all(|byte| byte == b'-' || byte.is_ascii_hexdigit());
    is_guid.then(|| id.to_ascii_uppercase())
}

/// Whether an id begins with this text, apart from case, hyphens, braces and spaces.
pub fn id_starts_with(id: &str, start: &str) -> bool {
    fn plain(id: &str) -> impl Iterator<Item = u8> {
        id.bytes()
            .filter(|byte| !b"- {}".contains(byte))
            .map(|byte| byte.to_ascii_lowercase())
    }
    let length = plain(start).count();
    length > 0 && plain(id).take(length).eq(plain(start))
}
