//! INI of an unknown program, by the rules that most programs share.
//!
//! Quotes around a value make it text and are not part of it. Comments have lines of their own. A line with a deeper
//! indentation than the name continues its value, unless it looks like a statement.

use holdfast_proto::Value;

use super::{
    php,
    scan::{Reading, Scan, UNCLOSED_SECTION, between_quotes, is_flag},
};
use crate::{Dialect, env};

/// A statement that the next lines may continue.
struct Open<'a> {
    name: &'a str,
    value: String,
    indentation: usize,
    line: usize,
}

pub(super) fn scan(text: &str, scan: &mut Scan) {
    let mut open: Option<Open<'_>> = None;
    for (line, number) in text.lines().zip(1..) {
        if scan.is_full() {
            return;
        }
        let content = line.trim();
        let indentation = line.len() - line.trim_start().len();
        if content.starts_with([';', '#']) {
            continue;
        }
        if let Some(open) = open
            .as_mut()
            .filter(|open| open.is_continued_by(line, indentation))
        {
            open.value.push('\n');
            open.value.push_str(content);
            continue;
        }
        close(open.take(), scan);
        if let Some(name) = content.strip_prefix('[') {
            match name.split_once(']') {
                Some((name, _)) => scan.begin_section(name.trim(), number),
                None => scan.refuse(number, UNCLOSED_SECTION),
            }
        } else if let Some((name, value)) = split(content) {
            open = Some(Open {
                name: name.trim_end(),
                value: value.trim_start().to_owned(),
                indentation,
                line: number,
            });
        } else if !is_flag(content) {
            scan.refuse(
                number,
                "a line needs NAME=value; name its dialect, or another format",
            );
        } else if !content.is_empty() {
            scan.add(content, Reading::Missing, number);
        }
    }
    close(open, scan);
}

impl Open<'_> {
    fn is_continued_by(&self, line: &str, indentation: usize) -> bool {
        let content = line.trim();
        let is_name = |name: &str| name.split(' ').all(is_flag);
        let is_statement = match content.split_once('=') {
            Some((name, value)) => is_name(name) && !value.is_empty() && !value.starts_with('='),
            None => content.starts_with('[') && content.ends_with(']'),
        };
        // Exports continue a value with one tab.
        let is_export = self.indentation == 0 && indentation == 1 && line.starts_with('\t');
        !content.is_empty()
            && indentation > self.indentation
            && (is_export || self.value.is_empty() || self.value.starts_with('\n') || !is_statement)
    }
}

/// Names may contain a colon, as in `fruit:model = MacPro`, but not one that ends a word.
fn split(line: &str) -> Option<(&str, &str)> {
    let at_colon = line.split_once(':');
    let ends_word = at_colon.is_some_and(|(name, value)| {
        !name.contains('=') && !name.ends_with(' ') && value.starts_with([' ', '\t'])
    });
    line.split_once('=').filter(|_| !ends_word).or(at_colon)
}

fn close(open: Option<Open<'_>>, scan: &mut Scan) {
    let Some(Open {
        name, value, line, ..
    }) = open
    else {
        return;
    };
    if let Some(text) = between_quotes(&value) {
        return scan.add(name, Reading::Quoted(text.to_owned()), line);
    }
    let has_comment = [" ;", " #", "\t;", "\t#"]
        .iter()
        .any(|begin| value.contains(begin));
    scan.add(name, Reading::Unquoted(value), line);
    if has_comment {
        let key = scan.last_key();
        scan.found.content.comments.push(key);
    }
}

/// Text has quotes where an import, or one of the dialects that know quotes, would misread it.
pub(super) fn spell(text: &str, readers: &[Dialect]) -> String {
    let is_special = |character: char| {
        (readers.contains(&Dialect::Php) && ";=&|^~!()'".contains(character))
            || (readers.contains(&Dialect::Mysql) && character == '#')
    };
    let needs_quotes = between_quotes(text).is_some()
        || text.trim() != text
        || !matches!(env::parse_unquoted(text), Value::Text(_))
        || (text.contains(is_special) && !text.contains(['"', '\n']) && !php::is_expression(text));
    let text = text.replace('\n', "\n\t");
    if needs_quotes {
        format!("\"{text}\"")
    } else {
        text
    }
}
