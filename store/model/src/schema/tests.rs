use std::collections::BTreeMap;

use holdfast_proto::{Key, Value};
use serde_json::json;

use super::{ConfigSchema, SchemaChecker};
use crate::layer::Selector;

fn checker(schema: serde_json::Value) -> SchemaChecker {
    SchemaChecker::new(ConfigSchema::new("p/", "web", "1", schema)).unwrap()
}

fn check(checker: &SchemaChecker, place: &Selector, entries: &[(&str, Value)]) -> Vec<String> {
    let entries: BTreeMap<Key, Value> = entries
        .iter()
        .map(|(key, value)| (Key::new(*key).unwrap(), value.clone()))
        .collect();
    let problems = checker.check(place, &entries);
    problems.iter().map(ToString::to_string).collect()
}

fn numbers() -> SchemaChecker {
    checker(json!({
        "type": "object",
        "properties": {
            "port": { "type": "integer", "minimum": 1, "maximum": 65535 },
            "ratio": { "type": ["number", "null"] },
            "name": { "type": "string" },
            "on": { "type": "boolean" },
            "peers": { "type": "array", "items": { "type": "string" } },
        },
        "required": ["port"],
    }))
}

#[test]
fn text_is_accepted_where_a_configuration_parses_it() {
    let text = |text: &str| Value::Text(text.to_owned());
    let checker = numbers();
    let everywhere = Selector::default();
    let good = [
        ("p/name", text("8080")),
        ("p/on", text("TRUE")),
        ("p/port", Value::Bytes("8080".into())),
        ("p/ratio", text(" 0.5")),
    ];
    assert_eq!(check(&checker, &everywhere, &good), [""; 0]);
    let bad = [("p/on", text("on")), ("p/port", text("0"))];
    assert_eq!(
        check(&checker, &everywhere, &bad),
        [
            r#"on: expected boolean, found "on""#,
            "port: expected integer from 1 to 65535, found 0"
        ]
    );
}

#[test]
fn each_layer_is_checked_where_it_applies() {
    let entries = [
        ("p/port", Value::Integer(80)),
        ("p/port@node:n1", Value::Integer(0)),
        ("p/port@role:db", Value::Integer(-1)),
    ];
    let checker = numbers();
    assert_eq!(check(&checker, &Selector::default(), &entries), [""; 0]);
    for (place, found) in [
        (
            Selector {
                roles: vec!["db".into()],
                node: Some("n1".into()),
            },
            "0",
        ),
        (
            Selector {
                roles: vec!["db".into()],
                node: None,
            },
            "-1",
        ),
    ] {
        let problems = check(&checker, &place, &entries);
        let expected = format!("port: expected integer from 1 to 65535, found {found}");
        assert_eq!(problems, [expected]);
    }
}

#[test]
fn secrets_are_not_checked_and_what_no_configuration_can_contain_is_a_problem() {
    let checker = numbers();
    let sealed = Value::Sealed(Vec::new().into());
    assert_eq!(
        check(&checker, &Selector::default(), &[("p/port", sealed)]),
        [""; 0]
    );
    let port = ("p/port", Value::Integer(1));
    let clash = [port.clone(), ("p/port/x", Value::Integer(1))];
    let problems = check(&checker, &Selector::default(), &clash);
    assert!(problems[0].contains("no key below port"), "{problems:?}");
    let misspelt = [port.clone(), ("p/port@web1", Value::from("no number"))];
    assert_eq!(check(&checker, &Selector::default(), &misspelt), [""; 0]);
    let odd = [port, ("p/a//b", Value::Integer(1))];
    let problems = check(&checker, &Selector::default(), &odd);
    assert!(
        problems[0].starts_with("a//b: expected another key"),
        "{problems:?}"
    );
}

#[test]
fn fields_are_found_behind_references_and_alternatives() {
    let checker = checker(json!({
        "type": "object",
        "properties": {
            "database": {
                "description": "Where the orders are.",
                "anyOf": [{ "$ref": "#/$defs/Database" }, { "type": "null" }],
            },
            "limits": { "type": "object", "additionalProperties": { "type": "integer" } },
            "extra": true,
        },
        "$defs": { "Database": {
            "type": "object",
            "properties": {
                "host": { "type": "string", "default": "localhost", "description": "Its\n name." },
                "next": { "$ref": "#/$defs/Database" },
            },
            "required": ["host"],
        }},
    }));
    let host = checker.describe("database/host").unwrap();
    assert_eq!(
        (host.allowed.as_str(), host.description.as_str()),
        ("text", "Its name.")
    );
    assert_eq!(host.default, Some(json!("localhost")));
    assert_eq!(checker.describe("limits/any").unwrap().allowed, "integer");
    for known in [
        "database/host",
        "database/next/next/host",
        "limits/any",
        "extra/all/of/it",
    ] {
        assert_eq!(checker.unknown(known), None, "{known}");
    }
    let unknown = checker.unknown("database/hots").unwrap();
    assert_eq!(unknown.similar.as_deref(), Some("database/host"));
    assert_eq!(checker.unknown("something").unwrap().similar, None);
    // Recursive types have an end here.
    assert!(checker.fields().len() < 20, "{:?}", checker.fields());
}

