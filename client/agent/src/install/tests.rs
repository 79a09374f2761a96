//! Installing, inspecting and rejecting sets on a real disk.

use std::{
    fs,
    os::unix::fs::{MetadataExt as _, PermissionsExt as _, symlink},
    sync::Arc,
};

use holdfast_client::Value;

use super::*;
use crate::values::tests::{values, with_invalid};

/// A set with two files, one of them in a subfolder.
fn settings(folder: &Path, more: &str) -> SetSettings {
    let text = format!(
        r#"
name = "s"
folder = "{}"
prefixes = ["web/"]
{more}
[[file]]
path = "site.conf"
format = "raw"
key = "web/site"
mode = "0640"
[[file]]
path = "conf.d/all.json"
format = "json"
"#,
        folder.display()
    );
    toml::from_str(&text).unwrap()
}

fn single(folder: &Path) -> SetSettings {
    let text = format!(
        r#"
name = "s"
single = true
prefixes = ["web/"]
[[file]]
path = "{0}/a"
format = "raw"
key = "web/site"
[[file]]
path = "{0}/b"
format = "json"
"#,
        folder.display()
    );
    toml::from_str(&text).unwrap()
}

fn desired(settings: &SetSettings, site: &str) -> DesiredSet {
    let values = values("web/", &[("web/site", Value::Text(site.to_owned()))]);
    DesiredSet::build(settings, &Arc::new(values), None).unwrap()
}

fn install(settings: &SetSettings, serial: u64, site: &str) -> Result<Installed, InstallError> {
    let desired = desired(settings, site);
    let staged = stage(settings, serial, &desired)?;
    let installed = Installed::new(&desired, serial, staged.version());
    staged.install(settings.keep)?;
    Ok(installed)
}

fn folder() -> (tempfile::TempDir, PathBuf) {
    let folder = tempfile::tempdir().unwrap();
    // The folder for temporary files may be a symbolic link.
    let path = folder.path().canonicalize().unwrap();
    (folder, path)
}

#[test]
fn current_links_to_a_complete_version() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    for serial in 1..=5 {
        let installed = install(&set, serial, &format!("site {serial}")).unwrap();
        let current = root.join("set/current");
        assert_eq!(
            fs::read_to_string(current.join("site.conf")).unwrap(),
            format!("site {serial}")
        );
        assert!(current.join("conf.d/all.json").is_file());
        let mode = fs::metadata(current.join("site.conf"))
            .unwrap()
            .permissions()
            .mode();
        assert_eq!(mode & 0o7777, 0o640);
        assert_eq!(find_drift(&set, &installed).unwrap(), [""; 0]);
    }
    let mut left: Vec<_> = fs::read_dir(root.join("set"))
        .unwrap()
        .map(|entry| entry.unwrap().file_name().into_string().unwrap())
        .collect();
    left.sort();
    assert_eq!(left, ["000003-r7", "000004-r7", "000005-r7", "current"]);
}

#[test]
fn version_in_use_is_kept_if_the_record_is_lost() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    assert_eq!(next_serial(&set, 0).unwrap(), 1, "there is no folder");
    install(&set, 1, "one").unwrap();
    install(&set, 12, "two").unwrap();
    fs::create_dir(root.join("set/99999999999999999999-r1")).unwrap();
    fs::create_dir(root.join("set/000020-old")).unwrap();
    assert_eq!(next_serial(&set, 0).unwrap(), 13);
    assert_eq!(next_serial(&set, 30).unwrap(), 31);
    let current = root.join("set/current");
    let before = fs::metadata(current.join("site.conf")).unwrap().ino();
    let again = install(&set, 12, "two").unwrap_err().to_string();
    assert!(again.contains("could not replace"), "{again}");
    let after = fs::metadata(current.join("site.conf")).unwrap().ino();
    assert_eq!(after, before);
}

#[test]
#[ignore = "ci: needs root"]
fn missing_parent_folders_belong_to_the_agent() {
    let (_folder, root) = folder();
    let set = settings(
        &root.join("way/set"),
        "owner = \"1\"\nfolder_mode = \"0750\"",
    );
    install(&set, 1, "site").unwrap();
    let about = |path: &str| {
        let about = fs::metadata(root.join(path)).unwrap();
        (about.uid(), about.mode() & 0o777)
    };
    assert_eq!(
        about("way"),
        (0, 0o755),
        "the set's owner must not be able to replace other sets"
    );
    assert_eq!(about("way/set"), (1, 0o750));
    assert_eq!(about("way/set/current/conf.d"), (1, 0o750));
    assert_eq!(about("way/set/current/conf.d/all.json"), (1, 0o644));
}

