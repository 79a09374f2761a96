mod trust;

use std::{
    os::{
        fd::AsRawFd as _,
        unix::fs::{PermissionsExt as _, lchown, symlink},
    },
    process::Command,
};

use super::*;

const USER: u32 = 65_534;

/// The folder `root` with the files `private` and `public`, and the folder `user` of another user.
struct Folders(tempfile::TempDir);

impl Folders {
    fn new() -> Self {
        let this = Self(tempfile::tempdir().unwrap());
        for name in ["", "root", "user"] {
            fs::create_dir_all(this.at(name)).unwrap();
            this.set(name, 0, 0o755);
        }
        this.set("user", USER, 0o700);
        this.file("root/private", "root's", 0, 0o600);
        this.file("root/public", "root's", 0, 0o644);
        this
    }

    fn at(&self, name: &str) -> PathBuf {
        self.0.path().join(name)
    }

    fn set(&self, name: &str, owner: u32, mode: u32) {
        lchown(self.at(name), Some(owner), Some(USER)).unwrap();
        fs::set_permissions(self.at(name), fs::Permissions::from_mode(mode)).unwrap();
    }

    fn file(&self, name: &str, text: &str, owner: u32, mode: u32) -> PathBuf {
        fs::write(self.at(name), text).unwrap();
        self.set(name, owner, mode);
        self.at(name)
    }

    fn link(&self, name: &str, target: &str) -> PathBuf {
        symlink(self.at(target), self.at(name)).unwrap();
        self.at(name)
    }
}

#[track_caller]
fn assert_refused<T: std::fmt::Debug>(result: io::Result<T>) {
    let error = result.unwrap_err().to_string();
    assert!(error.contains("root does not"), "{error}");
}

#[test]
fn own_links_and_pipes_work_as_usual() {
    let folder = tempfile::tempdir().unwrap();
    let at = |name| folder.path().join(name);
    create_dir_all(&at("a/b"), 0o700).unwrap();
    symlink("./a/b", at("folder")).unwrap();
    symlink("folder/../file", at("link")).unwrap();
    write(at("link"), "old").unwrap();
    let location = Location::of(&at("link"), Access::Write).unwrap();
    location.replace(b"new").unwrap();
    assert_eq!(read(at("a/file")).unwrap(), b"new");
    assert!(!is_shared(&at("folder/missing/file")));
    symlink("loop", at("loop")).unwrap();
    assert!(read(at("loop")).is_err());

    let (reader, writer) = io::pipe().unwrap();
    write(format!("/dev/fd/{}", writer.as_raw_fd()), "piped").unwrap();
    drop(writer);
    assert_eq!(
        read(format!("/dev/fd/{}", reader.as_raw_fd())).unwrap(),
        b"piped"
    );
}

#[test]
#[ignore = "ci: needs root"]
fn links_of_a_user_lead_only_to_what_that_user_can_access() {
    let folders = Folders::new();
    let root = folders.link("user/folder", "root");
    let hard = folders.at("user/hard");
    fs::hard_link(folders.at("root/private"), &hard).unwrap();
    for path in [
        folders.link("user/file", "root/private"),
        root.join("private"),
        hard,
    ] {
        assert_refused(read(&path));
        assert_refused(write(&path, ""));
    }
    assert_refused(write(folders.link("user/dangling", "root/new"), ""));
    assert_refused(create_dir_all(&root.join("a/b"), 0o700));
    assert_refused(entry(root.join("public")));
    read(root.join("public")).unwrap();
    folders.set("root", 0, 0o700);
    assert_refused(read(root.join("public")));

    write(folders.link("user/inside", "user/own"), "text").unwrap();
    assert_eq!(read(folders.link("link", "user/own")).unwrap(), b"text");

    folders.set("", 0, 0o1777);
    let link = folders.link("in-tmp", "root/private");
    read(&link).unwrap();
    lchown(&link, Some(USER), None).unwrap();
    assert_refused(read(&link));
}

#[test]
#[ignore = "ci: needs root"]
fn root_uses_its_subfolders_behind_a_link_to_a_folder_of_the_user() {
    let folders = Folders::new();
    fs::create_dir(folders.at("user/disk")).unwrap();
    folders.set("user/disk", USER, 0o755);
    let link = folders.link("user/data", "user/disk");
    create_dir_all(&link.join("node/tls"), 0o700).unwrap();
    write(link.join("node/tls/key"), "root's").unwrap();
    assert_eq!(read(link.join("node/tls/key")).unwrap(), b"root's");

    // The user still cannot choose a file in them, or leave them.
    assert_refused(read(folders.link("user/key", "user/data/node/tls/key")));
    assert_refused(read(
        folders.link("user/tls", "user/data/node/tls").join("key"),
    ));
    assert_refused(read(link.join("../../root/private")));
    assert_refused(read(
        folders
            .link("user/up", "user/disk/../../root")
            .join("private"),
    ));
}

#[test]
#[ignore = "ci: needs root"]
fn the_groups_of_a_user_count_and_a_refusal_names_link_and_target() {
    let folders = Folders::new();
    let link = folders.link("user/link", "root/private");
    lchown(&link, Some(USER), None).unwrap();
    folders.set("root/private", 0, 0o640);
    read(&link).unwrap();
    let error = write(&link, "").unwrap_err().to_string();
    assert!(
        error.contains("user/link") && error.contains("root/private"),
        "{error}"
    );
    lchown(folders.at("root/private"), None, Some(USER - 1)).unwrap();
    assert_refused(read(&link));
    folders.set("root", 0, 0o2775);
    write(folders.link("user/folder", "root").join("new"), "").unwrap();
}

#[test]
#[ignore = "ci: needs root"]
fn only_the_top_of_a_read_only_mount_is_trusted_despite_its_mode() {
    let folders = Folders::new();
    for name in ["volume", "volume/below"] {
        fs::create_dir(folders.at(name)).unwrap();
        folders.set(name, 0, 0o777);
    }
    let links = ["volume/key", "volume/below/key"].map(|name| folders.link(name, "root/private"));
    assert_refused(read(&links[0]));
    let volume = folders.at("volume");
    let run = |command: &mut Command| assert!(command.arg(&volume).status().unwrap().success());
    run(Command::new("mount").args(["-o", "bind,ro"]).arg(&volume));
    let [top, below] = links.map(read);
    run(Command::new("umount").arg("--lazy"));
    top.unwrap();
    assert_refused(below);
}

#[test]
#[ignore = "ci: needs root"]
fn a_link_that_appears_after_the_check_is_not_followed() {
    let folders = Folders::new();
    fs::create_dir(folders.at("user/folder")).unwrap();
    let location = entry(folders.at("user/folder/private")).unwrap();
    fs::rename(folders.at("user/folder"), folders.at("user/moved")).unwrap();
    folders.link("user/folder", "root");
    folders.link("user/moved/private", "root/private");
    assert!(location.open(File::options().read(true)).is_err());
    location.replace(b"new").unwrap();
    assert_eq!(fs::read(folders.at("root/private")).unwrap(), b"root's");
}
