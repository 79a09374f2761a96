//! Formats of other programs: what they write is imported, and they read what is exported.

use std::{collections::BTreeMap, path::Path, process::Command};

use holdfast_proto::Value;
use proptest::{
    prelude::{Strategy, any, prop, prop_oneof},
    strategy::ValueTree as _,
    test_runner::TestRunner,
};

use super::{
    super::{FileFormat, Format, ReadOptions, read_file, write_file},
    assert_parameters, bytes, list, parameters, text,
};

type Entries = BTreeMap<String, Value>;

fn parsed(file: &str, format: FileFormat) -> Entries {
    let content = read_file(file.as_bytes(), format, &ReadOptions::default());
    parameters(
        content
            .unwrap_or_else(|invalid| panic!("{invalid}"))
            .document,
    )
}

fn written(entries: &Entries, format: FileFormat) -> String {
    let pairs: Vec<_> = entries.clone().into_iter().collect();
    let file = write_file(&pairs, format).unwrap_or_else(|refused| {
        let shown: Vec<_> = pairs
            .iter()
            .filter(|(key, _)| refused.to_string().starts_with(key))
            .map(|(_, value)| shown(value))
            .collect();
        panic!("{refused}: {shown:?}")
    });
    String::from_utf8(file).unwrap()
}

#[test]
fn java_properties_are_imported() {
    let file = "# comment\n! another\nserver.port = 8080\nspring.datasource.url:jdbc:x\\=1\n\
        long text\\\n    and more\npath=C:\\\\x\nu=\\u00fc\\ud83d\\ude00\ndots\\.in.name=\\ a\nempty\n";
    assert_parameters(
        parsed(file, FileFormat::Properties),
        [
            ("server/port", Value::Integer(8080)),
            ("spring/datasource/url", text("jdbc:x=1")),
            ("long", text("textand more")),
            ("path", text("C:\\x")),
            ("u", text("ü😀")),
            ("dots.in/name", text(" a")),
            ("empty", text("")),
        ],
    );
}

#[test]
fn ini_files_are_imported() {
    let file = "top=1\r\n; comment\r\n[database]\r\nHost = db1\r\n# comment\r\nPassword = \" a;b \"\r\n\
        path=C:\\x=1\r\nlines = one\r\n\ttwo\r\n\r\n[a/b]\r\n  key: true\r\n  next=2\r\n";
    assert_parameters(
        parsed(file, FileFormat::Ini),
        [
            ("top", Value::Integer(1)),
            ("database/Host", text("db1")),
            ("database/Password", text(" a;b ")),
            ("database/path", text("C:\\x=1")),
            ("database/lines", text("one\ntwo")),
            ("a/b/key", Value::Boolean(true)),
            ("a/b/next", Value::Integer(2)),
        ],
    );
}

#[test]
fn exports_of_consul_and_etcd_are_recognised_and_imported() {
    let consul = r#"[
        {"key": "app/", "flags": 0, "value": ""},
        {"key": "app/port", "flags": 0, "value": "ODA4MA=="},
        {"key": "app/me@example.com", "flags": 0, "value": "/wA="}
    ]"#;
    let etcd = r#"{"header":{"cluster_id":1,"member_id":2,"revision":3,"raft_term":4},"kvs":[
        {"key":"L2FwcC9wb3J0","create_revision":2,"mod_revision":3,"version":1,"value":"ODA4MA=="},
        {"key":"YXBwL2VtcHR5","create_revision":2,"mod_revision":3,"version":1},
        {"key":"YXBwL2pvYi8xZg==","create_revision":3,"mod_revision":3,"version":1,"lease":31}],"count":3}"#;
    for (file, expected) in [(consul, FileFormat::Consul), (etcd, FileFormat::Etcd)] {
        let detected = FileFormat::detect(Path::new("kv.json"), file.as_bytes());
        assert_eq!(detected, Some(expected));
    }
    assert_parameters(
        parsed(consul, FileFormat::Consul),
        [
            ("app/port", text("8080")),
            ("app/me%40example.com", bytes(b"\xff\0")),
        ],
    );
    assert_parameters(
        parsed(etcd, FileFormat::Etcd),
        [("app/port", text("8080")), ("app/empty", text(""))],
    );
    let keys = r#"{"kvs":[{"key":"YQ=="}]}"#;
    let refused = read_file(keys.as_bytes(), FileFormat::Etcd, &ReadOptions::default());
    assert!(refused.unwrap_err().to_string().contains("--keys-only"));
}

fn any_text() -> impl Strategy<Value = String> {
    prop_oneof![
        "[ -~]{0,12}",
        "[ -~\n\t]{0,12}",
        "['\"\\\\$`# a{}]{0,6}",
        "[a-zäß€😀 ]{0,8}",
        prop::sample::select(vec![
            "8080", "true", "1.5", "", " a", "a ", "list:[]", "json:{}", "-1", "~"
        ])
        .prop_map(str::to_owned),
    ]
}

fn any_value() -> impl Strategy<Value = Value> {
    prop_oneof![
        any_text().prop_map(Value::Text),
        any::<i64>().prop_map(Value::Integer),
        any::<bool>().prop_map(Value::Boolean),
        (-1e9..1e9).prop_map(Value::Float),
    ]
}

/// The same parameters in every run.
fn sample(count: usize) -> Entries {
    let mut runner = TestRunner::deterministic();
    let entries = prop::collection::btree_map(
        "[a-z]{1,6}(/[a-z_]{1,6}){1,2}",
        any_value(),
        count..count + 1,
    );
    let mut entries = entries.new_tree(&mut runner).unwrap().current();
    // A key with a dot, which is no separator.
    entries.insert("hosts/db7.example".to_owned(), text("a"));
    entries
}

