//! All formats and templates, without a cluster.

use std::assert_matches;

use holdfast_client::Value;

use super::*;
use crate::values::tests::values;

fn sample() -> Arc<Values> {
    Arc::new(values(
        "web/",
        &[
            ("web/bind", Value::Text("0.0.0.0".to_owned())),
            (
                "web/db/host",
                Value::Text("a \"b\" $c `d`\\\nnext".to_owned()),
            ),
            ("web/limit", Value::Float(0.5)),
            ("web/port", Value::Integer(8080)),
            (
                "web/servers",
                Value::Json(r#"[{"host":"a","port":1},{"host":"b","port":2}]"#.to_owned()),
            ),
            ("web/tls", Value::Boolean(true)),
            (
                "web/tags",
                Value::List(vec!["x".to_owned(), "y".to_owned()]),
            ),
        ],
    ))
}

fn file(toml: &str) -> FileSettings {
    toml::from_str(&format!("path = \"f\"\n{toml}")).unwrap()
}

fn render_file(file: &FileSettings) -> String {
    let content = render("s", file, "web/", &sample(), SecretMode::Reveal).unwrap();
    String::from_utf8(content.bytes.to_vec()).unwrap()
}

fn render_template(source: &str) -> Result<String, String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.j2");
    std::fs::write(&path, source).unwrap();
    std::fs::write(folder.path().join("part.j2"), "part of {{ node }}").unwrap();
    let mut file = file("");
    file.template = Some(path);
    render("s", &file, "web/", &sample(), SecretMode::Reveal)
        .map(|content| String::from_utf8(content.bytes.to_vec()).unwrap())
        .map_err(|error| error.to_string())
}

fn check_template(source: &str) -> Result<(), String> {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("t.j2");
    std::fs::write(&path, source).unwrap();
    std::fs::write(folder.path().join("wrong.j2"), "{{ 1 | no }}").unwrap();
    check(&path).map_err(|error| error.to_string())
}

#[test]
fn structured_formats_contain_the_same_values() {
    let expected = serde_json::json!({
        "bind": "0.0.0.0",
        "db": {"host": "a \"b\" $c `d`\\\nnext"},
        "limit": 0.5,
        "port": 8080,
        "servers": [{"host": "a", "port": 1}, {"host": "b", "port": 2}],
        "tls": true,
        "tags": ["x", "y"],
    });
    let json: serde_json::Value =
        serde_json::from_str(&render_file(&file("format = \"json\""))).unwrap();
    assert_eq!(json, expected);
    let yaml: serde_json::Value =
        serde_yaml_ng::from_str(&render_file(&file("format = \"yaml\""))).unwrap();
    assert_eq!(yaml, expected);
    let toml: serde_json::Value = toml::from_str(&render_file(&file("format = \"toml\""))).unwrap();
    assert_eq!(toml, expected);
}

#[test]
fn shell_reads_the_values_of_an_env_file() {
    let folder = tempfile::tempdir().unwrap();
    let path = folder.path().join("env");
    std::fs::write(&path, render_file(&file("format = \"env\""))).unwrap();
    let script = format!(
        ". {} && printf '%s|%s|%s|%s' \"$db__host\" \"$port\" \"$tls\" \"$servers\"",
        path.display()
    );
    let output = std::process::Command::new("sh")
        .args(["-c", &script])
        .output()
        .unwrap();
    let expected = "a \"b\" $c `d`\\\nnext|8080|true|[{\"host\":\"a\",\"port\":1},{\"host\":\"b\",\"port\":2}]";
    assert_eq!(String::from_utf8(output.stdout).unwrap(), expected);
}

#[test]
fn raw_file_contains_the_value_unchanged() {
    assert_eq!(
        render_file(&file("format = \"raw\"\nkey = \"web/bind\"")),
        "0.0.0.0"
    );
    let missing = file("format = \"raw\"\nkey = \"web/none\"");
    let error = render("s", &missing, "web/", &sample(), SecretMode::Reveal)
        .err()
        .unwrap();
    assert_matches!(error, RenderError::Lookup(LookupError::Key(key)) if key == "web/none");
}

