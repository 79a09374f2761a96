//! Earlier releases: their programs, and what they wrote. `tests/releases/README.md` says how to add one.

use std::{
    env, fs,
    path::{Path, PathBuf},
};

/// An earlier release, named by its commit.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Release(pub String);

impl Release {
    /// Those with a folder in `tests/releases`.
    pub fn all() -> Vec<Self> {
        let entries = fs::read_dir(folder()).expect("tests/releases exists");
        let folders = entries.flatten().filter(|entry| entry.path().is_dir());
        let all: Vec<_> = folders
            .map(|entry| Self(entry.file_name().to_string_lossy().into_owned()))
            .filter(|release| release.0 != PRERELEASE)
            .collect();
        assert!(!all.is_empty(), "tests/releases has no release");
        all
    }

    /// The files with this name of all releases that have one.
    pub fn all_recorded(name: &str) -> Vec<PathBuf> {
        let mut files = Vec::from_iter(Self::all().iter().map(|it| it.recorded(name)));
        files.retain(|file| file.exists());
        assert!(!files.is_empty(), "no release has {name}");
        files
    }

    /// The only one whose nodes and clients work with those of this workspace.
    pub fn previous() -> Self {
        Self(PREVIOUS.to_owned())
    }

    /// Those whose nodes must all stop for an upgrade.
    pub fn before_previous() -> Vec<Self> {
        let all = Self::all().into_iter();
        all.filter(|release| release.0 != PREVIOUS).collect()
    }

    /// Its version number.
    pub fn version(&self) -> String {
        let text = fs::read_to_string(self.recorded("version"));
        text.expect("a release has a version").trim().to_owned()
    }

    /// A file or folder that it wrote.
    pub fn recorded(&self, name: &str) -> PathBuf {
        folder().join(&self.0).join(name)
    }

    /// Its `kvd`, `kvctl` or `kvagent`. Panics if that was not built.
    pub fn program(&self, name: &str) -> PathBuf {
        let folder = env::var_os("HOLDFAST_RELEASES").unwrap_or_default();
        let program = Path::new(&folder).join(&self.0).join(name);
        program.canonicalize().unwrap_or_else(|_| {
            panic!(
                "{} is missing; run `export HOLDFAST_RELEASES=$(.ci/build-releases)`",
                program.display()
            )
        })
    }
}

/// `tests/releases`.
pub fn folder() -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("releases")
}

/// The folder with the data of versions before the first release. Their programs are never built.
pub fn prerelease_folder() -> PathBuf {
    folder().join(PRERELEASE)
}

const PREVIOUS: &str = "164e32fa";
const PRERELEASE: &str = "prerelease";
