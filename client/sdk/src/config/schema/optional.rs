//! Makes a field of a generated schema optional, because an environment variable sets it and servers do not see that.

use std::collections::BTreeSet;

use holdfast_proto::name::decode_or_keep;
use serde_json::Value as Json;

/// `field` is spelled as in a key. Other fields that share the type of its group lose the requirement too.
pub(in crate::config) fn make_optional(schema: &mut Json, field: &str) {
    let mut names: Vec<_> = field.split('/').map(decode_or_keep).collect();
    let last = names.pop().unwrap_or_default();
    let mut groups = with_variants(schema, vec![String::new()]);
    for name in names {
        let parts = groups.iter().map(|group| part(schema, group, &name));
        groups = with_variants(schema, parts.collect());
    }
    for group in groups {
        if let Some(Json::Array(required)) = schema.pointer_mut(&format!("{group}/required")) {
            required.retain(|name| *name != last);
        }
    }
}

/// The JSON pointer of the schema for a field or an entry of a group.
fn part(schema: &Json, group: &str, name: &str) -> String {
    let name = name.replace('~', "~0").replace('/', "~1");
    let field = format!("{group}/properties/{name}");
    match schema.pointer(&field) {
        Some(_) => field,
        None => format!("{group}/additionalProperties"),
    }
}

/// Adds the JSON pointers of all schemas that these refer to, or consist of.
fn with_variants(schema: &Json, mut pending: Vec<String>) -> BTreeSet<String> {
    let mut found = BTreeSet::new();
    while let Some(pointer) = pending.pop() {
        let Some(own) = schema.pointer(&pointer) else {
            continue;
        };
        if !found.insert(pointer.clone()) {
            continue;
        }
        let reference = own["$ref"].as_str().and_then(|it| it.strip_prefix('#'));
        pending.extend(reference.map(str::to_owned));
        for keyword in ["allOf", "anyOf", "oneOf"] {
            let count = own[keyword].as_array().map_or(0, Vec::len);
            pending.extend((0..count).map(|position| format!("{pointer}/{keyword}/{position}")));
        }
    }
    found
}