#[test]
fn template_functions_and_filters_work() {
    for (source, expected) in [
        ("{{ key('web/port') + 1 }}\n", "8081\n"),
        ("{{ key_or('web/none', 5) }}", "5"),
        (
            "{% if key_exists('web/none') %}a{% else %}b{% endif %}",
            "b",
        ),
        (
            "{% for one in key('web/servers') %}\n{{ one.host }}:{{ one.port }};\n{% endfor %}",
            "a:1;\nb:2;\n",
        ),
        (
            "{{ ls('web') | map(attribute='name') | join(',') }}",
            "bind,limit,port,servers,tags,tls",
        ),
        ("{{ tree('web/db')[0].key }}", "web/db/host"),
        ("{{ explode('web/').tags | join('-') }}", "x-y"),
        (
            "{{ explode('web/').db | to_json }}",
            r#"{"host":"a \"b\" $c `d`\\\nnext"}"#,
        ),
        ("{{ 'hi' | base64_encode | base64_decode }}", "hi"),
        (
            "{{ 'abc' | sha256_hex }}",
            "ba7816bf8f01cfea414140de5dae2223b00361a396177a9cb410ff61f20015ad",
        ),
        ("{{ 'a1b22' | regex_replace_all('[0-9]+', '-') }}", "a-b-"),
        (
            "{{ ' 7 ' | parse_int + 1 }}{{ '[1]' | parse_json | first }}",
            "81",
        ),
        (
            "{{ \"it's\" | shell_quote }} {{ 'a\"' | quote }}",
            "'it'\\''s' \"a\\\"\"",
        ),
        (
            "{{ ' a ' | trim | upper }}{{ 'x\ny' | indent(2) }}",
            "Ax\n  y",
        ),
        (
            "{{ {'a': [1]} | to_yaml }}{{ {'b': true} | to_toml }}",
            "a:\n- 1\nb = true\n",
        ),
        (
            "{{ node }} {{ roles | join }} {{ revision }} {{ set }}",
            "db7 web 5 s",
        ),
        (
            "{{ 'p@ss/w#r d+%ä-._~' | urlencode }}",
            "p%40ss%2Fw%23r%20d%2B%25%C3%A4-._~",
        ),
        ("{% include 'part.j2' %}", "part of db7"),
        ("{{ env('HOLDFAST_NO_SUCH', 'd') }}", "d"),
        ("<{{ '<&>' }}>", "<<&>>"),
        (
            "{{ key('web/tls') }} {{ not key('web/tls') }} {{ none }}",
            "true false null",
        ),
        (
            "{{ [true, {'a': none}] }} {{ [true, 1] | join(',') }}",
            r#"[true,{"a":null}] true,1"#,
        ),
        (
            "{{ 'a=' ~ (key('web/tls') | string) }} {{ true | quote }}",
            r#"a=true "true""#,
        ),
    ] {
        assert_eq!(render_template(source).as_deref(), Ok(expected), "{source}");
        assert_eq!(check_template(source), Ok(()), "{source}");
    }
}

#[test]
fn the_check_finds_an_unknown_filter_in_any_branch_and_in_included_templates() {
    for (source, expected) in [
        (
            "\n{{ 'a' | url_encode }}",
            "line 2: the filter url_encode is unknown",
        ),
        ("{% if false %}{{ 1 | abs | no }}{% endif %}", "filter no "),
        ("{% filter no %}a{% endfilter %}", "filter no "),
        ("{% macro m() %}{{ 1 | no }}{% endmacro %}", "filter no "),
        ("{% block b %}{{ 1 | no }}{% endblock %}", "filter no "),
        ("{{ 1 is no }}", "test no "),
        (
            "{% include 'wrong.j2' %}",
            "line 1 of wrong.j2: the filter no ",
        ),
        ("{% import 'wrong.j2' as w %}", "of wrong.j2"),
        ("{% extends 'wrong.j2' %}", "of wrong.j2"),
    ] {
        let error = check_template(source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
    let harmless = "a | b {{ '| c' }}{# | d #}{% if false %}{% include 't.j2' %}{% endif %}";
    assert_eq!(check_template(harmless), Ok(()));
}

#[test]
#[ignore = "ci: slow"]
fn template_errors_name_the_line_and_sandbox_limits_apply() {
    for (source, expected) in [
        ("a\n{{ key('web/none') }}", "line 2"),
        ("{{ key('web/none') }}", "key \"web/none\" does not exist"),
        ("{{ key('other/a') }}", "outside the set's prefixes"),
        ("{{ nobody }}", "undefined"),
        ("{% if %}", "line 1"),
        (
            "{% for a in range(100000) %}{% for b in range(100000) %}x{% endfor %}{% endfor %}",
            "fuel",
        ),
        ("{% include '../../etc/passwd' %}", "template not found"),
        ("{% include '/etc/passwd' %}", "template not found"),
        ("{{ secret('web/port') }}", "is not a secret"),
    ] {
        let error = render_template(source).unwrap_err();
        assert!(error.contains(expected), "{source}: {error}");
    }
}

#[test]
fn env_file_rejects_two_keys_with_the_same_variable_name() {
    let text = |text: &str| Value::Text(text.to_owned());
    let values = values("web/", &[("web/a/b", text("1")), ("web/a__b", text("2"))]);
    let file = file("format = \"env\"");
    let result = render("s", &file, "web/", &Arc::new(values), SecretMode::Reveal);
    let why = result.err().unwrap().to_string();
    assert!(why.contains("web/a/b") && why.contains("web/a__b"), "{why}");
}

#[test]
fn env_files_have_the_names_that_their_readers_allow() {
    let values = Arc::new(values("web/", &[("web/db/pool-size", Value::Float(1.0))]));
    for (dialect, expected) in [
        ("", "db__pool_size=1.0\n"),
        ("dialect = 'dotenv'", "db__pool-size=1.0\n"),
    ] {
        let file = file(&format!("format = 'env'\n{dialect}"));
        let content = render("s", &file, "web/", &values, SecretMode::Reveal).unwrap();
        assert_eq!(*content.bytes, expected.as_bytes());
    }
}
