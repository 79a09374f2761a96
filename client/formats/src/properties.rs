//! Java properties, as `java.util.Properties` reads them.
//!
//! `.` separates the parts of a key, as in Spring. Values have types as in `.env` files. A backslash before a character
//! without a special meaning has none for Java; here it marks what is only text: a dot inside a part, and a value that
//! looks like another type.

use holdfast_proto::{Value, limits};

use super::{FileFormat, FormatError, RenderError, WarningReason, env, findings::Findings, name};

pub(super) fn read(text: &str, found: &mut Findings) {
    // A carriage return alone ends a line, too.
    let lines = text.lines().zip(1..);
    let mut lines = lines.flat_map(|(line, number)| {
        line.split('\r')
            .map(move |line| (line.trim_start_matches(BLANKS), number))
    });
    while let Some((mut line, number)) = lines.next().filter(|_| !found.is_full()) {
        if matches!(line, "#---" | "!---") {
            let what = "the separator of Spring's documents, which become one";
            found.warn(what, Some(number), WarningReason::LeftOut);
            found.spend(1, 0, Some(number));
        }
        // A backslash alone continues nothing, so the next line may be a comment.
        if matches!(line, "" | "\\") || line.starts_with(['#', '!']) {
            continue;
        }
        let mut statement = String::new();
        while continues(line) {
            statement.push_str(&line[..line.len() - 1]);
            line = lines.next().unwrap_or_default().0;
        }
        statement.push_str(line);
        let Some(characters) = found.check(unescape(&statement, number)) else {
            continue;
        };
        let (key, value) = split(&characters);
        let key = key_of(key);
        let is_text = value.first().is_some_and(|first| first.is_escaped);
        let value: String = value.iter().map(|character| character.value).collect();
        if value.contains("${") {
            found.content.variables.push(key.clone());
        }
        let value = if is_text {
            Value::Text(value)
        } else {
            env::parse_unquoted(&value)
        };
        found.last_parameter(key, value, Some(number));
    }
}

#[derive(Clone, Copy)]
struct Character {
    value: char,
    /// Whether it was written with a backslash.
    is_escaped: bool,
}

impl Character {
    fn is_blank(self) -> bool {
        !self.is_escaped && BLANKS.contains(&self.value)
    }

    fn is_separator(self) -> bool {
        !self.is_escaped && matches!(self.value, '=' | ':')
    }
}

/// Whether the line ends with a backslash that is not escaped itself.
fn continues(line: &str) -> bool {
    let backslashes = line.len() - line.trim_end_matches('\\').len();
    backslashes % 2 == 1
}

fn unescape(line: &str, number: usize) -> Result<Vec<Character>, FormatError> {
    if line.len() > MAX_STATEMENT_BYTES {
        return Err(refused(number, "a value has at most 1 MiB; split it"));
    }
    let mut unescaped = Vec::with_capacity(line.len());
    let mut characters = line.chars();
    // The first half of a character that Java writes as two.
    let mut high = None;
    while let Some(character) = characters.next() {
        let mut value = character;
        let is_escaped = character == '\\';
        if is_escaped {
            value = match characters.next() {
                Some('n') => '\n',
                Some('r') => '\r',
                Some('t') => '\t',
                Some('f') => '\u{c}',
                Some('u') => {
                    let digits: String = characters.by_ref().take(4).collect();
                    let unit = u16::from_str_radix(&digits, 16)
                        .ok()
                        .filter(|_| digits.len() == 4);
                    let unit = unit.ok_or_else(|| refused(number, "\\u needs four hex digits"))?;
                    if (0xd800..0xdc00).contains(&unit) && high.is_none() {
                        high = Some(unit);
                        continue;
                    }
                    let units = high.take().into_iter().chain([unit]);
                    match char::decode_utf16(units).next() {
                        Some(Ok(value)) => value,
                        _ => return Err(refused(number, "a \\u sequence is half of a character")),
                    }
                }
                Some(other) => other,
                None => continue,
            };
        }
        if high.is_some() {
            return Err(refused(number, "a \\u sequence is half of a character"));
        }
        unescaped.push(Character { value, is_escaped });
    }
    match high {
        Some(_) => Err(refused(number, "a \\u sequence is half of a character")),
        None => Ok(unescaped),
    }
}

/// The name ends at the first blank, `=` or `:`; one separator and the blanks around it belong to neither.
fn split(line: &[Character]) -> (&[Character], &[Character]) {
    let ends = |character: &Character| character.is_blank() || character.is_separator();
    let end = line.iter().position(ends).unwrap_or(line.len());
    let (name, rest) = line.split_at(end);
    let rest = without_blanks(rest);
    match rest {
        [first, after @ ..] if first.is_separator() => (name, without_blanks(after)),
        _ => (name, rest),
    }
}

fn without_blanks(text: &[Character]) -> &[Character] {
    let begin = text.iter().position(|character| !character.is_blank());
    &text[begin.unwrap_or(text.len())..]
}

fn key_of(name: &[Character]) -> String {
    let parts = name.split(|character| character.value == '.' && !character.is_escaped);
    name::join(parts.map(|part| {
        part.iter()
            .map(|character| character.value)
            .collect::<String>()
    }))
}

pub(super) fn write(entries: &[(String, Value)]) -> Result<String, RenderError> {
    let mut out = String::new();
    for (key, value) in entries {
        for (index, part) in name::split(key)?.iter().enumerate() {
            out.push_str(if index == 0 { "" } else { "." });
            part.chars().for_each(|character| match character {
                '.' | ' ' | '=' | ':' | '#' | '!' => out.extend(['\\', character]),
                _ => escape(character, &mut out),
            });
        }
        out.push('=');
        match value {
            Value::Text(text) => write_text(text, &mut out),
            value => {
                let text = env::unquoted_form(value).unwrap_or_default();
                text.chars()
                    .for_each(|character| escape(character, &mut out));
            }
        }
        out.push('\n');
    }
    Ok(out)
}

fn write_text(text: &str, out: &mut String) {
    let mut characters = text.chars();
    let is_text = matches!(env::parse_unquoted(text), Value::Text(_)) && !text.starts_with(' ');
    if !is_text && let Some(first) = characters.next() {
        match first {
            // With a backslash, letters can have a meaning.
            'a'..='z' | 'A'..='Z' => write_unit(first as u16, out),
            _ => out.extend(['\\', first]),
        }
    }
    characters.for_each(|character| escape(character, out));
}

/// Java before version 9 reads files as ISO-8859-1, so everything else is escaped.
fn escape(character: char, out: &mut String) {
    match character {
        '\n' => out.push_str("\\n"),
        '\r' => out.push_str("\\r"),
        '\t' => out.push_str("\\t"),
        '\\' => out.push_str("\\\\"),
        ' '..='~' => out.push(character),
        _ => {
            let units = character.encode_utf16(&mut [0; 2]).to_vec();
            units.into_iter().for_each(|unit| write_unit(unit, out));
        }
    }
}

fn write_unit(unit: u16, out: &mut String) {
    out.push_str(&format!("\\u{unit:04x}"));
}

fn refused(line: usize, detail: &str) -> FormatError {
    FormatError::line(Some(line), FileFormat::Properties, detail)
}

/// Java knows no other blanks.
const BLANKS: [char; 3] = [' ', '\t', '\u{c}'];
/// With an escape of six characters for each byte of the name and the value.
const MAX_STATEMENT_BYTES: usize = 6 * (limits::KEY_BYTES + limits::VALUE_BYTES) + 3;
