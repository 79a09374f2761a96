//! Files as people and their editors write them.

use super::{
    super::{FileFormat, Format, ReadOptions, WarningReason, read, read_file, write},
    assert_parameters, parameters, parsed, text, warned,
};
use holdfast_proto::Value;

#[test]
fn json_has_comments_and_trailing_commas() {
    let file = r#"{
        // Who may connect
        "AllowedHosts": "*", /* all */
        "Logging": { "LogLevel": { "Default": "Information", }, },
        "Urls": ["https://a", "https://b",],
    }"#;
    assert_parameters(
        parsed(file, Format::Json),
        [
            ("AllowedHosts", text("*")),
            ("Logging/LogLevel/Default", text("Information")),
            ("Urls", super::list(&["https://a", "https://b"])),
        ],
    );
}

#[test]
fn env_comments_begin_after_a_blank() {
    assert_parameters(
        parsed(
            "PW=#s3cret\nCOLOR=#00AAFF # blue\nNONE= # nothing\n",
            Format::Env,
        ),
        [
            ("PW", text("#s3cret")),
            ("COLOR", text("#00AAFF")),
            ("NONE", text("")),
        ],
    );
}

#[test]
fn env_names_keep_their_first_underscores() {
    let file = "__TOOL_HOSTS=a.example\n__A__B=c\n__=d\n";
    let found = parsed(file, Format::Env);
    let entries: Vec<_> = found.clone().into_iter().collect();
    assert_parameters(
        found,
        [
            ("__TOOL_HOSTS", text("a.example")),
            ("__A/B", text("c")),
            ("__", text("d")),
        ],
    );
    let written = String::from_utf8(write(&entries, Format::Env).unwrap()).unwrap();
    let mut lines: Vec<_> = written.lines().collect();
    lines.sort_unstable();
    assert_eq!(lines, ["__=d", "__A__B=c", "__TOOL_HOSTS=a.example"]);
}

#[test]
fn nulls_are_left_out_and_named() {
    for (file, format) in [
        (
            r#"{"Web": {"Host": null, "Port": 80}, "Proxy": null, "List": [null]}"#,
            Format::Json,
        ),
        (
            "Web:\n  Host:\n  Port: 80\nProxy: ~\nList: [null]\n",
            Format::Yaml,
        ),
    ] {
        let content = read_file(file.as_bytes(), format.into(), &ReadOptions::default()).unwrap();
        assert_eq!(content.nulls, ["Web/Host", "Proxy"]);
        let list = Value::Json("[null]".to_owned());
        assert_parameters(
            parameters(content.document),
            [("Web/Port", Value::Integer(80)), ("List", list)],
        );
    }
}

#[test]
fn every_format_is_read_from_utf_16() {
    for (file, format) in [
        ("{\"a\": \"ü\"}", Format::Json),
        ("a: ü\r\n", Format::Yaml),
        ("a = \"ü\"\r\n", Format::Toml),
        ("a=ü\r\n", Format::Env),
    ] {
        let units = std::iter::once(0xfeff).chain(file.encode_utf16());
        let bytes: Vec<u8> = units.flat_map(u16::to_le_bytes).collect();
        let document = read(&bytes, format).unwrap();
        assert_parameters(parameters(document), [("a", text("ü"))]);
    }
}

/// Reads a file that is valid, with its warnings.
fn content(file: impl AsRef<[u8]>, format: FileFormat) -> super::super::FileContent {
    read_file(file.as_ref(), format, &ReadOptions::default()).unwrap()
}

