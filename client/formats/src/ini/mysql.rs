//! The option files of MySQL and MariaDB.
//!
//! `#` begins a comment anywhere outside of quotes. Backslashes are escapes with and without quotes. Indentation has no
//! meaning. `!include` and `!includedir` are keys at the top, and are not followed.

use holdfast_proto::Value;

use super::scan::{NO_SECTION, Reading, Scan, UNCLOSED_SECTION, between_quotes};
use crate::env;

pub(super) fn scan(text: &str, scan: &mut Scan) {
    for (line, number) in text.lines().zip(1..) {
        if scan.is_full() {
            return;
        }
        let content = line.trim_ascii();
        if line.len() > MAX_LINE_BYTES {
            scan.refuse(number, "a line has at most 4093 bytes");
        } else if content.is_empty() || content.starts_with(['#', ';']) {
            continue;
        } else if let Some(directive) = content.strip_prefix('!') {
            match directive.trim_ascii_start().split_once([' ', '\t']) {
                Some((name @ ("include" | "includedir"), path)) => {
                    let path = Reading::Unquoted(path.trim_ascii_start().to_owned());
                    scan.add_to(None, &format!("!{name}"), path, number);
                }
                _ => scan.ignore(number),
            }
        } else if let Some(name) = content.strip_prefix('[') {
            match name.split_once(']') {
                Some((name, _)) => scan.begin_section(name.trim_ascii_end(), number),
                None => scan.refuse(number, UNCLOSED_SECTION),
            }
        } else if scan.sections.is_empty() {
            scan.refuse(number, NO_SECTION);
        } else {
            option(without_comment(content), number, scan);
        }
    }
}

fn option(line: &str, number: usize, scan: &mut Scan) {
    let (name, reading) = match line.split_once('=') {
        None => (line, Reading::Missing),
        Some((name, value)) => match between_quotes(value.trim_ascii()) {
            Some(text) => (name, Reading::Quoted(unescape(text))),
            None => (name, Reading::Unquoted(unescape(value.trim_ascii()))),
        },
    };
    match name.trim_ascii_end() {
        name if name.is_empty() || name.contains([' ', '\t', ':']) => {
            scan.refuse(
                number,
                "a line needs NAME or NAME=value, with no blank or colon in the name",
            );
        }
        name => scan.add(name, reading, number),
    }
}

fn without_comment(line: &str) -> &str {
    let mut quote = None;
    let mut is_escaped = false;
    for (at, byte) in line.bytes().enumerate() {
        match (byte, quote) {
            (b'#', None) => return &line[..at],
            (b'"' | b'\'', None) => quote = Some(byte),
            (_, Some(open)) if open == byte && !is_escaped => quote = None,
            _ => {}
        }
        is_escaped = quote.is_some() && byte == b'\\' && !is_escaped;
    }
    line
}

fn unescape(value: &str) -> String {
    let mut text = String::with_capacity(value.len());
    let mut characters = value.chars().peekable();
    while let Some(character) = characters.next() {
        let next = characters.peek().filter(|_| character == '\\');
        match next.and_then(|next| ESCAPES.iter().find(|(letter, _)| letter == next)) {
            Some((_, meaning)) => {
                characters.next();
                text.push(*meaning);
            }
            None => text.push(character),
        }
    }
    text
}

pub(super) fn spell(text: &str) -> String {
    // MySQL would take the last byte of some other characters for a blank.
    let is_harmless = |byte: u8| byte.is_ascii_graphic() && !b"#;\"'\\".contains(&byte);
    if text.bytes().all(is_harmless) && matches!(env::parse_unquoted(text), Value::Text(_)) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    for character in text.chars() {
        match ESCAPES.iter().find(|(_, meaning)| *meaning == character) {
            Some((letter, _)) if !" '".contains(character) => quoted.extend(['\\', *letter]),
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

pub(super) fn is_directive(key: &str) -> bool {
    matches!(key, "!include" | "!includedir")
}

/// The setting that a name changes. `skip-ssl` and `ssl` are the same one.
pub(super) fn setting(name: &str) -> String {
    let name = name.replace('_', "-");
    let name = name.strip_prefix("loose-").unwrap_or(&name);
    let mut bare = ["skip-", "disable-", "enable-"]
        .iter()
        .filter_map(|word| name.strip_prefix(word));
    bare.next().unwrap_or(name).to_owned()
}

/// Whether a program may read both groups.
pub(super) fn are_read_together(one: &str, other: &str) -> bool {
    let is_server = |group: &str| {
        let group = group.split(['-', '.']).next().unwrap_or_default();
        matches!(
            group,
            "mysqld" | "mariadb" | "mariadbd" | "server" | "galera" | "embedded"
        )
    };
    let includes = |common: &str, group: &str| {
        common == "client-server" || (common.starts_with("client") && !is_server(group))
    };
    one.eq_ignore_ascii_case(other)
        || (is_server(one) && is_server(other))
        || includes(one, other)
        || includes(other, one)
}

/// The letter behind a backslash, and its meaning. Before other characters, the backslash stays.
const ESCAPES: [(char, char); 8] = [
    ('n', '\n'),
    ('t', '\t'),
    ('r', '\r'),
    ('b', '\u{8}'),
    ('s', ' '),
    ('"', '"'),
    ('\'', '\''),
    ('\\', '\\'),
];
/// MySQL reads the rest of a longer line as the next one.
const MAX_LINE_BYTES: usize = 4093;
