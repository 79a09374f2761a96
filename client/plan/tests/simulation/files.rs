//! The files of the simulated service.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher as _},
};

use holdfast_plan::set::Digest;

pub(crate) const PATHS: [&str; 3] = ["main", "site", "state"];
/// The file that the service's package brings.
pub(crate) const MAIN: usize = 0;
pub(crate) const SITE: usize = 1;
pub(crate) const STATE: usize = 2;

/// By the positions in [`PATHS`].
pub(crate) type Tree = [Option<Content>; 3];

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(crate) struct Content {
    pub(crate) id: u32,
    pub(crate) flaw: Flaw,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
pub(crate) enum Flaw {
    None,
    /// The check notices it, and the service cannot load it.
    Typo,
    /// Only the service notices it.
    Fatal,
    /// The service ends some time after it has loaded it.
    Late,
    /// The service runs, but does not answer.
    Hang,
    /// Only an upgraded package can read it, and that can read no other `main`.
    NewFormat,
    /// The service is healthy, but listens only on loopback.
    Loopback,
}

/// What the store has.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(crate) struct Manifest {
    pub(crate) tree: Tree,
    pub(crate) captured_by: [Option<usize>; 3],
    /// Differs after each push that asks for a restart.
    pub(crate) restart: u32,
}

impl Manifest {
    pub(crate) fn digest(&self) -> Digest {
        digest((self.tree, self.restart))
    }
}

pub(crate) fn digest(value: impl Hash) -> Digest {
    let mut digest = Digest::default();
    digest.0[..8].copy_from_slice(&hash(value).to_le_bytes());
    digest
}

pub(crate) fn has(tree: &Tree, flaw: Flaw) -> bool {
    tree.iter().flatten().any(|content| content.flaw == flaw)
}

/// The positions at which they differ.
pub(crate) fn differences(one: Tree, other: Tree) -> impl Iterator<Item = usize> {
    (0..PATHS.len()).filter(move |path| one[*path] != other[*path])
}

pub(crate) fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

impl fmt::Debug for Content {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.flaw {
            Flaw::None => write!(f, "#{}", self.id),
            flaw => write!(f, "#{} {flaw:?}", self.id),
        }
    }
}

/// For the history.
pub(crate) fn show(tree: &Tree) -> String {
    let show = |content: &Option<Content>| content.map_or("-".to_owned(), |it| format!("{it:?}"));
    format!("[{}]", tree.each_ref().map(show).join(", "))
}
