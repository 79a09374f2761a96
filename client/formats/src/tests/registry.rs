use super::{
    super::{Deletion, Format, read, write},
    ACCESS_MANAGER, EXPECTED, assert_parameters, bytes, error_of, list, parameters, parsed, text,
};
use holdfast_proto::Value;

const HEADER: &str = "Windows Registry Editor Version 5.00\r\n\r\n";

fn reg(body: &str) -> String {
    format!("{HEADER}{}", body.replace('\n', "\r\n"))
}

fn hex(digits: &str) -> Vec<u8> {
    let digits: Vec<char> = digits.chars().collect();
    let pairs = digits.chunks(2).map(|pair| pair.iter().collect::<String>());
    pairs
        .map(|pair| u8::from_str_radix(&pair, 16).unwrap())
        .collect()
}

#[test]
fn a_real_export_has_the_expected_types_and_values() {
    let expected: serde_json::Map<String, serde_json::Value> =
        serde_json::from_str(EXPECTED).unwrap();
    let mut found = parameters(read(ACCESS_MANAGER, Format::Reg).unwrap());
    for (key, expected) in expected.iter().filter(|(key, _)| *key != "_about") {
        let value = found
            .remove(key)
            .unwrap_or_else(|| panic!("{key} is missing"));
        assert_eq!(value.kind().as_str(), expected["type"], "{key}");
        let same = match &value {
            Value::Bytes(found) => found[..] == hex(expected["hex"].as_str().unwrap()),
            Value::Integer(found) => expected["value"] == *found,
            Value::List(found) => expected["value"] == serde_json::Value::from(found.clone()),
            Value::Text(found) => expected["value"] == found.as_str(),
            _ => false,
        };
        assert!(same, "{key} has another value");
    }
    assert!(found.is_empty(), "{:?} are too many", found.keys());
}

#[test]
fn all_encodings_of_an_export_read_the_same() {
    let expected = read(ACCESS_MANAGER, Format::Reg).unwrap();
    let units: Vec<u16> = ACCESS_MANAGER
        .chunks(2)
        .skip(1)
        .map(|pair| u16::from_le_bytes([pair[0], pair[1]]))
        .collect();
    let plain = String::from_utf16(&units).unwrap();
    let marked = format!("\u{feff}{plain}");
    let big: Vec<u8> = marked.encode_utf16().flat_map(u16::to_be_bytes).collect();
    let unmarked: Vec<u8> = units.iter().copied().flat_map(u16::to_le_bytes).collect();
    for file in [plain.as_bytes(), marked.as_bytes(), &big, &unmarked] {
        assert_eq!(read(file, Format::Reg).unwrap(), expected);
    }
    assert_eq!(
        read(plain.replace("\r\n", "\n").as_bytes(), Format::Reg).unwrap(),
        expected
    );
}