#[test]
fn changes_to_installed_files_are_found_and_reverted() {
    type Change = fn(&Path);
    let changes: [(Change, &str); 7] = [
        (
            |at| fs::write(at.join("site.conf"), "x").unwrap(),
            "site.conf was edited",
        ),
        (
            |at| fs::remove_file(at.join("site.conf")).unwrap(),
            "site.conf is missing",
        ),
        (
            |at| fs::remove_dir_all(at.join("conf.d")).unwrap(),
            "conf.d/all.json is missing",
        ),
        (
            |at| {
                fs::set_permissions(at.join("site.conf"), fs::Permissions::from_mode(0o666))
                    .unwrap()
            },
            "site.conf has mode 0666 instead of 0640",
        ),
        (
            |at| fs::write(at.join("conf.d/extra.conf"), "x").unwrap(),
            "conf.d/extra.conf is not part of the set",
        ),
        (
            |at| {
                fs::rename(at.join("site.conf"), at.join("../elsewhere")).unwrap();
                symlink("../elsewhere", at.join("site.conf")).unwrap();
            },
            "site.conf is not a regular file",
        ),
        (
            |at| {
                let current = at.parent().unwrap().join("current");
                fs::remove_file(&current).unwrap();
                symlink("elsewhere", current).unwrap();
            },
            "current points to elsewhere",
        ),
    ];
    for (change, drift) in changes {
        let (_folder, root) = folder();
        let set = settings(&root.join("set"), "");
        let installed = install(&set, 1, "site").unwrap();
        change(&root.join("set").join(installed.version.as_deref().unwrap()));
        assert_eq!(find_drift(&set, &installed).unwrap(), [drift]);
        let again = install(&set, 2, "site").unwrap();
        assert_eq!(find_drift(&set, &again).unwrap(), [""; 0], "after {drift}");
    }
}

#[test]
fn symbolic_links_and_unusable_paths_are_rejected_unchanged() {
    let (_folder, root) = folder();
    fs::create_dir(root.join("real")).unwrap();
    symlink("real", root.join("link")).unwrap();
    let install_error = |set: &SetSettings| install(set, 1, "site").unwrap_err().to_string();

    let through = settings(&root.join("link/set"), "");
    assert!(install_error(&through).contains("symbolic link"));
    let itself = settings(&root.join("link"), "");
    assert!(install_error(&itself).contains("symbolic link"));
    assert_eq!(fs::read_dir(root.join("real")).unwrap().count(), 0);

    let taken = settings(&root.join("real"), "");
    fs::create_dir(root.join("real/current")).unwrap();
    assert!(install_error(&taken).contains("is not a symbolic link"));

    let open = root.join("open");
    fs::create_dir_all(open.join("of another program")).unwrap();
    fs::set_permissions(&open, fs::Permissions::from_mode(0o777)).unwrap();
    assert!(install_error(&settings(&open, "")).contains("writable by all users"));
    fs::set_permissions(&open, fs::Permissions::from_mode(0o775)).unwrap();
    assert!(install_error(&settings(&open, "")).contains("writable by a group"));
    fs::set_permissions(&open, fs::Permissions::from_mode(0o755)).unwrap();
    // Only root can give files away.
    if std::os::unix::fs::chown(&open, Some(12_345), None).is_ok() {
        assert!(install_error(&settings(&open, "")).contains("belongs to another user"));
    }

    let files = root.join("files");
    fs::create_dir(&files).unwrap();
    symlink("../real", files.join("a")).unwrap();
    assert!(install_error(&single(&files)).contains("not a regular file"));
    assert!(fs::symlink_metadata(files.join("a")).unwrap().is_symlink());
}

#[test]
fn single_files_are_replaced_only_if_they_differ() {
    let (_folder, root) = folder();
    let set = single(&root);
    fs::write(root.join("a"), "existing").unwrap();
    let first = install(&set, 1, "one").unwrap();
    assert_eq!(fs::read_to_string(root.join("a")).unwrap(), "one");
    assert_eq!(find_drift(&set, &first).unwrap(), [""; 0]);
    let of = |name: &str| fs::metadata(root.join(name)).unwrap().ino();
    let (a, b) = (of("a"), of("b"));
    fs::write(root.join("b"), "edited").unwrap();
    let found = find_drift(&set, &first).unwrap();
    assert!(found[0].ends_with("b was edited"), "{found:?}");
    install(&set, 2, "one").unwrap();
    assert_eq!(of("a"), a, "it had not changed");
    assert_ne!(of("b"), b);
    assert_eq!(
        fs::read_dir(&root).unwrap().count(),
        2,
        "nothing is left behind"
    );
}

#[test]
fn leftover_and_discarded_files_are_deleted() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    install(&set, 1, "one").unwrap();
    fs::create_dir_all(root.join("set/.new-000009/deep")).unwrap();
    symlink("nowhere", root.join("set/.current-new")).unwrap();
    stage(&set, 2, &desired(&set, "two"))
        .unwrap()
        .discard()
        .unwrap();
    let left = fs::read_dir(root.join("set")).unwrap().count();
    assert_eq!(left, 2, "one version and the link");
}

