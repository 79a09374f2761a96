//! Finds the secrets in fields that a service reads as plain values. A generated schema marks the other fields as `writeOnly`.

use std::{collections::HashSet, ptr};

use serde_json::Value as Json;

use super::SchemaProblem;
use crate::setting::{Content, Setting};

/// The secrets for which the service would reject its settings.
pub(super) fn refused(root: &Json, settings: &Setting) -> Vec<SchemaProblem> {
    let mut problems = Vec::new();
    add_refused(root, settings, &mut Vec::new(), &mut problems);
    problems
}

fn add_refused<'a>(
    root: &Json,
    setting: &'a Setting,
    path: &mut Vec<&'a str>,
    problems: &mut Vec<SchemaProblem>,
) {
    if let Content::Secret(field) = &setting.content
        && is_plain(root, path)
    {
        problems.push(SchemaProblem {
            field: field.to_string(),
            expected: "a plain value, because the service reads no secret there".to_owned(),
            found: None,
        });
    }
    for part in setting.content.parts() {
        path.push(&part.name);
        add_refused(root, part, path, problems);
        path.pop();
    }
}

/// Whether the schema describes the field, and no variant takes a secret there.
fn is_plain(root: &Json, path: &[&str]) -> bool {
    let mut schemas = reachable(root, vec![root], alternatives);
    for name in path {
        if schemas.iter().copied().any(is_secret) {
            return false;
        }
        let fields = schemas.iter().flat_map(|schema| field(schema, name));
        schemas = reachable(root, fields.collect(), alternatives);
    }
    let may_be_secret = |schema: &&Json| is_secret(schema) || accepts_anything(schema);
    !schemas.is_empty() && !schemas.iter().any(may_be_secret) && !has_secret_items(root, &schemas)
}

/// A list with secrets is stored as one secret.
fn has_secret_items(root: &Json, schemas: &[&Json]) -> bool {
    let items = schemas.iter().flat_map(|schema| items(schema));
    let within = reachable(root, items.collect(), |schema| {
        let named = schema["properties"].as_object().into_iter();
        let named = named.flat_map(|fields| fields.values()).collect();
        [
            alternatives(schema),
            self::items(schema),
            entries(schema),
            named,
        ]
        .concat()
    });
    within.into_iter().any(is_secret)
}

/// These schemas and all that references and `next` lead to. Each comes once, because types can be recursive.
fn reachable<'s>(
    root: &'s Json,
    mut waiting: Vec<&'s Json>,
    next: impl Fn(&'s Json) -> Vec<&'s Json>,
) -> Vec<&'s Json> {
    let mut seen = HashSet::new();
    let mut found = Vec::new();
    while let Some(schema) = waiting.pop() {
        if !seen.insert(ptr::from_ref(schema)) {
            continue;
        }
        let reference = schema["$ref"].as_str();
        waiting.extend(reference.and_then(|it| root.pointer(it.strip_prefix('#')?)));
        waiting.extend(next(schema));
        found.push(schema);
    }
    found
}

fn alternatives(schema: &Json) -> Vec<&Json> {
    super::fields::alternatives(schema).collect()
}

fn field<'s>(schema: &'s Json, name: &str) -> Vec<&'s Json> {
    match schema["properties"].get(name) {
        Some(own) => vec![own],
        None => entries(schema),
    }
}

/// The values of a map.
fn entries(schema: &Json) -> Vec<&Json> {
    let patterns = schema["patternProperties"].as_object().into_iter();
    let others = ["additionalProperties", "unevaluatedProperties"].map(|it| &schema[it]);
    let others = others
        .into_iter()
        .filter(|it| it.is_object() || **it == true);
    patterns.flat_map(|it| it.values()).chain(others).collect()
}

fn items(schema: &Json) -> Vec<&Json> {
    let first = schema["prefixItems"].as_array().into_iter().flatten();
    first.chain(schema.get("items")).collect()
}

fn is_secret(schema: &Json) -> bool {
    schema["writeOnly"] == true
}

fn accepts_anything(schema: &Json) -> bool {
    let keywords = [
        "type",
        "properties",
        "enum",
        "const",
        "$ref",
        "allOf",
        "anyOf",
        "oneOf",
    ];
    keywords.iter().all(|it| schema.get(it).is_none())
}