/// What a program prints.
fn output(program: &str, arguments: &[&str]) -> String {
    let output = Command::new(program)
        .args(arguments)
        .output()
        .expect(program);
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{program}: {said}");
    String::from_utf8(output.stdout).unwrap()
}

/// Compares values that a program printed as a JSON object.
fn assert_read(program: &str, printed: &str, expected: &BTreeMap<String, String>) {
    let found: BTreeMap<String, String> = serde_json::from_str(printed).unwrap();
    for (name, value) in expected {
        assert_eq!(found.get(name), Some(value), "{program}: {name}");
    }
}

fn shown(value: &Value) -> String {
    String::from_utf8(value.to_canonical().to_vec()).unwrap()
}

#[test]
#[ignore = "ci: needs Node.js 26 and python-dotenv"]
fn shells_node_and_python_read_exported_env_files_identically() {
    let mut entries = sample(400);
    entries.retain(|key, value| {
        let has_common_form = |text: &str| {
            if text.contains('\'') {
                !text.contains(['"', '\\', '$', '`'])
            } else {
                !text.contains("\\\\") && !text.ends_with('\\')
            }
        };
        !key.contains('.') && !key.contains("__") && has_common_form(&shown(value))
    });
    let file = written(&entries, Format::Env.into());
    assert_eq!(parsed(&file, Format::Env.into()), entries);
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("a.env").display().to_string();
    std::fs::write(&path, &file).unwrap();
    let names = entries
        .iter()
        .map(|(key, value)| (key.replace('/', "__"), shown(value)));
    let expected: BTreeMap<_, _> = names
        .filter(|(name, _)| file.contains(&format!("{name}=")))
        .collect();
    let print = "import json, os; print(json.dumps(dict(os.environ)))";
    let shell = format!("set -a; . {path}; exec python3 -c '{print}'");
    let node = "console.log(JSON.stringify(process.env))";
    let python = "import dotenv, json, sys\n\
        print(json.dumps(dotenv.dotenv_values(sys.argv[1], interpolate=False)))";
    for (program, arguments) in [
        ("sh", &["-c", &shell][..]),
        ("node", &[&format!("--env-file={path}"), "-e", node]),
        ("/usr/bin/python3", &["-c", python, &path]),
    ] {
        assert_read(program, &output(program, arguments), &expected);
    }
}

/// systemd's parser, in the program that reads `environment.d`. It also replaces variables there.
#[test]
#[ignore = "ci: needs systemd"]
fn systemd_reads_exported_env_files_identically() {
    const GENERATOR: &str =
        "/usr/lib/systemd/user-environment-generators/30-systemd-environment-d-generator";
    let mut entries = sample(400);
    entries.retain(|key, value| {
        // It leaves out empty variables.
        !key.contains('.') && !shown(value).contains('$') && !shown(value).is_empty()
    });
    let folder = tempfile::tempdir().unwrap();
    std::fs::create_dir(folder.path().join("environment.d")).unwrap();
    let file = written(&entries, Format::Env.into());
    std::fs::write(folder.path().join("environment.d/a.conf"), &file).unwrap();
    let mut generator = Command::new(GENERATOR);
    let output = generator
        .env("XDG_CONFIG_HOME", folder.path())
        .output()
        .unwrap();
    let printed = String::from_utf8(output.stdout).unwrap();
    let found: BTreeMap<&str, String> = printed
        .lines()
        .filter_map(|line| line.split_once('='))
        .map(|(name, value)| (name, unescape(value)))
        .collect();
    for (key, value) in &entries {
        let name = key.replace('/', "__");
        // Some names need an escape, which no variable can have.
        if file.contains(&format!("{name}=")) {
            assert_eq!(found.get(&*name), Some(&shown(value)), "{key}");
        }
    }
}

/// The generator prints values with special characters in double quotes.
fn unescape(value: &str) -> String {
    let quoted = value
        .strip_prefix('"')
        .and_then(|value| value.strip_suffix('"'));
    let Some(quoted) = quoted else {
        return value.to_owned();
    };
    let mut text = String::new();
    let mut characters = quoted.chars();
    while let Some(character) = characters.next() {
        text.push(match character {
            '\\' => match characters.next() {
                Some('n') => '\n',
                Some('t') => '\t',
                escaped => escaped.unwrap_or_default(),
            },
            character => character,
        });
    }
    text
}

#[test]
fn shells_run_nothing_that_an_export_contains() {
    let entries = Entries::from([
        (
            "A".to_owned(),
            super::json("{\"a\": [\"$(touch x)\", \"`touch x`\", \"; touch x\"]}"),
        ),
        (
            "B".to_owned(),
            list(&["'; touch x;'", "$(touch x)", "a #b"]),
        ),
        ("C".to_owned(), text("'$(touch x)")),
        ("D".to_owned(), super::json("[\"'; touch x;'\"]")),
    ]);
    let file = written(&entries, Format::Env.into());
    assert_eq!(parsed(&file, Format::Env.into()), entries);
    let folder = tempfile::tempdir().unwrap();
    std::fs::write(folder.path().join("a.env"), file).unwrap();
    let mut shell = Command::new("sh");
    let shell = shell.args(["-c", ". ./a.env"]).current_dir(folder.path());
    let output = shell.output().unwrap();
    assert!(
        output.status.success() && output.stderr.is_empty(),
        "{output:?}"
    );
    assert!(!folder.path().join("x").exists());
}
