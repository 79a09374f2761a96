//! Files with everything on which readers disagree. Not all of them are valid.

use proptest::prelude::{BoxedStrategy, Just, Strategy, any, prop, prop_oneof};

use crate::Dialect;

fn one_of(choices: &[&'static str]) -> impl Strategy<Value = String> + Clone + use<> {
    prop::sample::select(choices.to_vec()).prop_map(str::to_owned)
}

fn joined(
    part: impl Strategy<Value = String>,
    count: std::ops::Range<usize>,
    between: &'static str,
) -> impl Strategy<Value = String> {
    prop::collection::vec(part, count).prop_map(move |parts| parts.join(between))
}

/// A piece of a value.
pub(super) fn fragment() -> impl Strategy<Value = String> {
    prop_oneof![
        6 => "[a-zA-Z]{1,4}",
        2 => one_of(&["0", "30", "-1", "0644", "1.0", "1.10", "1e3", "128M", "/var/x", "a@b", "ü", "voilà", "😀"]),
        2 => one_of(&["true", "false", "On", "off", "yes", "no", "None", "null", "E_ALL", "M_PI"]),
        3 => one_of(&[" ", " ", "  ", "\t", ";", " ;", "#", " #", "=", ":", ": ", ",", "%", "%%", "[", "]", "<", "&"]),
        2 => one_of(&["\"", "'", "\\", "\\\\", "\\n", "\\t", "\\\"", "$", "${HOME}", "!", "(", ")", "|", "~", "\n", "\u{a0}"]),
    ]
}

fn ini_value() -> impl Strategy<Value = String> {
    let text = || joined(fragment(), 0..4, "");
    prop_oneof![
        4 => text(),
        3 => fragment(),
        2 => text().prop_map(|text| format!("\"{text}\"")),
        1 => text().prop_map(|text| format!("'{text}'")),
        1 => one_of(&["E_ALL & ~E_NOTICE", "(E_ERROR|8)", "1|2", "\"a\" b", "\"x\" ; why", "x # why", "a \\\n  b", "\n  a\n\n  b = c"]),
    ]
}

pub(super) fn ini(dialect: Dialect) -> impl Strategy<Value = String> {
    let (first, sections, names, others): (_, &[_], &[_], &[_]) = match dialect {
        Dialect::Php => (
            "[a]",
            &["[b]", "[a]", "[c d]", "[e/f]"],
            &[
                "x",
                "y.z",
                "long name",
                "w",
                "v",
                "list[]",
                "list[]",
                "map[k]",
            ],
            &["alone"],
        ),
        Dialect::Mysql => (
            "[mysqld]",
            &["[client]", "[mysqld]", "[mysqld] # again"],
            &["port", "log_bin", "log-bin", "sql-mode", "x", "y", "z"],
            &["skip-networking", "quick # why", "!include /nowhere.cnf"],
        ),
        Dialect::Samba => (
            "[global]\nx:g = 1\n[a]",
            &["[b c]", "[A]"],
            &["comment", "Comment", "x:a", "x:b", "y : c", "x:d", "volume"],
            &[
                "read only = no",
                "writable = no",
                "valid users = a, @b \"c d\"",
                "create mask = 0664",
                "stray",
            ],
        ),
        _ => (
            "[a]",
            &["[b]", "[DEFAULT]", "[ c ]", "[e/f]"],
            &["x", "Y", "long name", "w", "v", "u.t", "s-r", "q", "p"],
            &["alone", "    more"],
        ),
    };
    let separators: &[_] = match dialect {
        Dialect::Python => &["=", " = ", ": ", ":"],
        _ => &["=", " = ", "\t= "],
    };
    let statement = (
        one_of(&["", "", "", "", "  ", "\t"]),
        one_of(names),
        one_of(separators),
        ini_value(),
    );
    let line = prop_oneof![
        10 => statement.prop_map(|(indentation, name, separator, value)| format!("{indentation}{name}{separator}{value}")),
        1 => one_of(sections),
        1 => one_of(others),
        1 => one_of(&["", "; a = b", "# why"]),
    ];
    let most = if dialect == Dialect::Samba { 30 } else { 6 };
    (joined(line, 1..most, "\n"), any::<bool>()).prop_map(move |(lines, is_windows)| {
        let file = format!("{first}\n{lines}\n");
        if is_windows {
            file.replace('\n', "\r\n")
        } else {
            file
        }
    })
}

pub(super) fn properties() -> impl Strategy<Value = String> {
    let name = (
        "[a-z]{2,4}",
        one_of(&[
            "", "", ".b", ".b.c", "\\ d", "\\:e", "/f", "..", "\\u00fc", "-g",
        ]),
    );
    let line = (
        one_of(&["", "", " ", "\u{a0}", "#", "!"]),
        name,
        one_of(&["=", " = ", ":", " ", "\t:\t", "=\\\n   "]),
        joined(fragment(), 0..4, ""),
    );
    let line = line.prop_map(|(begin, (name, more), separator, value)| {
        format!("{begin}{name}{more}{separator}{value}")
    });
    (
        prop::collection::vec(line, 1..6),
        one_of(&["\n", "\r\n", "\r"]),
    )
        .prop_map(|(lines, end)| lines.join(&end))
}

fn yaml_scalar() -> impl Strategy<Value = String> {
    prop_oneof![
        8 => "[a-z]{3,6}( [a-z]{1,3})?",
        4 => one_of(&["0", "30", "-7", "+7", "1.5", "1.", "0x1F", "0b11", "1.0e+3", "true", "False", ".inf", "{}", "[]", "1.2.3", "a:b"]),
        3 => one_of(&["no", "On", "y", "0644", "089", "0o7", "1e3", "1_000", "1_0.5", "12:30", "1:2:3.5", "-.5", ".5", "~", "-0x1", "0_"]),
        1 => one_of(&["2024-01-02", "2001-12-14t21:59:43.10-05:00", "2001-12-14 21:59:43.10 -5", "!!str 1", "!!float 1", "!!int \"7\""]),
        3 => one_of(&["'no'", "\"0644\"", "'it''s'", "\"a\\tb\\u00fc\\n\"", "''", "\"2024-01-02\"", "'<<'", "\"a: b #c\""]),
    ]
}

pub(super) fn yaml() -> impl Strategy<Value = String> {
    let name = || prop_oneof![20 => "[a-z]{3,5}", 1 => one_of(&["on", "80", "'80'", "\"<<\"", "a/b", "x y", "1.5"])];
    let pair = move |value: BoxedStrategy<String>| {
        (name(), value).prop_map(|(name, value)| format!("{name}: {value}"))
    };
    let flow = prop_oneof![12 => yaml_scalar(), 1 => one_of(&["*base", "*child"])].prop_recursive(
        2,
        8,
        3,
        move |inner| {
            let merge = one_of(&["", "", "", "<<: *child, ", "<<: [*base, *other], "]);
            prop_oneof![
                joined(inner.clone(), 0..4, ", ").prop_map(|items| format!("[{items}]")),
                (merge, joined(pair(inner), 0..3, ", "))
                    .prop_map(|(merge, pairs)| format!("{{{merge}{pairs}}}")),
            ]
        },
    );
    let block = one_of(&[
        "|\n  a\n\n   b",
        ">-\n  a\n  b\n\n  c",
        "|+\n  a\n",
        "\n- a\n- x: 1\n  w: [2]",
        "\n  <<: *child\n  port: 2",
        "a\n  b # why",
    ]);
    let anchors = "base: &base {host: h, port: 1}\nother: &other {host: o, tls: true}\nchild: &child {<<: *base, name: c}\n";
    joined(
        pair(prop_oneof![4 => yaml_scalar(), 4 => flow, 1 => block].boxed()),
        1..8,
        "\n",
    )
    .prop_map(move |lines| format!("{anchors}{lines}"))
}

/// Nested lists and tables, whose names are followed by `separator`.
fn nested(
    scalar: impl Strategy<Value = String> + 'static,
    separator: &'static str,
) -> impl Strategy<Value = String> {
    let name = prop_oneof![9 => "\"[a-z]{3,5}\"", 1 => one_of(&["\"a.b\"", "\"\"", "\"a/b\"", "\"<<\"", "\"$date\""])].boxed();
    scalar.prop_recursive(3, 12, 3, move |inner| {
        let pair = (name.clone(), inner.clone())
            .prop_map(move |(name, value)| format!("{name}{separator}{value}"));
        prop_oneof![
            joined(inner, 0..4, ", ").prop_map(|items| format!("[{items}]")),
            joined(pair, 0..3, ", ").prop_map(|pairs| format!("{{{pairs}}}")),
        ]
    })
}

fn common_scalar() -> impl Strategy<Value = String> {
    prop_oneof![
        joined(fragment(), 0..4, "").prop_map(|text| serde_json::Value::from(text).to_string()),
        any::<i64>().prop_map(|number| number.to_string()),
        any::<f64>()
            .prop_filter("is finite", |number| number.is_finite())
            .prop_map(|number| format!("{number:?}")),
        one_of(&[
            "true",
            "false",
            "1.0",
            "1.50",
            "1e3",
            "-0.0",
            "\"2024-01-02\"",
            "\"\\u001b\\u007f\""
        ]),
    ]
}

pub(super) fn toml() -> impl Strategy<Value = String> {
    let own = one_of(&[
        "2024-01-02",
        "07:32:00",
        "1979-05-27T07:32:00Z",
        "1979-05-27 07:32:00.25-07:00",
        "1979-05-27T07:32:00",
        "0xff",
        "0o644",
        "1_000",
        "+1",
        "'C:\\x'",
        "\"\"\"\na\\\n  b\n\"\"\"",
    ]);
    let value = nested(prop_oneof![2 => common_scalar(), 1 => own], " = ");
    let line = prop_oneof![
        8 => ("[a-z]{3,5}(\\.[a-z]{3})?", value).prop_map(|(name, value)| format!("{name} = {value}")),
        1 => "\\[[a-z]{3}\\]",
        1 => one_of(&["[[items]]", "[items.below]", "top = -inf"]),
    ];
    joined(line, 1..8, "\n")
}

pub(super) fn json() -> impl Strategy<Value = String> {
    let scalar = prop_oneof![20 => common_scalar(), 1 => Just("null".to_owned()), 1 => Just("[12345678901234567890123]".to_owned())];
    let pair = ("[a-z]{3,5}", nested(scalar, ": "))
        .prop_map(|(name, value)| format!("\"{name}\": {value}"));
    joined(pair, 0..6, ",\n").prop_map(|pairs| format!("{{{pairs}}}"))
}

pub(super) fn dotnet() -> impl Strategy<Value = String> {
    let value = || {
        let special = one_of(&["&amp;", "&lt;", "&quot;", "&#10;", "&#x1F600;", "\r\n"]);
        joined(prop_oneof![5 => fragment(), 1 => special], 0..4, "")
    };
    let name = || one_of(&["a", "A", "b", "c:d", "c", "e/f", "g h", "i", "j"]);
    let setting = prop_oneof![
        10 => (name(), value()).prop_map(|(name, value)| format!("<add key=\"{name}\" value=\"{value}\" />")),
        1 => name().prop_map(|name| format!("<remove key='{name}'/>")),
        1 => one_of(&["<clear />", "<!-- <add key='x' value='y'/> -->", "<add key='k'></add>"]),
    ];
    let connection = (name(), value(), one_of(&["", " providerName='Npgsql'"]));
    let connection = connection.prop_map(|(name, text, more)| {
        format!("<add name=\"{name}\" connectionString=\"{text}\"{more} />")
    });
    (joined(setting, 0..6, "\n"), joined(connection, 0..3, "\n")).prop_map(
        |(settings, connections)| {
            format!(
                "<?xml version=\"1.0\"?>\n<configuration>\n<appSettings>{settings}</appSettings>\n\
             <connectionStrings>{connections}</connectionStrings>\n<runtime />\n</configuration>"
            )
        },
    )
}
