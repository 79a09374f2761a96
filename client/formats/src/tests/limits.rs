//! Every format stops at the same limits. The benchmark `refusals` measures how soon.

use crate::{FileFormat, Format, Problem, SettingsFile, findings::Findings, limits};

fn refusal(format: impl Into<FileFormat>, text: &str) -> String {
    let file = SettingsFile::new(format.into());
    file.read(text.as_bytes())
        .map(drop)
        .unwrap_err()
        .to_string()
}

/// A file with so many copies of a line, in which `#` is its number.
fn repeated(begin: &str, line: &str, count: usize, end: &str) -> String {
    let lines = (0..count).map(|number| line.replace('#', &number.to_string()));
    format!("{begin}{}{end}", lines.collect::<String>())
}

const REG: &str = "Windows Registry Editor Version 5.00\n[HKEY_USERS\\A]\n";

#[test]
fn reading_stops_after_fifty_problems() {
    for (format, begin, line, end) in [
        (Format::Json.into(), "{", "\"a#\": 1e999,\n", "}"),
        (Format::Yaml.into(), "", "a#: .nan\n", ""),
        (Format::Toml.into(), "", "a# = nan\n", ""),
        (Format::Env.into(), "", "a b\n", ""),
        (Format::Reg.into(), REG, "\"a\"=x\n", ""),
        (FileFormat::Properties, "", "a=\\u\n", ""),
        (FileFormat::Ini, "", "[a\n", ""),
        (
            FileFormat::Dotnet,
            "<appSettings>",
            "<add />\n",
            "</appSettings>",
        ),
        (
            FileFormat::Consul,
            "[",
            "{\"key\":\"a\"},",
            "{\"key\":\"a\"}]",
        ),
    ] {
        let refusal = refusal(format, &repeated(begin, line, 200, end));
        assert!(
            refusal.starts_with("50 problems, and the rest was not read\n"),
            "{format}: {refusal}"
        );
        assert_eq!(refusal.lines().count(), 1 + limits::PROBLEMS);
    }
}

#[test]
fn the_number_of_values_is_limited() {
    for (format, begin, line, end) in [
        (Format::Json.into(), "{", "\"a#\": 1,\n", "}"),
        (Format::Json.into(), "{\"a\": [", "#,", "1]}"),
        (Format::Yaml.into(), "a:\n", "- {x: #}\n", ""),
        (Format::Toml.into(), "", "a# = 1\n", ""),
        (Format::Env.into(), "", "a#=1\n", ""),
        (Format::Reg.into(), REG, "\"a#\"=\"\"\n", ""),
        (FileFormat::Properties, "", "a#=1\n", ""),
        (FileFormat::Ini, "[s]\n", "a=#\n", ""),
        (
            FileFormat::Dotnet,
            "<appSettings>",
            "<add key='a#' />\n",
            "</appSettings>",
        ),
        (
            FileFormat::Consul,
            "[",
            "{\"key\":\"a#\"},",
            "{\"key\":\"a\"}]",
        ),
    ] {
        // A file with so many values would take seconds without optimisation.
        let read = |count| {
            let mut found = Findings::default();
            found.spend(limits::VALUES - 100, 0, None);
            SettingsFile::new(format).read_with(repeated(begin, line, count, end).as_bytes(), found)
        };
        read(30).unwrap();
        let invalid = read(101).map(drop).unwrap_err();
        let problems: Vec<_> = invalid
            .problems()
            .iter()
            .map(|error| &error.problem)
            .collect();
        assert_eq!(
            problems,
            [&Problem::Limit {
                limit: limits::VALUES,
                what: "values"
            }],
            "{format}"
        );
    }
}

#[test]
fn size_and_lines_are_limited() {
    let large = " ".repeat(limits::FILE_BYTES + 1);
    for format in FileFormat::ALL {
        assert_eq!(
            refusal(format, &large),
            "the file has more than 64 MiB; split it"
        );
    }
    assert!(refusal(Format::Toml, &"\n".repeat(limits::LINES + 1)).contains("2000000 lines"));
}

#[test]
fn nesting_is_limited_also_through_aliases() {
    let chain: String = (0..200)
        .map(|number| format!("a{0}: &a{0} [*a{number}]\n", number + 1))
        .collect();
    for (format, text, expected) in [
        (
            Format::Json.into(),
            format!("{{\"a\":{}{}}}", "[".repeat(9999), "]".repeat(9999)),
            "recursion limit",
        ),
        (
            Format::Yaml.into(),
            format!("a: {}{}", "[".repeat(200), "]".repeat(200)),
            "128 nested",
        ),
        (
            Format::Yaml.into(),
            format!("a:\n{}x", "- ".repeat(9999)),
            "128 nested",
        ),
        (
            Format::Yaml.into(),
            format!("a0: &a0 [1]\n{chain}"),
            "128 nested",
        ),
        (
            Format::Toml.into(),
            format!("a = {}{}", "[".repeat(9999), "]".repeat(9999)),
            "80 nested",
        ),
        (
            Format::Toml.into(),
            format!(
                "a = {}1{}",
                format!("{{{}a=", "a.".repeat(70)).repeat(70),
                "}".repeat(70)
            ),
            "80 nested",
        ),
        (
            FileFormat::Dotnet,
            "<configuration>".repeat(9999),
            "128 nested",
        ),
    ] {
        let refusal = refusal(format, &text);
        assert!(refusal.contains(expected), "{refusal}");
    }
}

#[test]
fn aliases_do_not_expand_without_end() {
    let long = "x".repeat(1 << 19);
    let levels = |item: &str| -> String {
        let level = |number: usize| {
            format!(
                "a{0}: &a{0} {1}\n",
                number + 1,
                item.replace('#', &number.to_string())
            )
        };
        format!("a0: &a0 {long}\n{}", (0..30).map(level).collect::<String>())
    };
    assert!(refusal(Format::Yaml, &levels("[*a#, *a#]")).contains("a list of more than 1 MiB"));
    assert!(
        refusal(Format::Yaml, &levels("{a: *a#, b: *a#}")).contains("64 MiB of keys and values")
    );
}
