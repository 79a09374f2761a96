//! Rewrites a schema into the one that is validated.

use std::net::IpAddr;

use jsonschema::{PatternOptions, ValidationError, Validator};
use serde_json::{Map, Value as Json, json};

/// Builds the validator. References to other documents are not followed.
pub(super) fn validator(schema: &Json) -> Result<Validator, ValidationError<'static>> {
    let mut schema = schema.clone();
    rewrite(&mut schema);
    jsonschema::options()
        // The other engine can need exponential time, and services choose the patterns.
        .with_pattern_options(PatternOptions::regex())
        .should_validate_formats(true)
        .with_format("ip", |text| text.parse::<IpAddr>().is_ok())
        .build(&schema)
}

/// The least and the greatest value of an integer format, such as `uint32`.
pub(super) fn bounds(format: &str) -> Option<(i64, u64)> {
    let (is_signed, bits) = match format.strip_prefix("uint") {
        Some(bits) => (false, bits),
        None => (true, format.strip_prefix("int")?),
    };
    let unused = match bits {
        "8" | "16" | "32" => 64 - bits.parse::<u32>().ok()?,
        "" | "64" | "128" => 0,
        _ => return None,
    };
    Some(if is_signed {
        (i64::MIN >> unused, i64::MAX.cast_unsigned() >> unused)
    } else {
        (0, u64::MAX >> unused)
    })
}

fn rewrite(schema: &mut Json) {
    let keywords = match schema {
        Json::Object(keywords) => keywords,
        Json::Array(schemas) => return schemas.iter_mut().for_each(rewrite),
        _ => return,
    };
    for (keyword, value) in keywords.iter_mut() {
        match (keyword.as_str(), value) {
            ("const" | "enum" | "default" | "examples", _) => {}
            (
                "properties" | "patternProperties" | "dependentSchemas" | "$defs" | "definitions",
                Json::Object(named),
            ) => {
                named.values_mut().for_each(rewrite);
            }
            (_, value) => rewrite(value),
        }
    }
    rewrite_format(keywords);
    rewrite_option(keywords);
}

/// Keeps only the formats of addresses. Programs read others, such as `duration`, differently from the standard.
fn rewrite_format(keywords: &mut Map<String, Json>) {
    let Some(Json::String(format)) = keywords.get("format") else {
        return;
    };
    if matches!(format.as_str(), "ipv4" | "ipv6" | "ip") {
        return;
    }
    let bounds = bounds(format);
    keywords.remove("format");
    if let Some((least, most)) = bounds {
        add_condition(keywords, json!({ "minimum": least, "maximum": most }));
    }
}

/// "This or null" fails as a whole. As a condition, it fails at the field that is wrong.
fn rewrite_option(keywords: &mut Map<String, Json>) {
    let none = json!({ "type": "null" });
    let alternatives = keywords.get("anyOf").and_then(Json::as_array);
    let some = match alternatives.map(Vec::as_slice) {
        Some([some, other] | [other, some]) if *other == none => some.clone(),
        _ => return,
    };
    keywords.remove("anyOf");
    add_condition(keywords, json!({ "if": none, "else": some }));
}

fn add_condition(keywords: &mut Map<String, Json>, condition: Json) {
    if let Json::Array(all) = keywords.entry("allOf").or_insert_with(|| json!([])) {
        all.push(condition);
    }
}