#[test]
fn all_problems_of_a_file_are_listed_at_once() {
    for (file, format, expected) in [
        (
            "{\n\"a\": 1e999,\n\"b\": {\n\"c\": 9223372036854775808,\n\"c\": 1}}",
            Format::Json.into(),
            "3 problems\n  line 2: a is a number beyond 64 bits with a sign, which is not supported; put it in quotes to keep it \
             as text\n  line 4: b/c is a number beyond 64 bits with a sign, which is not supported\n  line 5: b/c is given twice; \
             remove one of them",
        ),
        (
            "a: .nan\nb: !x 1\nc:\n  d: 1\n  d: 2\n",
            Format::Yaml.into(),
            "3 problems\n  line 1: a is NaN, which is not supported; use a number or remove it\n  line 2: b is a value \
             with a tag (!name), which is not supported; remove the tag\n  line 5: c/d is given twice; remove one of them",
        ),
        (
            "a = nan\nb = [-inf]\n",
            Format::Toml.into(),
            "2 problems\n  line 1: a is NaN, which is not supported; use a number or remove it\n  line 2: b is a list \
             with an infinite number or !!binary, which is not supported; use text instead",
        ),
        (
            "A B=1\nC=1\nC=2\nnonsense\nD",
            Format::Env.into(),
            "3 problems\n  line 1: cannot be read as env: a name has no spaces, quotes or '#', and '%' only before two \
             hex digits\n  line 4: cannot be read as env: a line needs NAME=value\n  line 5: cannot be read as env: a \
             line needs NAME=value",
        ),
        (
            "Windows Registry Editor Version 5.00\n[HKEY_USERS\\A]\n\"a\"=hex:0g,\\\n 11\n\"b\"=dword:x\n",
            Format::Reg.into(),
            "2 problems\n  line 3: cannot be read as reg: bytes are two hexadecimal digits each, with commas \
             between\n  line 5: cannot be read as reg: dword: takes one to eight hexadecimal digits",
        ),
        (
            "[a\nb c\n",
            FileFormat::Ini,
            "2 problems\n  line 1: cannot be read as ini: a [section] line ends with ']'\n  line 2: cannot be read as \
             ini: a line needs NAME=value; name its dialect, or another format",
        ),
        (
            "a=\\u12\nb=\\ud800\n",
            FileFormat::Properties,
            "2 problems\n  line 1: cannot be read as properties: \\u needs four hex digits\n  line 2: cannot be read as \
             properties: a \\u sequence is half of a character",
        ),
    ] {
        let invalid = read_file(file.as_bytes(), format, &ReadOptions::default()).unwrap_err();
        assert_eq!(invalid.to_string(), expected, "{file}");
    }
}

#[test]
fn blanks_and_quotes_that_only_look_right_are_named() {
    for (file, format, word) in [
        ("a: 1\n\u{a0}\u{a0}b: 2\n", Format::Yaml, "no-break space"),
        ("a =\u{a0}1\n", Format::Toml, "no-break space"),
        ("{\"a\": “x”}", Format::Json, "typographic quotes"),
        ("{\"a\": True}", Format::Json, "write true in lower case"),
        ("{\"a\": NaN}", Format::Json, "NaN is no value"),
        ("a = False\n", Format::Toml, "write false in lower case"),
        (
            "```json\n{}\n```\n",
            Format::Json,
            "remove the lines with ```",
        ),
    ] {
        let invalid = read_file(file.as_bytes(), format.into(), &ReadOptions::default());
        let invalid = invalid.unwrap_err().to_string();
        assert!(invalid.contains(word), "{invalid}");
    }
    let json = "{\u{a0}\"a\":\u{a0}1}";
    assert_parameters(parsed(json, Format::Json), [("a", Value::Integer(1))]);
}

#[test]
fn empty_files_and_lines_of_old_macs_are_read() {
    for format in [Format::Yaml, Format::Toml, Format::Env] {
        assert!(content("", format.into()).document.entries.is_empty());
    }
    for (file, format) in [
        ("a=1\rb=2\r", Format::Env.into()),
        ("a=1\rb=2\r", FileFormat::Properties),
        ("a=1\rb=2\r", FileFormat::Ini),
        ("a: 1\rb: 2\r", Format::Yaml.into()),
        ("a = 1\rb = 2\r", Format::Toml.into()),
    ] {
        assert_eq!(content(file, format).document.entries.len(), 2, "{format}");
    }
}

#[test]
fn code_pages_are_read_by_name() {
    let file = b"a=Gr\xf6\xdfe\n";
    let refused = read(file, Format::Env).unwrap_err().to_string();
    assert!(refused.contains("name its encoding"), "{refused}");
    let options = ReadOptions {
        encoding: Some("windows-1252".parse().unwrap()),
        ..ReadOptions::default()
    };
    let content = read_file(file, Format::Env.into(), &options).unwrap();
    assert_parameters(parameters(content.document), [("a", text("Größe"))]);

    let file =
        b"REGEDIT4\r\n\r\n[HKEY_USERS\\A]\r\n\"a\"=\"\xfc\"\r\n\"b\"=hex(2):25,41,25,fc,00\r\n\
        \"c\"=hex(7):61,00,62,00,00\r\n";
    let content = read_file(file, Format::Reg.into(), &options).unwrap();
    let expected = [
        ("a", text("ü")),
        ("b", text("%A%ü")),
        ("c", super::list(&["a", "b"])),
    ];
    assert_parameters(parameters(content.document), expected);
    assert!("latin-9000".parse::<super::super::TextEncoding>().is_err());
}

