//! The dialects of INI and the versions of YAML.

use holdfast_proto::Value;

use super::{assert_parameters, json, list, parameters, text, warned};
use crate::{Dialect, FileContent, FileFormat, Format, SettingsFile, WarningReason};

fn file(name: &str, dialect: Option<Dialect>) -> SettingsFile {
    let mut file = SettingsFile::new(FileFormat::detect(name.as_ref(), &[]).unwrap());
    (file.path, file.dialect) = (name.into(), dialect);
    file
}

fn read(name: &str, text: &str) -> FileContent {
    file(name, None).read(text.as_bytes()).unwrap()
}

/// The export of a file that causes no warning.
fn exported(name: &str, text: &str) -> String {
    let content = read(name, text);
    assert_eq!(content.warnings, []);
    let mut file = file("a.ini", content.dialect);
    file.ruled_out = content.ruled_out;
    let written = file
        .write(&Vec::from_iter(parameters(content.document)))
        .unwrap();
    assert_eq!(written.warnings, []);
    String::from_utf8(written.bytes).unwrap()
}

#[test]
fn the_dialect_is_recognised_by_name_or_content() {
    for (name, text, expected) in [
        ("php.ini-production", "a = 1", Some(Dialect::Php)),
        ("20-gd.ini", "extension=gd", Some(Dialect::Php)),
        ("www.conf", "[www]\npm.max_children = 5", Some(Dialect::Php)),
        ("a.ini", "[mysqld]\nport=1", Some(Dialect::Mysql)),
        ("a.cnf", "[client]\nport=1", Some(Dialect::Mysql)),
        ("a.conf", "[global]\nworkgroup = W", Some(Dialect::Samba)),
        ("setup.cfg", "[a]\nb = 1", Some(Dialect::Python)),
        ("a.ini", "[a]\nb: 1", Some(Dialect::Python)),
        (
            "a.ini",
            "[a]\nb =\n  one two\n\n  three four",
            Some(Dialect::Python),
        ),
        (
            "tox.ini",
            "[a]\nb =\n  pytest []\nc[] = 1",
            Some(Dialect::Python),
        ),
        ("a.ini", "[a]\nb =\n  c[] = 1", None),
        ("a.ini", "[mysql]\nhost = db", None),
        ("openssl.cnf", "[ req ]\ndefault_bits = 2048", None),
        ("nova.conf", "[DEFAULT]\na = 1\na = 2", None),
    ] {
        assert_eq!(read(name, text).dialect, expected, "{name}: {text}");
    }
    let refused = file("redis.conf", None).read(b"port 6379\n").unwrap_err();
    assert!(refused.to_string().contains("another format"), "{refused}");
}

#[test]
fn php_keeps_quotes_expressions_and_repeated_names() {
    let file = "[PHP]\nengine = On\nerror_reporting = E_ALL & ~E_NOTICE ; why\nextension=curl\nextension=gd\n\
                site = \"None\"\ntags = \"a=href,form=\"\n[Date]\n";
    assert_parameters(
        parameters(read("php.ini", file).document),
        [
            ("PHP/engine", Value::Boolean(true)),
            ("PHP/error_reporting", text("E_ALL & ~E_NOTICE")),
            ("PHP/extension", list(&["curl", "gd"])),
            ("PHP/site", text("None")),
            ("PHP/tags", text("a=href,form=")),
            ("Date", json("{}")),
        ],
    );
    assert_eq!(
        exported("php.ini", file),
        "[PHP]\nengine = On\nerror_reporting = E_ALL & ~E_NOTICE\nextension = curl\nextension = gd\nsite = \"None\"\n\
         tags = \"a=href,form=\"\n\n[Date]\n"
    );
    let computed = read(
        "php.ini",
        "a = APP_PATH \"/x\"\nb = 1|2\nc = \"E_ALL\"\nd = ${HOME}\n",
    );
    assert_eq!(
        warned(&computed.warnings, WarningReason::Computed),
        ["a", "b", "c"]
    );
    assert_eq!(computed.variables, ["d"]);
}

