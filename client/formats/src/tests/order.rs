//! Names keep their order, also without the features `preserve_order` of serde_json and toml.

use super::{assert_parameters, json, parsed};
use crate::{Format, plain_text, read, tree};

#[test]
fn toml_parameters_have_the_order_of_the_file() {
    let text =
        "z = 1\ny.b = 1\nx = 1\ny.a = 1\n[[w]]\n[u.b]\nc = 1\n[v]\nc = 1\n[u]\na = 1\n[[w]]\n";
    let entries = read(text.as_bytes(), Format::Toml).unwrap().entries;
    let keys: Vec<_> = entries.iter().map(|entry| entry.key.as_str()).collect();
    assert_eq!(keys, ["z", "y/b", "y/a", "x", "w", "v/c", "u/b/c", "u/a"]);
}

#[test]
fn tables_in_lists_keep_their_order_through_export_and_import() {
    let routes = json(r#"[{"z":1.5,"b":true,"a":{"y":-1,"x":"text"}}]"#);
    let entries = [("routes".to_owned(), routes.clone())];
    let nested = |format| tree::nest(&entries, format, false).unwrap();
    for (format, text) in [
        (Format::Json, crate::json::write(&nested(Format::Json))),
        (
            Format::Yaml,
            crate::yaml::write(&nested(Format::Yaml), false),
        ),
        (
            Format::Toml,
            crate::toml::write(&nested(Format::Toml)).unwrap(),
        ),
    ] {
        assert_parameters(parsed(&text, format), [("routes", routes.clone())]);
    }
}

#[test]
fn replacing_dates_keeps_the_order() {
    let value = json(r#"[{"z":{"$datetime":"2020-01-02"},"a":null}]"#);
    assert_eq!(plain_text(&value), r#"[{"z":"2020-01-02","a":null}]"#);
}