#[test]
fn text_that_other_programs_read_differently_is_reported() {
    let file = "URL=http://${HOST}/\nB=\"$HOST\"\nC='$HOST'\nD=5$\nE=\"\\$HOST\"\n";
    assert_eq!(content(file, Format::Env.into()).variables, ["URL", "B"]);
    let file = "url=${host}/x\n";
    assert_eq!(content(file, FileFormat::Properties).variables, ["url"]);
    let file = "port=8080 ; the default\ncolor=#00aaff\n";
    let content = content(file, FileFormat::Ini);
    assert_eq!(content.comments, ["port"]);
    assert_parameters(
        parameters(content.document),
        [
            ("port", text("8080 ; the default")),
            ("color", text("#00aaff")),
        ],
    );
}

#[test]
fn yaml_binary_values_are_bytes() {
    let file = "a: !!binary aGVsbG8=\nb: !!binary |\n  aGVs\n  bG8=\nc: |\n  d: !!binary x\n\
                e: \"x: !!binary\"\nf: 1\n";
    let content = crate::SettingsFile::new(Format::Yaml.into()).read(file.as_bytes());
    let warnings = content.unwrap().warnings;
    assert_eq!(
        super::warned(&warnings, crate::WarningReason::Binary),
        ["a", "b"]
    );
    assert_parameters(
        parsed(file, Format::Yaml),
        [
            ("a", super::bytes(b"hello")),
            ("b", super::bytes(b"hello")),
            ("c", text("d: !!binary x\n")),
            ("e", text("x: !!binary")),
            ("f", Value::Integer(1)),
        ],
    );
}

#[test]
fn the_last_line_of_a_name_counts_with_a_warning() {
    for format in [FileFormat::Properties, Format::Env.into()] {
        let content = content("a=1\nb=2\na=3\na=4\n", format);
        assert_eq!(
            warned(&content.warnings, WarningReason::Ignored),
            ["a", "a"]
        );
        assert_parameters(
            parameters(content.document),
            [("a", Value::Integer(4)), ("b", Value::Integer(2))],
        );
    }
}

#[test]
fn what_a_shell_reads_differently_is_named() {
    let file = "A=~/x\nB=a\\ b\nC=\"a\\nb\"\nD=\"$(date)\"\nE='$(date)'\nF=\"a\\\\nb\"\nZ__=1\n";
    let content = content(file, Format::Env.into());
    assert_eq!(
        warned(&content.warnings, WarningReason::Shell),
        ["A", "B", "C", "D"]
    );
    let written = write(&Vec::from_iter(parameters(content.document)), Format::Env).unwrap();
    assert!(written.ends_with(b"\nZ__=1\n"));
}

#[test]
fn quotes_and_continued_lines_of_shells_are_read_or_named() {
    let content = content("A='it'\\''s'\nB=a:~/b\nC=\"a\\\nb\"\n", Format::Env.into());
    assert_eq!(warned(&content.warnings, WarningReason::Shell), ["B", "C"]);
    assert!(parameters(content.document)["A"] == text("it's"));
}

#[test]
fn numbers_that_lose_their_spelling_are_named() {
    let file = r#"{"a": 1.10, "b": 1.5, "c": 2.0, "d": 0.1234567890123456789012, "e": 10}"#;
    for format in [Format::Json, Format::Yaml] {
        let content = content(file, format.into());
        assert_eq!(
            warned(&content.warnings, WarningReason::Spelling),
            ["a", "d"]
        );
    }
}

#[test]
fn the_separator_of_springs_documents_is_named() {
    let content = content("a=1\n#---\nb=2\n", FileFormat::Properties);
    assert_eq!(warned(&content.warnings, WarningReason::LeftOut).len(), 1);
}

#[test]
fn files_of_windows_keep_their_texts_and_lists() {
    assert_parameters(
        parsed("a = \"\"\"\r\nb\r\nc\"\"\"\r\n", Format::Toml),
        [("a", text("b\nc"))],
    );
    let found = parsed(
        "REGEDIT4\n[HKEY_USERS\\A]\n\"a\"=hex(7):61,00,00,62,00,00\n",
        Format::Reg,
    );
    assert!(write(&Vec::from_iter(found.clone()), Format::Reg).is_ok());
    assert_parameters(found, [("a", super::list(&["a", "", "b"]))]);
}
