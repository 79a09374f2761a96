//! The paths that belong to an app on a machine.

use std::path::{Path, PathBuf};

use globset::{GlobBuilder, GlobSet, GlobSetBuilder};
use holdfast_os::{Directory, DirectoryError, Owner, windows_names::folded};

pub(crate) use holdfast_model::app::is_plain_path as is_plain;

use crate::{
    Definition,
    error::{AppError, require},
    places,
    windows_path::{self, is_registry, is_windows, shown, unescape},
};

/// Paths are absolute text, as a manifest has them. They lie below the root on the disk.
#[derive(Debug)]
pub struct Scope {
    root: PathBuf,
    paths: Vec<String>,
    excluded: GlobSet,
    /// The account of the service on Windows, which may use all that is created for it.
    account: Option<String>,
}

impl Scope {
    /// A pattern without a `/` matches names, and any other the ends of paths.
    pub fn new(root: &Path, paths: &[String], exclude: &[String]) -> Result<Self, AppError> {
        require(!paths.is_empty(), || {
            "an app needs a path; name a file or a folder".to_owned()
        })?;
        let own = windows_path::stored(&places::settings(Path::new("/")));
        for (index, path) in paths.iter().enumerate() {
            require(is_plain(path), || {
                format!(
                    "{path:?} is not an absolute path below /; write it without `..`, as in /etc/shop"
                )
            })?;
            require(
                is_windows(path) == is_windows(&paths[0])
                    && (!is_windows(path) || windows_path::is_valid(path)),
                || {
                    format!(
                        "{} cannot be part of an app on Windows; name a file, a folder or a registry key",
                        shown(path)
                    )
                },
            )?;
            let mut others = paths[..index]
                .iter()
                .map(String::as_str)
                .chain(FORBIDDEN)
                .chain([own.as_str()]);
            if let Some(other) = others.find(|other| overlap(path, other)) {
                let (path, other) = (shown(path), shown(other));
                return Err(AppError::Invalid(format!(
                    "{path} overlaps {other}, which is named twice or cannot be part of an app; name narrower paths"
                )));
            }
        }
        let invalid = |error| AppError::Invalid(format!("{error}; use a pattern such as '*.log'"));
        let (mut excluded, is_windows) = (GlobSetBuilder::new(), is_windows(&paths[0]));
        // No editor leaves anything in the registry.
        let temporary = TEMPORARY.map(|name| {
            if is_windows {
                format!("/?:/**/{name}")
            } else {
                name.to_owned()
            }
        });
        for pattern in exclude.iter().chain(&temporary) {
            let pattern = if is_windows {
                folded(&stored_pattern(pattern))
            } else {
                pattern.clone()
            };
            let pattern = match pattern.trim_end_matches('/') {
                absolute if absolute.starts_with('/') => absolute.to_owned(),
                end => format!("**/{end}"),
            };
            let glob = GlobBuilder::new(&pattern).literal_separator(true).build();
            excluded.add(glob.map_err(invalid)?);
        }
        Ok(Self {
            root: root.to_owned(),
            account: None,
            paths: paths.to_vec(),
            excluded: excluded.build().map_err(invalid)?,
        })
    }

    /// The paths of an app below `root`.
    pub fn of(definition: &Definition, root: &Path) -> Result<Self, AppError> {
        Self::new(root, &definition.paths, &definition.exclude)
    }

    /// One path that the caller has chosen, with all its names.
    pub fn of_path(root: &Path, path: &str) -> Self {
        Self {
            root: root.to_owned(),
            paths: vec![path.to_owned()],
            excluded: GlobSet::empty(),
            account: None,
        }
    }

    /// For a service of Windows with this account.
    #[must_use]
    pub fn with_account(self, account: Option<String>) -> Self {
        Self { account, ..self }
    }

    /// The folder that stands for `/`.
    pub fn root(&self) -> &Path {
        &self.root
    }

    /// The files and folders that the definition names.
    pub fn paths(&self) -> &[String] {
        &self.paths
    }

    /// Whether a path is one of them or below one, and not excluded.
    pub fn contains(&self, path: &str) -> bool {
        let is_excluded = |it: &Path| match it.to_str().filter(|it| is_windows(it)) {
            // A name of the registry may be typed as it is, or as it is stored.
            Some(it) => [it, &unescape(it).replace('\\', "/")]
                .iter()
                .any(|it| self.excluded.is_match(folded(it))),
            None => self.excluded.is_match(it),
        };
        self.paths.iter().any(|own| {
            let mut below = Path::new(path)
                .ancestors()
                .take_while(|it| it.starts_with(own));
            is_within(path, own) && !below.any(is_excluded)
        })
    }