#[test]
fn every_registry_type_is_converted() {
    let found = parsed(
        &reg(r#"[HKEY_CURRENT_USER\Software\A]
@="the default"
"(default)"="named so"
"text"="a \"quoted\" \\ path"   ; a comment
"empty"=""
"dword"=dword:ffffffff
"short"=dword:7
"little"=hex(4):01,02,00,00
"big"=hex(5):00,00,02,01
"qword"=hex(b):ff,ff,ff,ff,ff,ff,ff,7f
"signed"=hex(b):ff,ff,ff,ff,ff,ff,ff,ff
"binary"=hex:00,ff
"none"=hex(0):
"text in hex"=hex(1):41,00,00,00
"unterminated"=hex(1):41,00
"many"=hex(7):61,00,00,00,62,00,00,00,00,00
"no items"=hex(7):00,00
"#),
        Format::Reg,
    );
    assert_parameters(
        found,
        [
            ("(default)", text("the default")),
            ("%28default)", text("named so")),
            ("text", text("a \"quoted\" \\ path")),
            ("empty", text("")),
            ("dword", Value::Integer(0xffff_ffff)),
            ("short", Value::Integer(7)),
            ("little", Value::Integer(0x201)),
            ("big", Value::Integer(0x201)),
            ("qword", Value::Integer(i64::MAX)),
            ("signed", Value::Integer(-1)),
            ("binary", bytes(&[0, 255])),
            ("none", bytes(&[])),
            ("text in hex", text("A")),
            ("unterminated", text("A")),
            ("many", list(&["a", "b"])),
            ("no items", list(&[])),
        ],
    );
}

#[test]
fn sub_keys_become_parts_and_special_characters_are_encoded() {
    let found = parsed(
        &reg(r#"[HKEY_LOCAL_MACHINE\SOFTWARE\A]
[HKEY_LOCAL_MACHINE\SOFTWARE\A\b/c]
"x@y"="1"
"50%"="2"
[HKEY_LOCAL_MACHINE\SOFTWARE\A\d]e] ; a note [x]
"back\\slash"="3"
"#),
        Format::Reg,
    );
    assert_parameters(
        found,
        [
            ("b%2Fc/x%40y", text("1")),
            ("b%2Fc/50%25", text("2")),
            ("d]e/back\\slash", text("3")),
        ],
    );
}

#[test]
fn hexadecimal_data_may_span_lines_with_comments() {
    let found = parsed(
        &reg("[HKEY_USERS\\A]\n; hex:99,\\\n\"a\"=hex:01,\\ ; first\n  02,\\\n\t03\n\"b\"=dword:1"),
        Format::Reg,
    );
    assert_parameters(found, [("a", bytes(&[1, 2, 3])), ("b", Value::Integer(1))]);
}

#[test]
fn names_are_case_insensitive_and_the_last_value_wins() {
    let found = parsed(
        &reg(
            "[HKEY_USERS\\A]\n[HKEY_USERS\\A\\Jit]\n\"Interval\"=dword:1\n[HKEY_USERS\\A\\JIT]\n\"INTERVAL\"=dword:2\n\"Other\"=dword:3",
        ),
        Format::Reg,
    );
    assert_parameters(
        found,
        [
            ("Jit/Interval", Value::Integer(2)),
            ("Jit/Other", Value::Integer(3)),
        ],
    );
}

#[test]
fn deletions_apply_in_the_order_of_the_file() {
    let file = reg(r#"[HKEY_USERS\A]
"gone"=-
@=-
"back"=-
"back"="again"
"set first"="x"
"set first"=-
[HKEY_USERS\A\Old]
"x"="dropped"
[-HKEY_USERS\A\Old]
[HKEY_USERS\A\Old]
"y"="kept"
"#);
    let document = read(file.as_bytes(), Format::Reg).unwrap();
    assert_eq!(
        document.deletions,
        [
            Deletion::Tree("Old/".into()),
            Deletion::Key("(default)".into()),
            Deletion::Key("gone".into()),
            Deletion::Key("set first".into()),
        ]
    );
    assert_parameters(
        parameters(document),
        [("back", text("again")), ("Old/y", text("kept"))],
    );
}

#[test]
fn a_deleted_key_affects_only_its_own_subtree() {
    let deletions = |body: &str| read(reg(body).as_bytes(), Format::Reg).unwrap().deletions;
    // The only statement in a file: the top key is its parent.
    assert_eq!(
        deletions("[-HKEY_USERS\\A\\Jit]"),
        [Deletion::Tree("Jit/".into())]
    );
    // Deleted and created again: this is the top key.
    assert_eq!(
        deletions("[-HKEY_USERS\\A]\n[HKEY_USERS\\A]"),
        [Deletion::Tree(String::new())]
    );
    // Next to the key that the file sets.
    assert_eq!(
        deletions("[HKEY_USERS\\A\\B]\n[-HKEY_USERS\\A\\C]"),
        [Deletion::Tree("C/".into())]
    );
}

#[test]
fn invalid_exports_are_rejected_with_their_line() {
    for (body, line, word) in [
        ("\"a\"=\"x\"", 3, "[key]"),
        ("[HKEY_USERS\\A", 3, "']'"),
        ("[A\\B]", 3, "hive"),
        ("[HKEY_USERS\\\\A]", 3, "empty"),
        ("[HKEY_USERS\\A]\nnonsense", 4, "expected"),
        ("[HKEY_USERS\\A]\n\"a\"=\"x\n\n", 4, "not closed"),
        ("[HKEY_USERS\\A]\n\"a\"=\"x\" y", 4, "comment"),
        ("[HKEY_USERS\\A]\n\"a\"=\"C:\\temp\"", 4, "backslash"),
        ("[HKEY_USERS\\A]\n\"a\"=dword:123456789", 4, "eight"),
        ("[HKEY_USERS\\A]\n\"a\"=dword:xyz", 4, "hexadecimal"),
        ("[HKEY_USERS\\A]\n\"a\"=hex:01,\\\n  0g", 5, "hexadecimal"),
        ("[HKEY_USERS\\A]\n\"a\"=hex:01,\\\n", 5, "ends"),
        ("[HKEY_USERS\\A]\n\"a\"=hex(b):01", 4, "8 bytes"),
        ("[HKEY_USERS\\A]\n\"a\"=hex(1):00,d8,00,00", 4, "UTF-16"),
        ("[HKEY_USERS\\A]\n\"a\"=hex(6):00", 4, "link"),
        ("[HKEY_USERS\\A]\n\"a\"=hex(c):00", 4, "valid type"),
        ("[HKEY_USERS\\A]\n\"a\"", 4, "'='"),
        ("[-HKEY_USERS\\A]\n\"a\"=\"x\"", 4, "[key]"),
    ] {
        let error = error_of(&reg(body), Format::Reg);
        assert!(
            error.starts_with(&format!("line {line}: ")),
            "{error}\n{body}"
        );
        assert!(error.contains(word), "{error}\n{body}");
    }
    assert!(error_of("hello", Format::Reg).starts_with("line 1: "));
    assert!(error_of("x", Format::Reg).contains("first line"));
}

#[test]
fn exports_match_the_output_of_regedit() {
    let entries = [
        ("(default)".to_owned(), text("d")),
        ("Jit/Interval".to_owned(), Value::Integer(60)),
        ("Jit/Ticks".to_owned(), Value::Integer(3_000_000_000_000)),
        ("Path".to_owned(), text("S:\\\"AMS\"")),
        ("Share".to_owned(), text("50% of %A%")),
    ];
    let written = write(&entries, Format::Reg).unwrap();
    assert_eq!(written[..2], [0xff, 0xfe]);
    assert_eq!(
        super::super::encoding::decode(&written, None).unwrap(),
        "Windows Registry Editor Version 5.00\r\n\r\n\
         [HKEY_LOCAL_MACHINE\\SOFTWARE\\Holdfast]\r\n\
         @=\"d\"\r\n\
         \"Path\"=\"S:\\\\\\\"AMS\\\"\"\r\n\
         \"Share\"=hex(2):35,00,30,00,25,00,20,00,6f,00,66,00,20,00,25,00,41,00,25,00,00,00\r\n\r\n\
         [HKEY_LOCAL_MACHINE\\SOFTWARE\\Holdfast\\Jit]\r\n\
         \"Interval\"=dword:0000003c\r\n\
         \"Ticks\"=hex(b):00,30,ef,7d,ba,02,00,00\r\n"
    );
}

#[test]
fn values_without_a_registry_type_are_rejected() {
    for (key, value, word) in [
        ("a", Value::Float(0.5), "float"),
        ("a", Value::Boolean(true), "boolean"),
        ("a", super::json("[1]"), "JSON"),
        ("a", text("\0"), "NUL"),
        ("a", list(&[""]), "empty item"),
        ("%", text("x"), "empty name"),
        ("a\\b/c", text("x"), "backslash"),
    ] {
        let error = write(&[(key.to_owned(), value)], Format::Reg)
            .unwrap_err()
            .to_string();
        assert!(error.starts_with(key) && error.contains(word), "{error}");
    }
    let twins = [("a/X".to_owned(), text("1")), ("A/y".to_owned(), text("2"))];
    assert!(
        write(&twins, Format::Reg)
            .unwrap_err()
            .to_string()
            .contains("case")
    );
}