#[test]
fn mysql_keeps_flags_and_includes() {
    let file = "[mysqld]\nskip-name-resolve\n  port = 1 # why\npassword = 'a#b'\n!includedir /etc/mysql/conf.d/\n";
    assert_eq!(
        exported("my.cnf", file),
        "[mysqld]\npassword = \"a#b\"\nport = 1\nskip-name-resolve\n\n!includedir /etc/mysql/conf.d/\n"
    );
}

#[test]
fn a_group_without_options_comes_back() {
    assert_eq!(exported("mysql.cnf", "[mysql]\n"), "[mysql]\n");
}

#[test]
fn samba_begins_with_its_defaults_and_takes_the_last_line() {
    let file = "[global]\nworkgroup = W\n   security = user\n[a]\n include = /x\n";
    assert_eq!(
        exported("smb.conf", file),
        "[global]\nsecurity = user\nworkgroup = W\n\n[a]\ninclude = /x\n"
    );
    let content = read(
        "smb.conf",
        "[a]\nwritable = yes\nRead Only = yes\nhunter2\n",
    );
    assert_eq!(
        warned(&content.warnings, WarningReason::Ignored),
        ["", "a/writable"]
    );
    assert_parameters(parameters(content.document), [("a/Read Only", text("yes"))]);
}

#[test]
fn lines_whose_position_matters_are_named() {
    for (name, file, expected) in [
        (
            "my.cnf",
            "!include /a\n[mysqld]\nport=1\n",
            &["!include"][..],
        ),
        (
            "my.cnf",
            "[server]\nport=1\n[mysqld]\nport=2\n[client]\nport=3\n",
            &["server/port", "mysqld/port"],
        ),
        (
            "my.cnf",
            "[mysqld]\nssl\nskip-ssl\n",
            &["mysqld/ssl", "mysqld/skip-ssl"],
        ),
        (
            "php.ini",
            "a[] = x\na[5] = y\nb[c] = 1\nb[d] = 2\n",
            &["a[]", "a[5]"],
        ),
        ("smb.conf", "[a]\ninclude = /x\npath = /a\n", &["a/include"]),
        ("smb.conf", "[b]\npath = /b\n[a]\ncopy = b\n", &["a/copy"]),
        (
            "smb.conf",
            "[a]\npath = /a\n[global]\nguest ok = yes\n",
            &["global/guest ok"],
        ),
        (
            "php.ini",
            "[PHP]\n[b]\nx = 1\n[a]\nx = 2\n",
            &["b/x", "a/x"],
        ),
    ] {
        assert_eq!(
            warned(&read(name, file).warnings, WarningReason::Order),
            expected,
            "{file}"
        );
    }
}

#[test]
fn lines_on_which_dialects_disagree_are_named() {
    let content = read(
        "a.ini",
        "[a]\nb = 1\n  c = 2\nd = \"x;y\"\ne = yes\nf = C:\\temp\n",
    );
    assert_eq!(
        warned(&content.warnings, WarningReason::Dialects),
        ["a/b", "a/c", "a/d", "a/f"]
    );
    let entries = Vec::from_iter(parameters(content.document));
    let written = file("a.ini", None).write(&entries).unwrap();
    assert_eq!(
        written.bytes,
        b"[a]\nb=1\nc=2\nd=\"x;y\"\ne=yes\nf=C:\\temp\n"
    );
    assert_eq!(
        warned(&written.warnings, WarningReason::Dialects),
        ["a/d", "a/e", "a/f"]
    );
    // PHP cannot read this file, so its export needs no quotes.
    assert_eq!(
        exported("a.ini", "[a]\nurl = http://h/?a=b\n"),
        "[a]\nurl=http://h/?a=b\n"
    );
}

