//! YAML output means the same to readers of YAML 1.1, of which PyYAML is the best known.

use std::{
    io::Write as _,
    process::{Command, Stdio},
};

use proptest::{
    prelude::{Strategy, any, prop, prop_oneof},
    strategy::ValueTree as _,
    test_runner::TestRunner,
};
use serde_json::{Value as Json, json};

use super::super::to_yaml;

/// What PyYAML reads.
fn read_by_pyyaml(text: &str) -> Json {
    let script = "import json, sys, yaml; json.dump(yaml.safe_load(sys.stdin.buffer), sys.stdout)";
    let mut python = Command::new("/usr/bin/python3")
        .args(["-c", script])
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .unwrap();
    python
        .stdin
        .take()
        .unwrap()
        .write_all(text.as_bytes())
        .unwrap();
    let output = python.wait_with_output().unwrap();
    let said = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "{said}\n{text}");
    serde_json::from_slice(&output.stdout).unwrap()
}

fn any_scalar() -> impl Strategy<Value = Json> {
    let words = [
        "NO",
        "off",
        "y",
        "25:25",
        "12:30:45",
        "0777",
        "0o7",
        "0x1F",
        "1e3",
        "1_000",
        "~",
        "null",
        "=",
        "<<",
        "2001-01-01",
        "1.",
        ".5",
        ".inf",
        "-",
        "- a",
        "a: b",
        "a #b",
        "@x",
        "`",
        "%a",
        "",
        " a",
        "a ",
        "one\ntwo\n",
        "\u{85}",
        "\u{2028}",
        "\u{7f}",
        "\u{feff}",
        "\t",
        "+1",
        "+.inf",
        "/a",
        "Yes",
        "TRUE",
    ];
    prop_oneof![
        prop::sample::select(words.to_vec()).prop_map(Json::from),
        "[0-9a-zA-Z:._+-]{1,8}".prop_map(Json::from),
        "\\PC{0,8}".prop_map(Json::from),
        any::<i64>().prop_map(Json::from),
        any::<bool>().prop_map(Json::from),
        (-1e-5..1e-5).prop_map(|number: f64| Json::from(number)),
        any::<f64>()
            .prop_filter("JSON has no others", |number| number.is_finite())
            .prop_map(Json::from),
    ]
}

#[test]
#[ignore = "ci: needs PyYAML"]
fn pyyaml_reads_the_same_values() {
    let mut runner = TestRunner::deterministic();
    let values = prop::collection::vec(any_scalar(), 1_000)
        .new_tree(&mut runner)
        .unwrap()
        .current();
    let names: Vec<_> = values.iter().filter_map(Json::as_str).collect();
    let table: serde_json::Map<_, _> = names
        .iter()
        .map(|name| ((*name).to_owned(), json!([1, {"a": name}])))
        .collect();
    let all = json!({"values": values, "names": table, "empty": [{}, [], null]});
    let text = to_yaml(&all).unwrap();
    let read = read_by_pyyaml(&text);
    let found = read["values"].as_array().unwrap();
    assert_eq!(found.len(), values.len());
    for (found, value) in found.iter().zip(&values) {
        // serde_json reads some floats from Python's text with another last digit.
        let is_close = |a: f64, b: f64| (a - b).abs() <= b.abs() * 1e-15;
        let is_float = found.is_f64() && value.is_f64();
        let is_same = match (found.as_f64(), value.as_f64()) {
            (Some(found), Some(value)) if is_float => is_close(found, value),
            _ => found == value,
        };
        assert!(is_same, "{value} was read as {found}");
    }
    assert_eq!(
        (&read["names"], &read["empty"]),
        (&all["names"], &all["empty"])
    );
}
