//! The `.env` format: `NAME=value` lines.
//!
//! `__` separates the parts of a key; characters that a name cannot contain are written as `%XX`.
//! An unquoted value gets a type if writing this type yields the same text: `30`, `0.75`, `true`,
//! and with a prefix `bytes:BASE64`, `list:'["a"]'`, `json:'[1]'`, `json64:BASE64` (for documents that
//! do not fit on one line), `float:inf`. Other unquoted values and all quoted ones are text.
//! Variables are not expanded; [`crate::FileContent::variables`] names their keys.

mod dialect;
mod value;

use std::str::Chars;

use holdfast_proto::Value;

pub use dialect::{EnvDialect, UnknownDialect};
use dialect::{is_plain, quote};
pub(super) use value::{parse_unquoted, unquoted_form};

use super::{
    FileWarning, Format, FormatError, RenderError, WarningReason, findings::Findings, name,
};

pub(super) fn read(text: &str, found: &mut Findings) {
    let mut lines = Lines {
        rest: text,
        line: 0,
        has_variable: false,
        differs_in_shell: false,
    };
    while let Some(line) = lines.next_line().filter(|_| !found.is_full()) {
        let statement = line.trim();
        if statement.is_empty() || statement.starts_with('#') {
            continue;
        }
        let position = lines.line;
        let parsed = statement_of(line, &mut lines);
        let Some((key, value)) = found.check(parsed) else {
            continue;
        };
        if std::mem::take(&mut lines.has_variable) {
            found.content.variables.push(key.clone());
        }
        if std::mem::take(&mut lines.differs_in_shell) {
            found.warn(&key, Some(position), WarningReason::Shell);
        }
        found.last_parameter(key, value, Some(position));
    }
}

fn statement_of<'a>(line: &'a str, lines: &mut Lines<'a>) -> Result<(String, Value), FormatError> {
    let statement = line.trim_start();
    let statement = statement.strip_prefix("export ").unwrap_or(statement);
    let (name, value) = statement
        .split_once('=')
        .ok_or_else(|| syntax(lines.line, "a line needs NAME=value"))?;
    let key = key(name.trim()).ok_or_else(|| {
        syntax(
            lines.line,
            "a name has no spaces, quotes or '#', and '%' only before two hex digits",
        )
    })?;
    Ok((key, lines.value(value)?))
}

struct Lines<'a> {
    rest: &'a str,
    /// The number of the last line read, starting with 1.
    line: usize,
    /// Whether the last value contains `$NAME` where shells replace it.
    has_variable: bool,
    /// Whether shells read something else in it, besides variables.
    differs_in_shell: bool,
}

impl<'a> Lines<'a> {
    fn next_line(&mut self) -> Option<&'a str> {
        if self.rest.is_empty() {
            return None;
        }
        let (line, rest) = self.rest.split_once('\n').unwrap_or((self.rest, ""));
        self.rest = rest;
        self.line += 1;
        Some(line)
    }

    fn value(&mut self, text: &'a str) -> Result<Value, FormatError> {
        let value = text.trim_start_matches([' ', '\t']);
        match value.chars().next() {
            Some(quote @ ('"' | '\'')) => self.quoted(&value[1..], quote).map(Value::Text),
            _ => {
                let value = strip_comment(text);
                self.has_variable = has_variable(value);
                let parsed = parse_unquoted(value);
                let is_special = value.starts_with('~')
                    || value.contains(":~")
                    || value.contains(['\\', '`', '"', '\''])
                    || value.contains("$(");
                self.differs_in_shell = is_special && matches!(parsed, Value::Text(_));
                Ok(parsed)
            }
        }
    }

    /// Reads a quoted value after its opening quote. It may span several lines.
    fn quoted(&mut self, first: &'a str, quote: char) -> Result<String, FormatError> {
        let opened = self.line;
        let mut text = String::new();
        let mut line = first;
        loop {
            let mut characters = line.chars();
            while let Some(character) = characters.next() {
                // How shells write a quote inside of quotes.
                if let ('\'', '\'', Some(rest)) =
                    (character, quote, characters.as_str().strip_prefix(r"\''"))
                {
                    text.push(quote);
                    characters = rest.chars();
                    continue;
                }
                if character == quote {
                    let rest = characters.as_str().trim();
                    if rest.is_empty() || rest.starts_with('#') {
                        return Ok(text);
                    }
                    return Err(syntax(
                        self.line,
                        "only a comment may follow the closing quote",
                    ));
                }
                let rest = characters.as_str();
                self.differs_in_shell |= quote == '"'
                    && match character {
                        '\\' => rest.is_empty() || rest.starts_with(['n', 'r', 't']),
                        '$' => rest.starts_with('('),
                        other => other == '`',
                    };
                match (character, quote) {
                    ('\\', '"') => unescape(&mut characters, &mut text),
                    ('$', '"') => {
                        self.has_variable |= begins_name(characters.as_str());
                        text.push('$');
                    }
                    _ => text.push(character),
                }
            }
            line = self
                .next_line()
                .ok_or_else(|| syntax(opened, "the quote opened here is not closed"))?;
            text.push('\n');
        }
    }
}

