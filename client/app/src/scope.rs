//! The paths that belong to an app on a machine.

use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_os::{Directory, DirectoryError};

use crate::error::{AppError, require};

/// Paths are absolute text, as a manifest has them. They lie below the root on the disk.
#[derive(Debug)]
pub struct Scope {
    root: PathBuf,
    paths: Vec<String>,
    excluded: GlobSet,
}

impl Scope {
    /// A pattern without a `/` matches names, and any other the ends of paths.
    pub fn new(root: &Path, paths: &[String], exclude: &[String]) -> Result<Self, AppError> {
        require(!paths.is_empty(), || {
            "an app needs a path; name a file or a folder".to_owned()
        })?;
        for (index, path) in paths.iter().enumerate() {
            require(is_plain(path), || {
                format!(
                    "{path:?} is not an absolute path below /; write it without `..`, as in /etc/shop"
                )
            })?;
            let others = paths[..index].iter().map(String::as_str);
            if let Some(other) = others.chain(FORBIDDEN).find(|other| overlap(path, other)) {
                return Err(AppError::Invalid(format!(
                    "{path} overlaps {other}, which cannot be part of the same app; name narrower paths"
                )));
            }
        }
        let invalid = |error| AppError::Invalid(format!("{error}; use a pattern such as '*.log'"));
        let mut excluded = GlobSetBuilder::new();
        for pattern in exclude.iter().map(String::as_str).chain(TEMPORARY) {
            let pattern = match pattern.trim_end_matches('/') {
                absolute if absolute.starts_with('/') => absolute.to_owned(),
                end => format!("**/{end}"),
            };
            let glob = GlobBuilder::new(&pattern).literal_separator(true).build();
            excluded.add(glob.map_err(invalid)?);
        }
        Ok(Self {
            root: root.to_owned(),
            paths: paths.to_vec(),
            excluded: excluded.build().map_err(invalid)?,
        })
    }

    /// One path that the caller has chosen, with all its names.
    pub fn of_path(root: &Path, path: &str) -> Self {
        Self {
            root: root.to_owned(),
            paths: vec![path.to_owned()],
            excluded: GlobSet::empty(),
        }
    }

    /// The files and folders that the definition names.
    pub fn paths(&self) -> &[String] {
        &self.paths
    }

    /// Whether a path is one of them or below one, and not excluded.
    pub fn contains(&self, path: &str) -> bool {
        self.paths.iter().any(|own| {
            let mut below = Path::new(path)
                .ancestors()
                .take_while(|it| it.starts_with(own));
            is_within(path, own) && !below.any(|it| self.excluded.is_match(it))
        })
    }

    /// The same for a path on the disk.
    pub fn contains_file(&self, file: &Path) -> bool {
        let below = file
            .strip_prefix(&self.root)
            .map(|it| Path::new("/").join(it));
        below.is_ok_and(|path| self.contains(&path.to_string_lossy()))
    }

    /// Whether another app has one of its files.
    pub fn overlaps(&self, other: &Self) -> bool {
        let overlaps = |path: &String| other.paths.iter().any(|other| overlap(path, other));
        self.root == other.root && self.paths.iter().any(overlaps)
    }

    /// Where a path is on the disk.
    pub fn on_disk(&self, path: &str) -> PathBuf {
        self.root.join(path.trim_start_matches('/'))
    }

    /// The folder that contains a path, and the name in it.
    pub(crate) fn open<'a>(&self, path: &'a str) -> Result<(Directory, &'a str), DirectoryError> {
        let (parent, name) = split(path);
        Ok((Directory::open(&self.on_disk(parent))?, name))
    }
}

/// The parent and the name.
pub(crate) fn split(path: &str) -> (&str, &str) {
    path.rsplit_once('/').unwrap_or(("", path))
}

pub(crate) fn is_within(path: &str, folder: &str) -> bool {
    let rest = path.strip_prefix(folder);
    rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// Whether a path is absolute, and has one spelling.
pub(crate) fn is_plain(path: &str) -> bool {
    let is_name = |name: &str| !["", ".", ".."].contains(&name) && !name.contains(char::is_control);
    path.strip_prefix('/')
        .is_some_and(|rest| rest.split('/').all(is_name))
}

fn overlap(one: &str, other: &str) -> bool {
    is_within(one, other) || is_within(other, one)
}

/// Through these, a write to the store could change what an agent does, or reach keys and devices.
const FORBIDDEN: [&str; 7] = [
    "/etc/holdfast",
    "/var/lib/kvagent",
    "/var/lib/holdfast",
    "/run/kvagent",
    "/dev",
    "/proc",
    "/sys",
];
/// Of editors, package managers and the agent.
const TEMPORARY: [&str; 10] = [
    "*~",
    ".*.sw[a-px]",
    "4913",
    ".#*",
    "#*#",
    ".*.kate-swp",
    ".goutputstream-*",
    "*.dpkg-new",
    "*.dpkg-tmp",
    ".*.kvagent-new",
];

#[cfg(test)]
mod tests {
    use super::*;

    fn scope(paths: &[&str], exclude: &[&str]) -> Result<Scope, AppError> {
        let owned = |texts: &[&str]| Vec::from_iter(texts.iter().map(ToString::to_string));
        Scope::new(Path::new("/"), &owned(paths), &owned(exclude))
    }

    #[test]
    fn excluded_and_neighbouring_paths_are_outside() {
        let scope = scope(
            &["/etc/shop"],
            &["*.log", "cache/", "conf.d/local", "/etc/shop/id"],
        )
        .unwrap();
        for inside in ["", "/a", "/a/id", "/local"] {
            assert!(scope.contains(&format!("/etc/shop{inside}")), "{inside}");
        }
        for outside in [
            "2",
            "/a/b.log",
            "/cache/a",
            "/conf.d/local",
            "/id",
            "/a~",
            "/.a.swp",
        ] {
            assert!(!scope.contains(&format!("/etc/shop{outside}")), "{outside}");
        }
    }

    #[test]
    fn paths_that_reach_the_agent_or_each_other_are_refused() {
        for paths in [
            &["/"][..],
            &["/etc"],
            &["/etc/holdfast/apps"],
            &["/a/../etc"],
            &["a"],
            &["/a", "/a/b"],
            &[],
        ] {
            assert!(scope(paths, &[]).is_err(), "{paths:?}");
        }
    }
}
