//! Puts what serde says about a type into words for a person who knows no Rust.

/// Translates what a type expects. A text that the table lacks is the type's own, and stays.
pub(super) fn expectation(expected: &str) -> String {
    if let Some(range) = integer_range(expected) {
        return format!("a whole number {range}");
    }
    if let Some(range) = expected.strip_prefix("a nonzero ").and_then(integer_range) {
        return match range.strip_prefix("from 0") {
            Some(end) => format!("a whole number from 1{end}"),
            None => format!("a whole number {range}, but not 0"),
        };
    }
    if let Some(length) = list_length(expected) {
        let items = if length == "1" { "item" } else { "items" };
        return format!("a list of {length} {items}");
    }
    let starts_with = |beginnings: &[&str]| beginnings.iter().any(|it| expected.starts_with(it));
    let words = match expected {
        "f32" | "f64" => "a number",
        "a boolean" => "true or false",
        "a character" => "one character",
        "a string" | "path string" => "text",
        "byte array" => "bytes",
        "a sequence" => "a list",
        "an empty array" => "an empty list",
        "a map" => "named fields",
        "unit" => "no value",
        "IP address" => "an IP address",
        "IPv4 address" => "an IPv4 address",
        "IPv6 address" => "an IPv6 address",
        "socket address" | "IPv4 socket address" | "IPv6 socket address" => {
            "an IP address with a port"
        }
        "variant identifier" | "string or map" => "one of the allowed values",
        "map with a single key" => "the keys of exactly one variant",
        _ if starts_with(&[
            "struct ",
            "internally tagged enum ",
            "adjacently tagged enum ",
        ]) =>
        {
            "named fields"
        }
        _ if starts_with(&["enum ", "variant index ", "variant of enum "]) => {
            "one of the allowed values"
        }
        _ if starts_with(&["tuple struct ", "tuple variant"]) => "a list",
        _ if starts_with(&["unit struct ", "unit variant"]) => "no value",
        _ => expected,
    };
    words.to_owned()
}

/// Translates the messages that serde's derives give as a type's own.
pub(super) fn message(message: String) -> String {
    if message.starts_with("data did not match any variant of untagged enum ") {
        "it matches none of the allowed variants; check its fields and their values".to_owned()
    } else if message.starts_with("no variant of enum ") {
        "none of the allowed variants is set; add one".to_owned()
    } else {
        message
    }
}

fn integer_range(name: &str) -> Option<String> {
    let (min, max): (i128, u128) = match name {
        "u8" => (0, u8::MAX.into()),
        "u16" => (0, u16::MAX.into()),
        "u32" => (0, u32::MAX.into()),
        "u64" => (0, u64::MAX.into()),
        "u128" => (0, u128::MAX),
        "usize" => (0, usize::MAX as u128),
        "i8" => (i8::MIN.into(), i8::MAX as u128),
        "i16" => (i16::MIN.into(), i16::MAX as u128),
        "i32" => (i32::MIN.into(), i32::MAX as u128),
        "i64" => (i64::MIN.into(), i64::MAX as u128),
        "i128" => (i128::MIN, i128::MAX as u128),
        "isize" => (isize::MIN as i128, isize::MAX as u128),
        _ => return None,
    };
    Some(format!("from {min} to {max}"))
}

/// The length that a tuple or an array asks for.
fn list_length(expected: &str) -> Option<&str> {
    let of_tuple_struct = || {
        let (_, rest) = expected.strip_prefix("tuple ")?.split_once(" with ")?;
        rest.split(' ').next()
    };
    (expected.strip_prefix("a tuple of size "))
        .or_else(|| expected.strip_prefix("an array of length "))
        .or_else(|| expected.strip_suffix(" elements in sequence"))
        .or_else(|| expected.strip_suffix(" element in sequence"))
        .or_else(of_tuple_struct)
}