/// Handles the characters after a backslash in double quotes. If they are no escape sequence, the
/// backslash is literal.
fn unescape(characters: &mut Chars<'_>, text: &mut String) {
    let mut ahead = characters.clone();
    let unescaped = match ahead.next() {
        Some('n') => '\n',
        Some('r') => '\r',
        Some('t') => '\t',
        Some(character @ ('"' | '\\' | '$' | '`')) => character,
        _ => return text.push('\\'),
    };
    *characters = ahead;
    text.push(unescaped);
}

/// Whether shells would replace a part of this text.
fn has_variable(text: &str) -> bool {
    let mut dollars = text.match_indices('$');
    dollars.any(|(at, _)| begins_name(&text[at + 1..]))
}

/// Whether text after `$` is the name of a variable: `{HOST}`, `HOST`.
fn begins_name(text: &str) -> bool {
    let name = text.strip_prefix('{').unwrap_or(text);
    name.starts_with(|first: char| first.is_ascii_alphabetic() || first == '_')
}

/// Removes a trailing comment. It begins after a blank, as in shells: `#00AAFF` is a value.
fn strip_comment(text: &str) -> &str {
    let comment = text
        .match_indices('#')
        .find(|(position, _)| text[..*position].ends_with([' ', '\t']));
    comment
        .map_or(text, |(position, _)| &text[..position])
        .trim()
}

/// Converts a variable name into a key; `None`: it is not valid.
fn key(name: &str) -> Option<String> {
    let is_invalid = |character: char| {
        character.is_whitespace() || character.is_control() || "\"'#`$".contains(character)
    };
    if name.is_empty() || name.contains(is_invalid) {
        return None;
    }
    // At the beginning, `__` is part of the name.
    let (above, name) = match name.strip_prefix("__") {
        Some(name) => ("__", name),
        None => ("", name),
    };
    let mut parts = name.split("__");
    let first = match (above, parts.next()?) {
        ("", part) => name::unescape(part)?,
        (_, "") => above.to_owned(),
        (_, part) => format!("{above}{}", name::unescape(part)?),
    };
    let mut is_valid = true;
    let below = parts.map(|part| {
        let name = name::unescape(part);
        is_valid &= name.is_some();
        name.unwrap_or_default()
    });
    let key = name::join(std::iter::once(first).chain(below));
    is_valid.then_some(key)
}

pub(super) fn write(
    entries: &[(String, Value)],
    warnings: &mut Vec<FileWarning>,
) -> Result<String, RenderError> {
    let mut out = String::new();
    for (key, value) in entries {
        let variable = variable(&name::split(key)?);
        if variable.contains(['.', '-', '%']) || variable.starts_with(char::is_numeric) {
            warnings.push(FileWarning::new(key, WarningReason::VariableName));
        }
        out.push_str(&variable);
        out.push('=');
        out.push_str(&match value {
            Value::Text(text) => write_text(text),
            value => unquoted_form(value).unwrap_or_default(),
        });
        out.push('\n');
    }
    Ok(out)
}

/// Joins the parts of a key into a variable name.
fn variable(names: &[String]) -> String {
    let parts: Vec<String> = names
        .iter()
        .enumerate()
        .map(|(position, name)| {
            let last = position + 1 == names.len();
            let mut part = String::new();
            let mut rest = name.as_str();
            if let (0, Some(below)) = (position, name.strip_prefix("__")) {
                part.push_str("__");
                rest = below;
            }
            let mut characters = rest.chars().peekable();
            while let Some(character) = characters.next() {
                let next = characters.peek();
                // Two underscores in a row would be read as a separator.
                let clashes = character == '_' && (next == Some(&'_') || (next.is_none() && !last));
                if !clashes && (character.is_ascii_alphanumeric() || "_.-".contains(character)) {
                    part.push(character);
                } else {
                    name::escape(character, &mut part);
                }
            }
            if name.is_empty() && position == 0 {
                "%".to_owned()
            } else {
                part
            }
        })
        .collect();
    parts.join("__")
}

fn write_text(text: &str) -> String {
    if !text.is_empty()
        && text.chars().all(is_plain)
        && matches!(parse_unquoted(text), Value::Text(_))
    {
        return text.to_owned();
    }
    let mut out = Vec::new();
    quote(text, &mut out).expect("writing to memory does not fail");
    String::from_utf8(out).expect("the text and its quotes are UTF-8")
}

fn syntax(line: usize, detail: &str) -> FormatError {
    FormatError::syntax(Some(line), Format::Env, detail)
}
