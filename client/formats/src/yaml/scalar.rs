//! The types of scalars without quotes, which differ between YAML 1.1 and 1.2.

use std::sync::LazyLock;

use holdfast_proto::Value;
use regex_lite::Regex;

use crate::{Dialect, node::Content};

/// The meaning of a scalar without quotes, and whether it depends on the version, if that is not known.
pub(super) fn resolve(text: &str, version: Option<Dialect>) -> (Content, bool) {
    match version {
        // No longer word has a meaning.
        _ if text.len() > "false".len() && text.starts_with(char::is_alphabetic) => {
            (Content::text(text), false)
        }
        Some(Dialect::Yaml11) => (version_1_1(text), false),
        Some(_) => (version_1_2(text), false),
        None => {
            let (old, new) = (version_1_1(text), version_1_2(text));
            let agree = match (&old, &new) {
                (Content::Scalar(old), Content::Scalar(new)) => old == new,
                (Content::Date(_), _) | (_, Content::Scalar(_)) | (Content::Scalar(_), _) => false,
                _ => true,
            };
            // Leading zeros are part of postal codes and file modes, so they stay.
            let digits = unsigned(text).1;
            let is_code = digits.len() > 1 && digits.starts_with('0') && is_digits(digits, 10);
            if is_code {
                (Content::text(text), true)
            } else {
                // The specification and Go's yaml.v2 read these letters as booleans.
                (new, !agree || matches!(text, "y" | "Y" | "n" | "N"))
            }
        }
    }
}

/// The core schema. Like most readers, it also accepts binary numbers, and signs before other bases.
pub(super) fn version_1_2(text: &str) -> Content {
    if let Some(content) = common(text) {
        return content;
    }
    let (sign, rest) = unsigned(text);
    let prefixed = [("0x", 16), ("0o", 8), ("0b", 2), ("", 10)].into_iter();
    let mut digits = prefixed.filter_map(|(prefix, base)| Some((rest.strip_prefix(prefix)?, base)));
    match digits.find(|(digits, base)| is_digits(digits, *base)) {
        Some((digits, base)) => integer(sign, digits, base),
        None => match text.parse::<f64>() {
            Ok(number) if number.is_finite() => Content::float(number),
            _ => Content::text(text),
        },
    }
}

/// The types of <https://yaml.org/type/>, as PyYAML and SnakeYAML read them.
pub(super) fn version_1_1(text: &str) -> Content {
    match text {
        "yes" | "Yes" | "YES" | "on" | "On" | "ON" => Content::Scalar(Value::Boolean(true)),
        "no" | "No" | "NO" | "off" | "Off" | "OFF" => Content::Scalar(Value::Boolean(false)),
        _ if is_timestamp(text) => Content::Date(text.to_owned()),
        _ => (common(text).or_else(|| number_1_1(text))).unwrap_or_else(|| Content::text(text)),
    }
}

fn number_1_1(text: &str) -> Option<Content> {
    let (sign, rest) = unsigned(text);
    if !rest.starts_with(|first: char| first.is_ascii_digit() || first == '.') {
        return None;
    }
    let bare = rest.replace('_', "");
    for (prefix, base) in [("0x", 16), ("0b", 2), ("0", 8)] {
        match bare.strip_prefix(prefix) {
            Some(digits) if rest.starts_with(prefix) && is_digits(digits, base) => {
                return Some(integer(sign, digits, base));
            }
            _ => {}
        }
    }
    if is_digits(&bare, 10) {
        return (bare == "0" || !bare.starts_with('0')).then(|| integer(sign, &bare, 10));
    }
    let is_allowed = |byte: u8| byte.is_ascii_digit() || b"_.:eE+-".contains(&byte);
    if text.len() > MAX_PATTERN_BYTES || !text.bytes().all(is_allowed) || !NUMBER.is_match(text) {
        return None;
    }
    // Parts between colons count in sixties.
    let mut parts = bare.split(':');
    let number = parts.try_fold(0.0, |sum, part| {
        Some(sum * 60.0 + part.parse::<f64>().ok()?)
    })?;
    Some(match bare.contains('.') {
        true => Content::float(if sign == "-" { -number } else { number }),
        false if number < EXACT_FLOATS => integer(sign, &number.to_string(), 10),
        false => Content::LARGE_NUMBER,
    })
}

/// Whether YAML 1.1 reads this as a date, with or without a time.
pub(crate) fn is_timestamp(text: &str) -> bool {
    text.as_bytes().get(4) == Some(&b'-')
        && text.len() <= MAX_PATTERN_BYTES
        && TIMESTAMP.is_match(text)
}

fn common(text: &str) -> Option<Content> {
    Some(match (text, unsigned(text)) {
        ("" | "~" | "null" | "Null" | "NULL", _) => Content::Null,
        ("true" | "True" | "TRUE", _) => Content::Scalar(Value::Boolean(true)),
        ("false" | "False" | "FALSE", _) => Content::Scalar(Value::Boolean(false)),
        (".nan" | ".NaN" | ".NAN", _) => Content::float(f64::NAN),
        (_, ("-", ".inf" | ".Inf" | ".INF")) => Content::float(f64::NEG_INFINITY),
        (_, (_, ".inf" | ".Inf" | ".INF")) => Content::float(f64::INFINITY),
        _ => return None,
    })
}

fn unsigned(text: &str) -> (&str, &str) {
    text.split_at(usize::from(text.starts_with(['-', '+'])))
}

fn is_digits(text: &str, base: u32) -> bool {
    !text.is_empty() && text.chars().all(|digit| digit.is_digit(base))
}

fn integer(sign: &str, digits: &str, base: u32) -> Content {
    let number = i64::from_str_radix(&format!("{sign}{digits}"), base);
    number.map_or(Content::LARGE_NUMBER, |number| {
        Content::Scalar(Value::Integer(number))
    })
}

/// Floats, and numbers to the base 60.
static NUMBER: LazyLock<Regex> = LazyLock::new(|| {
    let float = r"([-+]?\d[\d_]*\.[\d_]*|\.\d[\d_]*)([eE][-+]\d+)?";
    let sixties = r"[-+]?([1-9][\d_]*(:[0-5]?\d)+|\d[\d_]*(:[0-5]?\d)+\.[\d_]*)";
    Regex::new(&format!("^({float}|{sixties})$")).expect("the pattern is valid")
});
static TIMESTAMP: LazyLock<Regex> = LazyLock::new(|| {
    let time = r"([Tt]|[ \t]+)\d\d?:\d\d:\d\d(\.\d*)?([ \t]*(Z|[-+]\d\d?(:\d\d)?))?";
    Regex::new(&format!(r"^\d{{4}}-(\d\d-\d\d|\d\d?-\d\d?{time})$")).expect("the pattern is valid")
});
/// Longer scalars are text, which keeps the patterns fast.
const MAX_PATTERN_BYTES: usize = 64;
/// Below this, floats hold every integer.
const EXACT_FLOATS: f64 = (1_u64 << f64::MANTISSA_DIGITS) as f64;
