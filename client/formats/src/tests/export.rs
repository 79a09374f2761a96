//! The form in which values are written: the format's own, a marker, or plain.

use holdfast_proto::Value;

use super::{assert_parameters, bytes, json, list, parameters, parsed, text, warned};
use crate::{FileFormat, Format, SettingsFile, WarningReason};

/// The file, and the keys with a marker.
fn written(format: FileFormat, plain: bool, entries: &[(&str, Value)]) -> (String, Vec<String>) {
    let entries: Vec<_> = entries
        .iter()
        .map(|(key, value)| ((*key).to_owned(), value.clone()))
        .collect();
    let mut file = SettingsFile::new(format);
    file.plain = plain;
    let written = file.write(&entries).unwrap();
    let marked = warned(&written.warnings, WarningReason::Marker)
        .into_iter()
        .map(str::to_owned);
    let text = crate::encoding::decode(&written.bytes, None).unwrap();
    (text.into_owned(), marked.collect())
}

#[test]
fn lists_with_blanks_have_the_form_of_each_format() {
    let entries = [("ports", json("[80, 443]"))];
    for (format, expected) in [
        (Format::Yaml, "ports:\n- 80\n- 443\n"),
        (Format::Toml, "ports = [80, 443]\n"),
    ] {
        assert_eq!(
            written(format.into(), false, &entries),
            (expected.to_owned(), Vec::new())
        );
    }
}

#[test]
fn markers_are_named_and_plain_files_have_none() {
    let entries = [
        ("a", bytes(b"8080")),
        ("b", json(r#"{"c":1}"#)),
        ("d", list(&["x", "y"])),
    ];
    for (format, marked, plain) in [
        (
            Format::Json.into(),
            &["a", "b"][..],
            "{\n  \"a\": \"8080\",\n  \"b\": {\"c\":1},\n  \"d\": [\"x\", \"y\"]\n}\n",
        ),
        (
            Format::Yaml.into(),
            &["a", "b"],
            "a: \"8080\"\nb:\n  c: 1\nd:\n- x\n- \"y\"\n",
        ),
        (
            Format::Env.into(),
            &["a", "b", "d"],
            "a=8080\nb='{\"c\":1}'\nd='x\ny'\n",
        ),
        (
            FileFormat::Properties,
            &["a", "b", "d"],
            "a=8080\nb={\"c\":1}\nd=x,y\n",
        ),
        (
            FileFormat::Ini,
            &["a", "b"],
            "a=8080\nb={\"c\":1}\nd=x\nd=y\n",
        ),
    ] {
        assert_eq!(written(format, false, &entries).1, marked, "{format}");
        assert_eq!(
            written(format, true, &entries),
            (plain.to_owned(), Vec::new())
        );
    }
    let (registry, _) = written(
        Format::Reg.into(),
        true,
        &[("a", Value::Boolean(true)), ("b", Value::Float(1.0))],
    );
    assert!(
        registry.ends_with("\"a\"=dword:00000001\r\n\"b\"=\"1.0\"\r\n"),
        "{registry}"
    );
}

#[test]
fn toml_dates_stay_dates_and_texts_stay_texts() {
    let file = "since = 2024-01-02\ntext = \"2024-01-02\"\n\n[[runs]]\nat = 07:32:00\n";
    let entries = [
        ("runs", json(r#"[{"at":{"$datetime":"07:32:00"}}]"#)),
        ("since", json("\"2024-01-02\"")),
        ("text", text("2024-01-02")),
    ];
    assert_parameters(parsed(file, Format::Toml), entries.clone());
    for plain in [false, true] {
        assert_eq!(
            written(Format::Toml.into(), plain, &entries),
            (file.to_owned(), Vec::new())
        );
    }
    assert_eq!(
        written(Format::Json.into(), false, &entries).1,
        ["runs", "since"]
    );
    let (plain, _) = written(FileFormat::Properties, true, &entries);
    assert_eq!(
        plain,
        "runs=[{\"at\":\"07:32:00\"}]\nsince=2024-01-02\ntext=2024-01-02\n"
    );
}

#[test]
fn keys_below_an_empty_table_fill_it() {
    let entries = [
        ("a", json("{}")),
        ("a-b", json("{}")),
        ("a/c", Value::Integer(1)),
    ];
    assert_eq!(
        written(Format::Yaml.into(), false, &entries).0,
        "a:\n  c: 1\na-b: {}\n"
    );
    assert_eq!(
        written(FileFormat::Ini, false, &entries).0,
        "[a]\nc=1\n\n[a-b]\n"
    );
}

#[test]
fn every_format_is_written_and_may_be_empty() {
    for format in FileFormat::ALL {
        let mut file = SettingsFile::new(format);
        file.prefix = "appSettings/".to_owned();
        for empty in ["", "\n", "\u{feff}\r\n"] {
            assert!(
                file.read(empty.as_bytes())
                    .unwrap()
                    .document
                    .entries
                    .is_empty(),
                "{format}"
            );
        }
        let written = file.write(&[("a/b".to_owned(), text("c d"))]).unwrap();
        let content = file.read(&written.bytes).unwrap();
        assert_parameters(parameters(content.document), [("a/b", text("c d"))]);
    }
}

#[test]
fn registry_files_keep_their_root_and_name_changed_types() {
    let original = "Windows Registry Editor Version 5.00\r\n\r\n[HKEY_USERS\\A]\r\n\"a\"=\"%x%\"\r\n\r\n\
                    [HKEY_CURRENT_USER\\B]\r\n\"b\"=hex(b):01,00,00,00,00,00,00,00\r\n";
    let mut file = SettingsFile::new(Format::Reg.into());
    let content = file.read(original.as_bytes()).unwrap();
    assert_eq!(
        warned(&content.warnings, WarningReason::RegistryType),
        ["HKEY_CURRENT_USER/B/b"]
    );
    file.registry_root = content.registry_root;
    let written = file
        .write(&Vec::from_iter(parameters(content.document)))
        .unwrap();
    assert_eq!(
        warned(&written.warnings, WarningReason::Expanded),
        ["HKEY_USERS/A/a"]
    );
    let text = crate::encoding::decode(&written.bytes, None).unwrap();
    let keys: Vec<_> = text.lines().filter(|line| line.starts_with('[')).collect();
    assert_eq!(keys, ["[HKEY_CURRENT_USER\\B]", "[HKEY_USERS\\A]"]);
    file.registry_root = Some("SOFTWARE\\A".to_owned());
    assert!(file.write(&[]).unwrap_err().to_string().contains("hive"));
}