    /// The same for a path on the disk.
    pub fn contains_file(&self, file: &Path) -> bool {
        if self.is_on_windows() {
            return self.contains(&windows_path::stored(file));
        }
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
        match is_windows(path) {
            true if self.is_on_windows() => windows_path::on_machine(path),
            // Below another root, each drive and the registry are folders.
            true => self.root.join(path[1..].replacen(':', "", 1)),
            false => self.root.join(path.trim_start_matches('/')),
        }
    }

    /// Who gets what is created, instead of the owners that entries name.
    pub(crate) fn owner(&self) -> Result<Option<Owner>, AppError> {
        let owner = self
            .account
            .as_deref()
            .map(|it| Owner::resolve(Some(it), None));
        owner
            .transpose()
            .map_err(|why| AppError::Invalid(format!("the app's account {why}")))
    }

    /// On Windows, fails if a path or a folder above it belongs to another user than the service.
    pub(crate) fn check_owners(&self, _path: &str) -> Result<(), AppError> {
        #[cfg(windows)]
        if let Some(foreign) =
            holdfast_os::ForeignOwner::of(&self.on_disk(_path), self.owner()?.map(|it| it.uid))
        {
            return Err(AppError::Invalid(foreign.to_string()));
        }
        Ok(())
    }

    /// Whether a path is in the registry of this machine.
    pub(crate) fn is_in_registry(&self, path: &str) -> bool {
        self.is_on_windows() && is_registry(path)
    }

    fn is_on_windows(&self) -> bool {
        cfg!(windows) && self.root == Path::new("/")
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

fn overlap(one: &str, other: &str) -> bool {
    let fold = |path| {
        if is_windows(one) {
            folded(path)
        } else {
            path.to_owned()
        }
    };
    let (one, other) = (fold(one), fold(other));
    is_within(&one, &other) || is_within(&other, &one)
}

/// A pattern with the separators of Windows, which may begin with a drive or the registry.
fn stored_pattern(typed: &str) -> String {
    let pattern = typed.replace('\\', "/");
    match pattern.split_once('/') {
        Some((_, key)) if windows_path::of_registry_key(typed).is_some() => format!("/HKLM:/{key}"),
        Some((drive, _)) if drive.len() == 2 && drive.ends_with(':') => format!("/{pattern}"),
        _ => pattern,
    }
}

/// Through these, a write to the store could change what an agent does, or reach keys and devices.
const FORBIDDEN: [&str; 15] = [
    "/etc/holdfast",
    "/var/lib/kvagent",
    "/var/lib/holdfast",
    "/run/kvagent",
    "/dev",
    "/proc",
    "/sys",
    "/C:/ProgramData/Holdfast",
    "/C:/ProgramData/Microsoft/Crypto",
    "/C:/Program Files/Holdfast",
    "/HKLM:/SAM",
    "/HKLM:/SECURITY",
    "/HKLM:/SOFTWARE/Microsoft/Cryptography",
    "/HKLM:/SOFTWARE/Microsoft/SystemCertificates",
    "/HKLM:/SYSTEM/CurrentControlSet/Services/kvagent",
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
    fn patterns_for_windows_ignore_case_and_may_have_its_separators() {
        let exclude = [
            "*.log",
            r"conf\Local",
            r"c:\shop\id",
            r"HKLM\SOFTWARE\Shop\Cache",
            "@NodeId",
            "@SCHLÜSSEL",
            r"@a:b\c",
            "@x%3Ay",
        ];
        let scope = scope(&["/C:/Shop", "/HKLM:/SOFTWARE/Shop"], &exclude).unwrap();
        for inside in [
            "/C:/Shop/a/id",
            "/HKLM:/SOFTWARE/Shop/4913",
            "/HKLM:/SOFTWARE/Shop/@a~",
        ] {
            assert!(scope.contains(inside), "{inside}");
        }
        for outside in [
            "/C:/Shop/A.LOG",
            "/C:/Shop/conf/local",
            "/C:/Shop/ID",
            "/C:/Shop/a~",
            "/HKLM:/SOFTWARE/Shop/cache/@a",
            "/HKLM:/SOFTWARE/Shop/@nodeid",
            "/HKLM:/SOFTWARE/Shop/@Schlüssel",
            "/HKLM:/SOFTWARE/Shop/@a%3Ab%5Cc",
            "/HKLM:/SOFTWARE/Shop/@x%3Ay",
        ] {
            assert!(!scope.contains(outside), "{outside}");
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
            &["/D:"],
            &["/C:/programdata"],
            &["/C:/PROGRA~3"],
            &["/C:/a", "/C:/A/b"],
            &["/C:/a", "/b"],
            &["/HKLM:/Software"],
            &[],
        ] {
            assert!(scope(paths, &[]).is_err(), "{paths:?}");
        }
    }
}
