//! Invalid settings are rejected with the name of the field.

use std::assert_matches;

use super::*;

const VALID: &str = r#"
context = "context.toml"
state = "state"
node = "db7"
roles = ["web"]

[[set]]
name = "nginx"
folder = "sets/nginx"
prefixes = ["web/"]

[[set.file]]
path = "conf.d/site.conf"
template = "site.conf.j2"
mode = "0640"

[[set.file]]
path = "tls.crt"
format = "raw"
key = "web/certificate"

[set.hook]
signal = { pid_file = "/run/nginx.pid", signal = "HUP", program = "nginx" }
timeout = "5s"
"#;

fn load(text: &str) -> Result<Settings, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("kvagent.toml");
    std::fs::write(&path, text).unwrap();
    Settings::load(&path).map_err(|error| crate::error::chain(&error))
}

#[test]
fn paths_are_relative_to_the_settings_file() {
    let settings = load(VALID).unwrap();
    assert!(settings.state.is_absolute() && settings.state.ends_with("state"));
    let set = &settings.sets[0];
    assert_matches!(set.target(), Target::Folder(folder) if folder.is_absolute());
    assert!(set.files[0].template.as_ref().unwrap().is_absolute());
    assert_eq!(set.keep, 2);
    assert!(!set.guard.allow_empty);
}

#[test]
fn invalid_settings_are_rejected_with_the_name_of_the_field() {
    for (right, wrong, expected) in [
        (
            "roles = [\"web\"]",
            "[http]\nlisten = \"9464\"",
            "http.listen: \"9464\" is not HOST:PORT",
        ),
        ("node = \"db7\"", "nodes = \"db7\"", "nodes"),
        ("node = \"db7\"", "node = \"d@b7\"", "node: "),
        ("name = \"nginx\"", "name = \"../x\"", "is not a valid name"),
        ("folder = \"sets/nginx\"", "", "set[nginx].folder"),
        (
            "prefixes = [\"web/\"]",
            "prefixes = []",
            "set[nginx].prefixes",
        ),
        ("[\"web/\"]", "[\"web/\", \"web/a/\"]", "part of another"),
        ("conf.d/site.conf", "../site.conf", "without `..`"),
        ("conf.d/site.conf", "/etc/site.conf", "without `..`"),
        ("conf.d/site.conf", "./site.conf", "file[./site.conf].path"),
        ("conf.d/site.conf", "tls.crt/a", "is below it"),
        ("mode = \"0640\"", "mode = \"4755\"", "not a valid mode"),
        ("mode = \"0640\"", "key = \"web/a\"", ".key"),
        ("mode = \"0640\"", "format = \"env\"", ".format"),
        ("key = \"web/certificate\"", "", "needs a key"),
        (
            "web/certificate",
            "other/certificate",
            "outside the set's prefixes",
        ),
        (
            "pid_file = \"/run/",
            "pid_file = \"run/",
            "hook.signal.pid_file",
        ),
        ("\"HUP\"", "\"STOPP\"", "not a supported signal"),
        ("timeout = \"5s\"", "timeout = \"5\"", "not a duration"),
        ("timeout = \"5s\"", "exec = [\"true\"]", "exactly one"),
    ] {
        let text = VALID.replace(right, wrong);
        assert_ne!(text, VALID, "{right}");
        let error = load(&text).unwrap_err();
        assert!(error.contains(expected), "{wrong}: {error}");
    }
}

#[test]
fn names_and_paths_of_sets_are_unique() {
    let twice = |name: &str, folder: &str| {
        let set = &VALID[VALID.find("[[set]]").unwrap()..];
        let other = set
            .replace("name = \"nginx\"", &format!("name = {name:?}"))
            .replace("sets/nginx", folder);
        load(&format!("{VALID}{other}")).unwrap_err()
    };
    assert!(twice("nginx", "elsewhere").contains("have this name"));
    assert!(twice("other", "sets/nginx").contains("another set"));
}

const SOCKET: &str = r#"
[socket]
path = "agent.sock"
mode = "0660"

[[socket.allow]]
user = "billing"
prefixes = ["billing/"]
reveal = true

[[socket.allow]]
group = 33
prefixes = ["web/", "billing/"]
"#;

#[test]
fn socket_settings_determine_the_mirrors() {
    let settings = load(&format!("{VALID}{SOCKET}")).unwrap();
    let socket = settings.socket.unwrap();
    assert!(socket.path.is_absolute() && socket.path.ends_with("agent.sock"));
    assert_eq!(socket.mode, FileMode::of(0o660));
    assert_eq!(socket.allow[1].group.as_deref(), Some("33"));
    let mirrors: Vec<_> = super::AllowEntry::mirrors(&socket.allow)
        .into_iter()
        .collect();
    // One mirror for `billing/`, including secrets.
    assert_eq!(
        mirrors,
        [("billing/".to_owned(), true), ("web/".to_owned(), false)]
    );
    assert!(load(VALID).unwrap().socket.is_none());
}

#[test]
fn invalid_socket_settings_are_rejected_with_the_name_of_the_field() {
    for (right, wrong, expected) in [
        ("mode = \"0660\"", "mods = \"0660\"", "mods"),
        ("mode = \"0660\"", "mode = \"rw\"", "not a valid mode"),
        ("path = \"agent.sock\"", "path = \"/\"", "socket.path"),
        ("user = \"billing\"", "", "socket.allow[0].user"),
        (
            "user = \"billing\"",
            "user = \"billing\"\ngroup = 7",
            "either a user or a group",
        ),
        ("user = \"billing\"", "user = -1", "a name or a number"),
        ("prefixes = [\"billing/\"]", "", "socket.allow[0].prefixes"),
        ("reveal = true", "all = true", "socket.allow[0].all"),
        ("reveal = true", "revel = true", "revel"),
    ] {
        let text = SOCKET.replacen(right, wrong, 1);
        assert_ne!(text, SOCKET, "{right}");
        let error = load(&format!("{VALID}{text}")).unwrap_err();
        assert!(error.contains(expected), "{wrong}: {error}");
    }
    let no_entries = load(&format!("{VALID}[socket]\n")).unwrap_err();
    assert!(
        no_entries.contains("socket.allow: there are no permissions"),
        "{no_entries}"
    );
}

#[test]
fn socket_example_is_valid() {
    let path = Path::new(env!("CARGO_MANIFEST_DIR")).join("examples/socket.toml");
    let socket = Settings::load(&path).unwrap().socket.unwrap();
    assert_eq!(socket.allow.len(), 4);
    assert!(socket.allow[3].all);
}