#[test]
fn guard_rejects_empty_sets_and_vanished_keys() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    let make = |set: &SetSettings, site: &[(&str, Value)], keys: Option<usize>| {
        let installed = keys.map(|keys| Installed {
            manifest: None,
            interrupted: Vec::new(),
            keys,
            ..Installed::new(&desired(set, "x"), 1, None)
        });
        DesiredSet::build(set, &Arc::new(values("web/", site)), installed.as_ref())
            .err()
            .map(|error| error.to_string())
    };
    let text = |text: &str| Value::Text(text.to_owned());
    assert!(
        make(&set, &[], None)
            .unwrap()
            .contains("no keys with the prefix web/")
    );
    assert!(
        make(&set, &[("web/site", text(""))], None)
            .unwrap()
            .contains("would be empty")
    );
    assert_eq!(make(&set, &[("web/site", text("x"))], Some(1_000)), None);
    let guarded = settings(&root.join("set"), "guard = { vanish_percent = 50 }");
    let vanished = make(&guarded, &[("web/site", text("x"))], Some(3)).unwrap();
    assert!(vanished.contains("from 3 to 1"), "{vanished}");
    assert_eq!(make(&guarded, &[("web/site", text("x"))], Some(2)), None);
    let open = settings(&root.join("set"), "guard = { allow_empty = true }");
    assert_eq!(make(&open, &[("web/site", text(""))], Some(9)), None);
}

#[test]
fn a_key_without_a_form_in_one_file_holds_back_only_that_file() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    let site = |site: &str| values("web/", &[("web/site", Value::Text(site.to_owned()))]);
    let invalid = |text| Arc::new(with_invalid(site(text), "web/users//me"));
    let contents = |built: &DesiredSet| -> Vec<String> {
        let files = built.files.iter();
        files
            .map(|file| String::from_utf8(file.content.to_vec()).unwrap())
            .collect()
    };
    let built = DesiredSet::build(&set, &invalid("one"), None).unwrap();
    assert_eq!(contents(&built), ["one"], "nothing to keep yet");

    let installed = install(&set, 1, "one").unwrap();
    let built = DesiredSet::build(&set, &invalid("two"), Some(&installed)).unwrap();
    assert_eq!(contents(&built), ["two", "{\n  \"site\": \"one\"\n}\n"]);
    assert_eq!(
        built.held_back,
        ["conf.d/all.json: web/users//me: a part of its name is empty"]
    );

    fs::remove_file(root.join("set/current/conf.d/all.json")).unwrap();
    let lost = DesiredSet::build(&set, &invalid("two"), Some(&installed));
    assert!(lost.is_err(), "the new set would be without the file");
}

#[test]
fn owner_is_resolved_by_name_or_number() {
    let root = Owner::resolve(Some("root"), Some("0")).unwrap();
    assert_eq!((root.uid, root.gid), (0, 0));
    let error = Owner::resolve(Some("no-such-user"), None).unwrap_err();
    assert!(error.to_string().contains("does not exist"), "{error}");
    assert!(
        Owner::resolve(Some("4294967295"), None).is_err(),
        "reserved by the system"
    );
}

#[test]
fn record_is_locked_and_a_damaged_one_counts_as_empty() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    let file = RecordFile::open(&root, &set.name).unwrap();
    let other = RecordFile::open(&root, &set.name).err().unwrap();
    assert!(other.to_string().contains("another kvagent"));
    let installed = install(&set, 4, "site").unwrap();
    let mut record = Record::default();
    record.serial = 4;
    record.installed = Some(installed);
    file.save(&record).unwrap();
    let loaded = file.load();
    assert_eq!(
        (loaded.serial, loaded.installed.as_ref().unwrap().revision),
        (4, 7)
    );
    assert!(loaded.is_hook_pending());
    let path = root.join("records/s.json");
    assert_eq!(
        fs::metadata(&path).unwrap().permissions().mode() & 0o777,
        0o600
    );
    let text = fs::read_to_string(&path).unwrap();
    for damaged in ["", "{", &text.replace("\"format\": 1", "\"format\": 2")] {
        fs::write(&path, damaged).unwrap();
        assert!(file.load().installed.is_none());
    }
}

#[test]
fn removal_deletes_all_versions_but_no_other_files() {
    let (_folder, root) = folder();
    let set = settings(&root.join("set"), "");
    assert!(!has_versions(&set));
    install(&set, 1, "one").unwrap();
    install(&set, 2, "two").unwrap();
    fs::write(root.join("set/README"), "mine").unwrap();
    assert!(has_versions(&set) && remove(&set).unwrap());
    assert!(!has_versions(&set) && !remove(&set).unwrap());
    let left = fs::read_dir(root.join("set")).unwrap();
    let left: Vec<_> = left.map(|entry| entry.unwrap().file_name()).collect();
    assert_eq!(left, ["README"]);
    assert_eq!(install(&set, 3, "three").unwrap().serial, 3);
}
