//! The addresses of a cluster's members on disk, for when those of a context do not respond.
//!
//! The context itself is not changed: it may be read-only, managed by a tool, or name a load balancer. A wrong address
//! does no harm, since each server must present a certificate of the cluster.

use std::{
    fs,
    io::{self, Read as _},
    path::{Path, PathBuf},
    time::SystemTime,
};

use holdfast_os::{Replacement, guarded_fs};

use crate::{context::is_host_and_port, transport::generation::Proof};

/// A file with one address per line, in one of several folders.
#[derive(Clone, Debug)]
pub struct MemberFile {
    paths: Vec<PathBuf>,
    is_writable: bool,
}

impl MemberFile {
    /// The file of a cluster. It is read from the folder with the newest one, and written to the first that allows it.
    pub fn new(cluster: &str, folders: impl IntoIterator<Item = PathBuf>) -> Self {
        let cluster = cluster.replace(|c: char| !c.is_ascii_alphanumeric(), "-");
        let name = format!("members-{cluster}");
        let path = |folder: PathBuf| std::path::absolute(folder.join(&name)).ok();
        Self {
            paths: folders.into_iter().filter_map(path).collect(),
            is_writable: true,
        }
    }

    /// For dry runs, which write nothing.
    #[must_use]
    pub fn writable(self, is_writable: bool) -> Self {
        Self {
            is_writable,
            ..self
        }
    }

    /// The addresses; none if the file is missing or damaged.
    pub(crate) fn load(&self) -> Vec<String> {
        let text = self
            .read("")
            .max()
            .map(|(_, text)| text)
            .unwrap_or_default();
        let addresses = text.lines().filter(|line| is_host_and_port(line));
        addresses.map(str::to_owned).collect()
    }

    /// Replaces the addresses if they differ. Nothing fails because they cannot be written.
    pub fn save(&self, addresses: &[String]) {
        if !addresses.is_empty() && self.load() != addresses {
            self.write("", &(addresses.join("\n") + "\n"));
        }
    }

    /// The latest generation in any of the folders.
    pub(crate) fn load_generation(&self) -> Option<Proof> {
        let proofs = self.read(GENERATION).filter_map(|(_, text)| {
            let (revision, header) = text.trim_end_matches('\n').split_once(' ')?;
            Some(Proof {
                revision: revision.parse().ok()?,
                header: header.parse().ok()?,
            })
        });
        proofs.max()
    }

    pub(crate) fn save_generation(&self, proof: &Proof) {
        let header = proof.header.to_str().unwrap_or_default();
        self.write(GENERATION, &format!("{} {header}\n", proof.revision));
    }

    /// The files with this extension, and their times.
    pub(crate) fn read(&self, extension: &str) -> impl Iterator<Item = (SystemTime, String)> {
        self.paths.iter().filter_map(move |path| {
            let path = path.with_extension(extension);
            let meta = fs::symlink_metadata(&path)
                .ok()
                .filter(fs::Metadata::is_file)?;
            let mut text = String::new();
            let mut file = guarded_fs::open(path).ok()?.take(MAX_BYTES);
            file.read_to_string(&mut text).ok()?;
            Some((meta.modified().ok()?, text))
        })
    }

    /// Not synced: a lost file is written again.
    fn write(&self, extension: &str, text: &str) {
        self.write_first(extension, text, false);
    }

    /// Returns whether the text is on the disk.
    pub(crate) fn write_durably(&self, extension: &str, text: &str) -> bool {
        self.write_first(extension, text, true)
    }

    fn write_first(&self, extension: &str, text: &str, syncs: bool) -> bool {
        let paths = self.paths.iter().map(|path| path.with_extension(extension));
        // Root leaves no files where another user could redirect them.
        let mut paths = paths.filter(|path| self.is_writable && !guarded_fs::is_shared(path));
        paths.any(|path| {
            replace(&path, text, syncs)
                .inspect_err(|error| tracing::debug!(%error, ?path, "a file could not be saved"))
                .is_ok()
        })
    }
}

/// Atomic, also among concurrent processes.
fn replace(path: &Path, text: &str, syncs: bool) -> io::Result<()> {
    guarded_fs::create_dir_all(&path.with_file_name(""), 0o755)?;
    let new = Replacement::begin_concurrently(path, 0o666)?.with(text.as_bytes())?;
    if syncs {
        new.commit()
    } else {
        new.commit_without_sync()
    }
}

/// The extension of the file with the generation of a recovered cluster.
const GENERATION: &str = "generation";
const MAX_BYTES: u64 = 1024 * 1024;

#[cfg(all(test, target_os = "linux"))]
mod tests {
    use std::os::unix::fs::{PermissionsExt as _, chown, symlink};

    use super::*;

    #[test]
    fn a_folder_of_another_user_is_left_alone() {
        let folder = tempfile::tempdir().unwrap();
        let at = |name| folder.path().join(name);
        fs::create_dir(at("foreign")).unwrap();
        fs::set_permissions(at("foreign"), fs::Permissions::from_mode(0o555)).unwrap();
        if holdfast_os::Owner::current().uid == 0 {
            chown(at("foreign"), Some(65_534), None).unwrap();
        }
        symlink(at("foreign"), at("link")).unwrap();
        let file = MemberFile::new(
            "../a",
            ["foreign", "foreign/new", "link", "own/new"].map(at),
        );
        file.save(&["a:1".to_owned()]);
        assert_eq!(fs::read_dir(at("foreign")).unwrap().count(), 0);
        assert!(at("own/new/members----a").is_file());
        assert_eq!(file.load(), ["a:1"]);
    }

    #[test]
    fn concurrent_writers_leave_one_complete_file() {
        let folder = tempfile::tempdir().unwrap();
        let file = &MemberFile::new("a", [folder.path().to_owned()]);
        std::thread::scope(|scope| {
            for port in 1..=8 {
                scope.spawn(move || {
                    file.save(&[format!("a:{port}"), format!("b:{port}")]);
                    assert_eq!(file.load().len(), 2);
                });
            }
        });
        assert_eq!(fs::read_dir(folder.path()).unwrap().count(), 1);
    }
}
