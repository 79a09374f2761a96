//! The name of a slot, which is the file for the last good state of one handle.
//!
//! Nothing identifies a type across builds, and two builds may need different states although the type has kept its name. So each
//! build has slots of its own. A name only decides what a handle may replace, never what it may read.

use std::{
    fmt,
    hash::{DefaultHasher, Hash, Hasher as _},
    path::Path,
    sync::LazyLock,
};

use crate::cache::file;

/// Its parts are digests.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct SlotName {
    pub(super) prefix: u64,
    pub(super) build: u64,
    reader: Reader,
    /// Tells apart the handles of one reader that are open at once.
    number: u64,
}

/// What decides within one build which states a handle accepts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Reader(u64);

impl Reader {
    pub(crate) fn of(identity: impl Hash) -> Self {
        Self(hash(identity))
    }
}

impl SlotName {
    /// The first slot of a reader in this build.
    pub(super) fn first(prefix: &str, reader: Reader) -> Self {
        Self {
            prefix: file::digest(super::ANY_CLUSTER, prefix),
            build: *THIS_BUILD,
            reader,
            number: 0,
        }
    }

    /// `None` for any other file.
    pub(super) fn of_file(path: &Path) -> Option<Self> {
        let stem = path.file_name()?.to_str()?.strip_suffix(EXTENSION)?;
        let mut parts = stem.split('-');
        let mut next = || u64::from_str_radix(parts.next()?, 16).ok();
        let name = Self {
            prefix: next()?,
            build: next()?,
            reader: Reader(next()?),
            number: next()?,
        };
        (name.to_string() == stem).then_some(name)
    }

    pub(super) fn numbered(self, number: u64) -> Self {
        Self { number, ..self }
    }

    pub(super) fn file(self) -> String {
        format!("{self}{EXTENSION}")
    }

    pub(super) fn has_reader_of(self, other: Self) -> bool {
        (self.prefix, self.build, self.reader) == (other.prefix, other.build, other.reader)
    }

    pub(super) fn is_of_this_build(self) -> bool {
        self.build == *THIS_BUILD
    }
}

impl fmt::Display for SlotName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self {
            prefix,
            build,
            reader: Reader(reader),
            number,
        } = self;
        write!(f, "{prefix:016x}-{build:016x}-{reader:016x}-{number:x}")
    }
}

/// It needs to be stable only within one build.
fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// The length and time of the program's file. On Linux that is the running one, also after an update has replaced it.
static THIS_BUILD: LazyLock<u64> = LazyLock::new(|| {
    let running = Path::new("/proc/self/exe").metadata();
    let file = running.or_else(|_| std::env::current_exe()?.metadata());
    hash(file.ok().map(|file| (file.len(), file.modified().ok())))
});

const EXTENSION: &str = ".state";
