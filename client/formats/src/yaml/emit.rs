//! Writes YAML that readers of version 1.1 and 1.2 understand in the same way.
//!
//! PyYAML, js-yaml 3 and Go's yaml.v2 read `NO`, `12:30:45` or `0777` as other types than text, and `1e-7` as text. So
//! only text that begins like a word is written without quotes, and floats have a point and a signed exponent.

use serde_yaml_ng::value::{Tag, TaggedValue, Value as Yaml};
use zeroize::Zeroizing;

/// The document, with a line break at its end.
pub(super) fn emit(top: &Yaml) -> String {
    let mut out = String::new();
    match top {
        Yaml::Mapping(_) | Yaml::Sequence(_) if !is_inline(top) => block(top, 0, &mut out),
        _ => {
            out.push_str(&inline(top));
            out.push('\n');
        }
    }
    out
}

/// A scalar that is written as it is.
pub(super) fn verbatim(text: String) -> Yaml {
    let (tag, value) = (Tag::new(VERBATIM), text.into());
    Yaml::Tagged(Box::new(TaggedValue { tag, value }))
}

/// A mapping or sequence with one entry per line.
fn block(yaml: &Yaml, depth: usize, out: &mut String) {
    let mut entry = |start: &str, value: &Yaml| {
        out.extend(std::iter::repeat_n("  ", depth));
        out.push_str(start);
        if is_inline(value) {
            out.push(' ');
            out.push_str(&Zeroizing::new(inline(value)));
            out.push('\n');
        } else {
            out.push('\n');
            // As most programs write it: a list begins below its name.
            let is_list = matches!((yaml, value), (Yaml::Mapping(_), Yaml::Sequence(_)));
            block(value, depth + usize::from(!is_list), out);
        }
    };
    match yaml {
        Yaml::Mapping(names) => {
            for (name, value) in names {
                entry(&format!("{}:", inline(name)), value);
            }
        }
        Yaml::Sequence(items) => items.iter().for_each(|item| entry("-", item)),
        _ => {}
    }
}

fn is_inline(yaml: &Yaml) -> bool {
    match yaml {
        Yaml::Mapping(names) => names.is_empty(),
        Yaml::Sequence(items) => items.is_empty(),
        _ => true,
    }
}

fn inline(yaml: &Yaml) -> String {
    match yaml {
        Yaml::Null => "null".to_owned(),
        Yaml::Bool(flag) => flag.to_string(),
        Yaml::Number(number) => match number.as_f64() {
            Some(float) if number.is_f64() => self::float(float),
            _ => number.to_string(),
        },
        Yaml::String(text) => string(text),
        Yaml::Mapping(_) => "{}".to_owned(),
        Yaml::Sequence(_) => "[]".to_owned(),
        Yaml::Tagged(tagged) => match &tagged.value {
            Yaml::String(text) if tagged.tag == VERBATIM => text.clone(),
            value => inline(value),
        },
    }
}

fn float(number: f64) -> String {
    if number.is_nan() {
        return ".nan".to_owned();
    }
    if number.is_infinite() {
        return if number > 0.0 { ".inf" } else { "-.inf" }.to_owned();
    }
    let text = format!("{number:?}");
    let Some((mantissa, exponent)) = text.split_once('e') else {
        return text;
    };
    let point = if mantissa.contains('.') { "" } else { ".0" };
    let sign = if exponent.starts_with('-') { "" } else { "+" };
    format!("{mantissa}{point}e{sign}{exponent}")
}

fn string(text: &str) -> String {
    if is_plain(text) {
        return text.to_owned();
    }
    // JSON strings are YAML strings, except that YAML forbids more characters.
    let json = Zeroizing::new(serde_json::to_string(text).unwrap_or_default());
    let mut quoted = String::with_capacity(json.len());
    for character in json.chars() {
        match character {
            '\u{7f}'..='\u{9f}'
            | '\u{2028}'
            | '\u{2029}'
            | '\u{feff}'
            | '\u{fffe}'
            | '\u{ffff}' => {
                quoted.push_str(&format!("\\u{:04x}", u32::from(character)));
            }
            _ => quoted.push(character),
        }
    }
    quoted
}

fn is_plain(text: &str) -> bool {
    let begins_like_word =
        text.starts_with(|first: char| first.is_ascii_alphabetic() || "/$".contains(first));
    let is_harmless =
        |character: char| character.is_ascii_alphanumeric() || "_./@$+-= ".contains(character);
    begins_like_word
        && !text.ends_with(' ')
        && text.chars().all(is_harmless)
        && !WORDS.contains(&text.to_ascii_lowercase().as_str())
}

/// Booleans and null in YAML 1.1.
const WORDS: [&str; 9] = ["y", "n", "yes", "no", "true", "false", "on", "off", "null"];
/// A tag that is not the name of an enum's variant.
const VERBATIM: &str = "verbatim text";
