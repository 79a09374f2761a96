//! What root takes as settings or as a program.

use rand::{SeedableRng as _, rngs::StdRng, seq::IndexedRandom as _};

use super::*;

/// The way to `a/b/link`, which leads through the link `c/folder` to `d/e/file`, and a folder that is not on it.
const WAY: [&str; 8] = ["", "a", "a/b", "c", "d", "d/e", "d/e/file", "beside"];
const LINKS: [&str; 2] = ["a/b/link", "c/folder"];

/// Owner, group and mode.
type Rights = (u32, u32, u32);

const ONLY_ROOT: [Rights; 4] = [
    (0, 0, 0o700),
    (0, 0, 0o775),
    (0, USER, 0o755),
    (0, USER, 0o2750),
];
const ALSO_OTHERS: [Rights; 5] = [
    (USER, 0, 0o555),
    (USER, 0, 0o1777),
    (0, USER, 0o770),
    (0, 0, 0o757),
    (0, 0, 0o777),
];

fn with_way() -> Folders {
    let folders = Folders::new();
    for name in ["a/b", "c", "d/e", "beside"] {
        fs::create_dir_all(folders.at(name)).unwrap();
    }
    folders.file("d/e/file", "text", 0, 0o755);
    symlink("../../c/folder/file", folders.at("a/b/link")).unwrap();
    folders.link("c/folder", "d/e");
    folders
}

#[test]
#[ignore = "ci: needs root"]
fn a_file_is_trusted_exactly_if_only_root_can_change_the_way_to_it() {
    let folders = with_way();
    let path = folders.at("a/b/link");
    for seed in 0..500 {
        let random = &mut StdRng::seed_from_u64(seed);
        let places = [&WAY[..], &LINKS].concat();
        let count = *[0, 1, 1, 2].choose(random).unwrap();
        let open = Vec::from_iter(places.sample(random, count).copied());
        for name in places {
            let choices = if open.contains(&name) {
                &ALSO_OTHERS[..]
            } else {
                &ONLY_ROOT[..]
            };
            let (owner, group, mode) = *choices.choose(random).unwrap();
            if LINKS.contains(&name) {
                let owner = if open.contains(&name) { USER } else { 0 };
                lchown(folders.at(name), Some(owner), Some(group)).unwrap();
            } else {
                lchown(folders.at(name), Some(owner), Some(group)).unwrap();
                fs::set_permissions(folders.at(name), fs::Permissions::from_mode(mode)).unwrap();
            }
        }
        let is_trusted = open.iter().all(|name| *name == "beside");
        let results = [
            check_trusted(&path),
            read_trusted(&path).map(drop),
            crate::command(&path, &["argument"]).map(drop),
        ];
        for result in results {
            assert_eq!(
                result.is_ok(),
                is_trusted,
                "seed {seed}: {open:?}: {result:?}"
            );
        }
    }
}

#[test]
#[ignore = "ci: needs root"]
fn in_a_folder_like_tmp_only_the_entries_of_root_are_trusted() {
    let folders = Folders::new();
    folders.set("", 0, 0o1777);
    read_trusted(&folders.file("roots", "", 0, 0o644)).unwrap();
    assert_refused(read_trusted(&folders.file("users", "", USER, 0o644)));
    check_trusted(&folders.at("missing/file")).unwrap();
    assert_refused(check_trusted(&folders.at("user/missing/file")));
    let missing = read_trusted(&folders.at("missing")).unwrap_err();
    assert_eq!(missing.kind(), io::ErrorKind::NotFound);
    assert!(read_trusted(&folders.link("loop", "loop")).is_err());
}

#[test]
#[ignore = "ci: needs root"]
fn a_refusal_names_the_file_the_writer_and_the_place() {
    let folders = Folders::new();
    let file = folders.file("user/settings", "", 0, 0o600);
    let error = read_trusted(&file).unwrap_err().to_string();
    let (file, folder) = (file.display(), folders.at("user"));
    let expected = format!(
        "{file}, because user {USER} can change {};",
        folder.display()
    );
    assert!(error.contains(&expected), "{error}");
}

#[test]
#[ignore = "ci: needs root"]
fn an_access_control_list_that_lets_a_user_write_counts() {
    let folders = Folders::new();
    let file = folders.at("root/public");
    lchown(&file, None, Some(0)).unwrap();
    let allow = |permissions: u16| {
        // The owner, one user, the group, the mask and the others.
        let entries = [(1, 6), (2, permissions), (4, 4), (16, permissions), (32, 4)];
        let mut list = 2_u32.to_le_bytes().to_vec();
        for (tag, permissions) in entries {
            list.extend([tag, permissions].into_iter().flat_map(u16::to_le_bytes));
            list.extend(USER.to_le_bytes());
        }
        let flags = rustix::fs::XattrFlags::empty();
        rustix::fs::setxattr(&file, "system.posix_acl_access", &list, flags).unwrap();
    };
    allow(4);
    read_trusted(&file).unwrap();
    allow(6);
    assert_refused(read_trusted(&file));
}