#[test]
fn no_name_or_text_adds_a_line() {
    let dialects = Dialect::INI.iter().copied().map(Some).chain([None]);
    for file in dialects.map(|dialect| file("a.ini", dialect)) {
        for key in ["a/b%0Ac", "a]%0A[b/c", "a/b=c", "a/[b]", "a/;b", "a/ b"] {
            let refused = file.write(&[(key.to_owned(), text("x"))]).unwrap_err();
            assert!(refused.to_string().starts_with(key), "{refused}");
        }
    }
    let refused = file("smb.conf", None).write(&[("a/b".to_owned(), text("x\npreexec = y"))]);
    assert!(refused.unwrap_err().to_string().contains("no line break"));
}

#[test]
fn yaml_merge_keys_are_chained() {
    let file = "a: &a {host: h, port: 1}\nb: &b {<<: *a, port: 2}\nc: {<<: [*b, {port: 3, tls: true}]}\nd: [{<<: *b}]\n";
    let mut found = parameters(read("a.yaml", file).document);
    found.retain(|key, _| key.starts_with(['c', 'd']));
    let expected = [
        ("c/host", text("h")),
        ("c/port", Value::Integer(2)),
        ("c/tls", Value::Boolean(true)),
        ("d", json(r#"[{"host":"h","port":2}]"#)),
    ];
    assert_parameters(found, expected);
}

#[test]
fn yaml_versions_decide_or_are_named() {
    let words = "debug: no\nmode: 0644\nsize: 1e3\nquoted: 'no'\nlist: [22:22]\n80: a\n";
    let content = read("a.yaml", words);
    assert_eq!(
        warned(&content.warnings, WarningReason::YamlVersions),
        ["debug", "mode", "size", "list"]
    );
    assert_eq!(warned(&content.warnings, WarningReason::NameType), ["80"]);
    let old = [Value::Boolean(false), Value::Integer(420), text("1e3")];
    for (header, dialect, expected) in [
        ("", None, [text("no"), text("0644"), Value::Float(1e3)]),
        (
            "",
            Some(Dialect::Yaml12),
            [text("no"), Value::Integer(644), Value::Float(1e3)],
        ),
        ("", Some(Dialect::Yaml11), old.clone()),
        ("%YAML 1.1\n---\n", None, old),
    ] {
        let mut file = SettingsFile::new(Format::Yaml.into());
        file.dialect = dialect;
        let found = parameters(
            file.read(format!("{header}{words}").as_bytes())
                .unwrap()
                .document,
        );
        assert_eq!(
            ["debug", "mode", "size"].map(|key| found[key].clone()),
            expected,
            "{dialect:?}"
        );
    }
}

#[test]
fn an_export_names_what_its_program_would_take_for_something_else() {
    let write = |dialect, keys: [&str; 2]| {
        let mut file = SettingsFile::new(FileFormat::Ini);
        file.dialect = dialect;
        file.write(&keys.map(|key| (key.to_owned(), super::text("Off"))))
    };
    for (dialect, keys) in [
        (
            Dialect::Mysql,
            ["mysqld/max-connections", "mysqld/max_connections"],
        ),
        (Dialect::Php, ["PHP/memory_limit", "memory_limit"]),
        (Dialect::Python, ["a/Key", "a/key"]),
    ] {
        let warnings = write(Some(dialect), keys).unwrap().warnings;
        assert_eq!(super::warned(&warnings, WarningReason::SameSetting), keys);
    }
    let refused = write(Some(Dialect::Samba), ["a/read only", "a/writable"]).unwrap_err();
    assert!(
        refused
            .to_string()
            .contains("a/read only is the same setting"),
        "{refused}"
    );
    let unknown = write(None, ["a/b", "a/c"]).unwrap().warnings;
    assert_eq!(
        super::warned(&unknown, WarningReason::Dialects),
        ["a/b", "a/c"]
    );
}
