//! The `.ini` format: `NAME=value` lines in `[sections]`, as Windows, Python's configparser and PHP read them.
//!
//! A section is the beginning of the key; `/` in its name separates parts. Values have types as in `.env` files. Quotes
//! around a value make it text and are not part of it, except for configparser. Comments have lines of their own. Lines
//! with a deeper indentation than the name continue its value.

use std::collections::{BTreeMap, BTreeSet};

use holdfast_proto::Value;

use super::{
    Document, FileFormat, FormatError, Parameter, Problem, RenderError, env, findings::Findings,
    name, tree,
};

pub(super) fn read(text: &str, found: &mut Findings) -> Document {
    let mut statements: Vec<Statement> = Vec::new();
    let mut section = String::new();
    // The indentation of the last name, if lines may continue its value.
    let mut open = None;
    for (line, number) in text.lines().zip(1..) {
        let content = line.trim();
        let indentation = line.len() - line.trim_start().len();
        if content.is_empty() {
            open = None;
        } else if content.starts_with([';', '#']) {
            continue;
        } else if let (true, Some(last)) = (
            open.is_some_and(|open| indentation > open),
            statements.last_mut(),
        ) {
            last.value.push('\n');
            last.value.push_str(content);
        } else if let Some(name) = content.strip_prefix('[') {
            open = None;
            match name.split_once(']') {
                Some((name, _)) => section = section_key(name),
                None => found.add(refused(number, "a [section] line ends with ']'")),
            }
        } else if let Some((name, value)) = content.split_once('=').or(content.split_once(':')) {
            open = Some(indentation);
            statements.push(Statement {
                key: format!("{section}{}", name::encode(name.trim_end())),
                value: value.trim_start().to_owned(),
                line: number,
            });
        } else {
            found.add(refused(number, "a line needs NAME=value"));
        }
    }
    collect(statements, found)
}

struct Statement {
    key: String,
    value: String,
    line: usize,
}

fn collect(statements: Vec<Statement>, found: &mut Findings) -> Document {
    let mut seen = BTreeSet::new();
    let mut document = Document::default();
    for Statement { key, value, line } in statements {
        if !seen.insert(key.clone()) {
            found.add(FormatError::at(line, Problem::Duplicate { name: key }));
            continue;
        }
        let value = match quoted(&value) {
            Some(text) => Value::Text(text.to_owned()),
            None => {
                if [" ;", " #", "\t;", "\t#"]
                    .iter()
                    .any(|begin| value.contains(begin))
                {
                    found.comments.push(key.clone());
                }
                env::parse_unquoted(&value)
            }
        };
        document.entries.push(Parameter {
            key,
            value,
            line: Some(line),
        });
    }
    document
}

/// The text between quotes that enclose the value.
fn quoted(value: &str) -> Option<&str> {
    let quote = value
        .chars()
        .next()
        .filter(|first| "\"'".contains(*first))?;
    value[1..].strip_suffix(quote)
}

/// The beginning of the keys in a section.
fn section_key(name: &str) -> String {
    let parts = name.trim().split('/').map(name::encode);
    parts.flat_map(|part| [part, "/".to_owned()]).collect()
}

pub(super) fn write(entries: &[(String, Value)]) -> Result<String, RenderError> {
    // Lines without a section come first.
    let mut sections: BTreeMap<String, String> = BTreeMap::new();
    for (key, value) in entries {
        let mut names = tree::names(key)?;
        let name = names.pop().unwrap_or_default();
        let value = match value {
            Value::Text(text) => written(text),
            value => env::unquoted_form(value).unwrap_or_default(),
        };
        let lines = sections.entry(names.join("/")).or_default();
        lines.push_str(&format!("{name}={value}\n"));
    }
    let mut out = String::new();
    for (section, lines) in sections {
        if !section.is_empty() {
            let gap = if out.is_empty() { "" } else { "\n" };
            out.push_str(&format!("{gap}[{section}]\n"));
        }
        out.push_str(&lines);
    }
    Ok(out)
}

/// Text needs quotes only where it would be read as something else.
fn written(text: &str) -> String {
    let is_plain = quoted(text).is_none()
        && text.trim() == text
        && matches!(env::parse_unquoted(text), Value::Text(_));
    match is_plain {
        true => text.replace('\n', "\n\t"),
        false => format!("\"{text}\""),
    }
}

fn refused(line: usize, detail: &str) -> FormatError {
    let (format, detail) = (FileFormat::Ini, detail.to_owned());
    FormatError::at(line, Problem::Line { format, detail })
}