#[test]
fn a_pattern_needs_no_exponential_time() {
    let checker = checker(json!({ "properties": { "a": { "pattern": "^(a+)+$" } } }));
    let long = Value::Text("a".repeat(50_000) + "!");
    let problems = check(&checker, &Selector::default(), &[("p/a", long)]);
    assert_eq!(problems.len(), 1);
    let references = json!({ "$ref": "file:///etc/passwd" });
    let refused = SchemaChecker::new(ConfigSchema::new("p/", "web", "1", references));
    assert!(refused.is_err());
}

fn optional_group() -> SchemaChecker {
    checker(json!({
        "type": "object",
        "properties": {
            "db": { "anyOf": [{ "$ref": "#/$defs/Db" }, { "type": "null" }] },
            "weights": { "type": "object", "additionalProperties": { "type": "number" } },
            "format": { "type": "string", "format": "duration" },
            "peers": { "type": "array", "items": { "type": "string" } },
        },
        "$defs": { "Db": {
            "type": "object",
            "properties": {
                "pool": { "type": "integer", "format": "uint32", "minimum": 0 },
                "address": { "type": ["string", "null"], "format": "ipv4" },
            },
            "required": ["pool"],
        } },
    }))
}

#[test]
fn fields_of_an_optional_group_are_checked_with_their_formats() {
    let problems =
        |entries: &[(&str, Value)]| check(&optional_group(), &Selector::default(), entries);
    let valid = [
        ("p/db/pool", "8".into()),
        ("p/db/address", "10.0.0.1".into()),
        ("p/format", "30s".into()),
    ];
    assert_eq!(problems(&valid), [""; 0]);
    assert_eq!(
        problems(&[
            ("p/db/pool", Value::Integer(1 << 32)),
            ("p/db/address", "10.0.0.256".into())
        ]),
        [
            "db/address: expected an IPv4 address, found \"10.0.0.256\"",
            "db/pool: expected integer from 0 to 4294967295, found 4294967296",
        ]
    );
}

#[test]
fn a_field_has_the_type_of_its_schema() {
    use holdfast_proto::ValueKind::{Float, Integer, List, Text};

    let kinds = ["db/pool", "db/address", "weights/a", "peers", "other"]
        .map(|field| optional_group().kind(field));
    assert_eq!(
        kinds,
        [Some(Integer), Some(Text), Some(Float), Some(List), None]
    );
}

#[test]
fn a_value_depends_on_other_keys_only_through_a_rule_of_its_group() {
    let groups =
        ["db/pool", "weights/a", "peers", "other"].map(|field| optional_group().group(field));
    assert_eq!(groups, ["db", "weights/a", "peers", "other"]);
    let related = checker(json!({ "properties": { "a": {} }, "not": { "required": ["a", "b"] } }));
    assert_eq!(related.group("b"), "");
}

#[test]
fn a_key_below_a_value_hides_no_other_problem() {
    let entries = [
        ("p/a", "1".into()),
        ("p/a/b", "1".into()),
        ("p/port", Value::Integer(0)),
    ];
    let problems = check(&numbers(), &Selector::default(), &entries);
    assert!(
        problems[0].starts_with("a/b: ") && problems[1].starts_with("port: "),
        "{problems:?}"
    );
}

#[test]
fn a_generated_schema_takes_secrets_only_where_its_type_may_read_them() {
    let text = json!({ "type": "string" });
    let secret = json!({ "type": "string", "writeOnly": true });
    let login = json!({ "$ref": "#/$defs/Login" });
    let json_schema = json!({
        "type": "object",
        "properties": {
            "plain": text,
            "any": true,
            "login": { "anyOf": [login, { "type": "null" }] },
            "whole": { "type": "object", "properties": { "part": text }, "writeOnly": true },
            "either": { "anyOf": [{ "type": "integer" }, secret] },
            "by_name": { "type": "object", "additionalProperties": login },
            "logins": { "type": "array", "items": login },
            "hosts": { "type": "array", "items": text },
        },
        "$defs": { "Login": {
            "type": "object",
            "properties": { "user": text, "password": secret, "next": login },
        } },
    });
    let mut schema = ConfigSchema::new("p/", "web", "1", json_schema);
    schema.lenient = true;
    let checker = SchemaChecker::new(schema).unwrap();
    let problems = |field: &str| {
        let sealed = Value::Sealed(Vec::new().into());
        check(
            &checker,
            &Selector::default(),
            &[(&format!("p/{field}"), sealed)],
        )
    };
    for field in [
        "unknown",
        "any",
        "any/part",
        "login/password",
        "whole/part",
        "either",
        "by_name/a/password",
        "logins",
    ] {
        assert_eq!(problems(field), [""; 0]);
    }
    for field in [
        "plain",
        "login",
        "login/next/user",
        "by_name",
        "by_name/a/user",
        "hosts",
    ] {
        let expected =
            format!("{field}: expected a plain value, because the service reads no secret there");
        assert_eq!(problems(field), [expected]);
    }
}

#[test]
fn a_key_that_is_too_deep_is_a_problem() {
    let key = format!("p/{}x", "a/".repeat(crate::layer::MAX_DEPTH));
    let problems = check(
        &checker(json!({})),
        &Selector::default(),
        &[(&key, Value::Integer(1))],
    );
    let expected = format!("more than {} parts", crate::layer::MAX_DEPTH);
    assert!(problems[0].contains(&expected), "{problems:?}");
}
