//! `php.ini`, and `parse_ini_file` in its default mode.
//!
//! A value joins words and quoted texts, which may span lines. `;` begins a comment. `On`, `Off` and similar words are
//! booleans. PHP also computes constants, operators and `${NAME}`. Expressions of its own constants, as in
//! `E_ALL & ~E_NOTICE`, are text that is written without quotes. No other text is ever written so that PHP computes it.

use holdfast_proto::Value;

use super::scan::{Reading, Scan, UNCLOSED_SECTION};
use crate::{WarningReason, env, lines::Lines};

type Result<T> = std::result::Result<T, &'static str>;

pub(super) fn scan(text: &str, scan: &mut Scan) {
    let lines = Lines::of(text);
    let mut scanner = Scanner { rest: text };
    while !scan.is_full() {
        scanner.rest = scanner.rest.trim_start_matches([' ', '\t', '\r', '\n']);
        let line = lines.at(text.len() - scanner.rest.len());
        let result = match scanner.peek() {
            None => return,
            Some(';') => {
                scanner.take_until(is_line_end);
                Ok(())
            }
            Some('[') => scanner
                .bracket()
                .map(|name| scan.begin_section(&name[1..name.len() - 1], line)),
            Some(_) => scanner.statement(line, scan),
        };
        if let Err(why) = result {
            scan.refuse(line, why);
            scanner.take_until(is_line_end);
        }
    }
}

struct Scanner<'a> {
    rest: &'a str,
}

/// A value as far as it was read.
#[derive(Default)]
struct Parts {
    text: String,
    count: usize,
    has_quotes: bool,
    has_keyword: bool,
    has_constant: bool,
    has_variable: bool,
    has_operator: bool,
    open_brackets: usize,
    /// Whether text came after the last operator.
    has_operand: bool,
    /// Whether `)` came last.
    is_closed: bool,
}

impl<'a> Scanner<'a> {
    fn statement(&mut self, line: usize, scan: &mut Scan) -> Result<()> {
        let label = self.take_until(|character| "=\n\r\t;&|^$~(){}!\"[".contains(character));
        let mut name = label.trim_end_matches(' ').to_owned();
        if name.is_empty() || (keyword(&name).is_some() && self.peek() != Some('[')) {
            return Err("this is no name; # begins no comment, but ; does");
        }
        if self.peek() == Some('[') {
            name.push_str(self.bracket()?);
        }
        self.skip_blanks();
        let Some(rest) = self.rest.strip_prefix('=') else {
            match name.chars().next_back() {
                Some(']') if name.contains('[') => return Err("a line needs NAME=value"),
                _ if name.starts_with('#') => {}
                _ => scan.ignore(line),
            }
            return Ok(());
        };
        self.rest = rest;
        self.skip_blanks();
        let start = self.rest;
        let parts = self.value()?;
        let source = start[..start.len() - self.rest.len()].trim_ascii_end();
        let is_computed = if parts.has_operator || parts.has_constant {
            !is_expression(source)
        } else {
            is_expression(&parts.text)
        };
        let reading = match keyword(source) {
            Some(reading) => reading,
            None if parts.has_operator => Reading::Unquoted(source.to_owned()),
            None if parts.has_quotes => Reading::Quoted(parts.text),
            None => Reading::Unquoted(parts.text),
        };
        scan.add(&name, reading, line);
        if is_computed {
            scan.found
                .warn(&scan.last_key(), Some(line), WarningReason::Computed);
        }
        if parts.has_variable {
            let key = scan.last_key();
            scan.found.content.variables.push(key);
        }
        Ok(())
    }

    /// A section or an index, with its brackets. It is kept as it is written.
    fn bracket(&mut self) -> Result<&'a str> {
        let start = self.rest;
        let inner = self.take_until(|character| "]\n\r;".contains(character));
        let is_paired = |quote| inner.matches(quote).count() % 2 == 0;
        let is_closed =
            self.peek() == Some(']') && !inner.ends_with(['\\', '$']) && !inner.contains("${");
        if !is_closed || !is_paired('"') || !is_paired('\'') {
            return Err(UNCLOSED_SECTION);
        }
        self.rest = &self.rest[1..];
        Ok(&start[..=inner.len()])
    }

    fn value(&mut self) -> Result<Parts> {
        let mut parts = Parts::default();
        while let Some(next) = self
            .peek()
            .filter(|next| !is_line_end(*next) && *next != ';')
        {
            match next {
                ' ' | '\t' => {
                    let blanks = self.skip_blanks();
                    if self
                        .peek()
                        .is_some_and(|next| !is_line_end(next) && !";\"".contains(next))
                    {
                        parts.text.push_str(blanks);
                    }
                    continue;
                }
                '=' => return Err(NEEDS_QUOTES),
                '&' | '|' | '^' | '~' | '!' | '(' | ')' => {
                    self.rest = &self.rest[1..];
                    parts.operator(next)?;
                    continue;
                }
                '"' => self.double_quoted(&mut parts)?,
                '\'' => self.single_quoted(&mut parts)?,
                _ => self.word(&mut parts)?,
            }
            if parts.is_closed || parts.text.len() > holdfast_proto::limits::VALUE_BYTES {
                return Err(if parts.is_closed {
                    NEEDS_QUOTES
                } else {
                    "a value has at most 1 MiB"
                });
            }
            parts.count += 1;
            parts.has_operand = true;
        }
        let is_incomplete = parts.has_operator && (!parts.has_operand || parts.open_brackets > 0);
        if is_incomplete || (parts.has_keyword && (parts.count > 1 || parts.has_operator)) {
            Err(NEEDS_QUOTES)
        } else {
            Ok(parts)
        }
    }

    fn word(&mut self, parts: &mut Parts) -> Result<()> {
        let mut characters = self.rest.char_indices();
        let mut end = self.rest.len();
        while let Some((at, character)) = characters.next() {
            if "= \t\n\r;&|^~()!\"'".contains(character) {
                end = at;
                break;
            }
            // `$` protects the next character.
            let protected = match character {
                '$' => characters.next().map(|(_, next)| next),
                _ => continue,
            };
            match protected {
                Some('{') => parts.has_variable = true,
                Some('\\')
                    if characters
                        .next()
                        .is_some_and(|(_, next)| !is_line_end(next)) => {}
                Some('\\' | '\n' | '\r') | None => return Err(NEEDS_QUOTES),
                Some(_) => {}
            }
        }
        let word;
        (word, self.rest) = self.rest.split_at(end);
        parts.has_keyword |= keyword(word).is_some();
        parts.has_constant |= looks_like_constant(word);
        parts.text.push_str(word);
        Ok(())
    }

    fn single_quoted(&mut self, parts: &mut Parts) -> Result<()> {
        let (text, rest) = self.rest[1..].split_once('\'').ok_or(UNCLOSED_QUOTE)?;
        self.rest = rest;
        // PHP ends the value at an empty pair.
        if text.is_empty()
            && !rest
                .trim_start_matches([' ', '\t'])
                .chars()
                .next()
                .is_none_or(|next| is_line_end(next) || next == ';')
        {
            return Err(NEEDS_QUOTES);
        }
        parts.text.push_str(text);
        parts.has_quotes = true;
        Ok(())
    }

    fn double_quoted(&mut self, parts: &mut Parts) -> Result<()> {
        let mut characters = self.rest[1..].chars();
        loop {
            let character = characters.next().ok_or(UNCLOSED_QUOTE);
            self.rest = characters.as_str();
            match (character?, self.peek()) {
                ('"', _) => break,
                // As in "C:\php\", where the quote ends the text.
                ('\\', Some('"')) if self.rest[1..].chars().next().is_none_or(is_line_end) => {
                    parts.text.push('\\')
                }
                ('\\', Some('"' | '\\' | '$')) => parts.text.extend(characters.next()),
                (character, next) => {
                    parts.has_variable |= character == '$' && next == Some('{');
                    parts.text.push(character);
                }
            }
        }
        self.skip_blanks();
        parts.has_quotes = true;
        Ok(())
    }

    fn peek(&self) -> Option<char> {
        self.rest.chars().next()
    }

    fn skip_blanks(&mut self) -> &'a str {
        self.take_until(|character| character != ' ' && character != '\t')
    }

    fn take_until(&mut self, ends: impl Fn(char) -> bool) -> &'a str {
        let taken;
        (taken, self.rest) = self
            .rest
            .split_at(self.rest.find(ends).unwrap_or(self.rest.len()));
        taken
    }
}

impl Parts {
    fn operator(&mut self, operator: char) -> Result<()> {
        let follows_operand = matches!(operator, '&' | '|' | '^' | ')');
        if follows_operand != self.has_operand {
            return Err(NEEDS_QUOTES);
        }
        match operator {
            '(' => self.open_brackets += 1,
            ')' => self.open_brackets = self.open_brackets.checked_sub(1).ok_or(NEEDS_QUOTES)?,
            _ => {}
        }
        self.has_operator = true;
        self.has_operand = operator == ')';
        self.is_closed = operator == ')';
        Ok(())
    }
}

fn keyword(word: &str) -> Option<Reading> {
    let is_one_of = |words: &[&str]| words.iter().any(|other| word.eq_ignore_ascii_case(other));
    match word {
        _ if is_one_of(&["true", "on", "yes"]) => Some(Reading::Flag(true)),
        _ if is_one_of(&["false", "off", "no", "none"]) => Some(Reading::Flag(false)),
        _ if is_one_of(&["null"]) => Some(Reading::Unquoted(String::new())),
        _ => None,
    }
}

/// Extensions and programs define constants, too, so only the spelling tells.
fn looks_like_constant(word: &str) -> bool {
    let is_allowed = |byte: u8| byte.is_ascii_uppercase() || byte.is_ascii_digit() || byte == b'_';
    let is_name =
        word.starts_with(|first: char| first.is_ascii_uppercase()) && word.bytes().all(is_allowed);
    is_name && (word.contains('_') || matches!(word, "INF" | "NAN"))
}

/// Whether the text consists of PHP's own constants, numbers and operators, in a valid order.
pub(super) fn is_expression(text: &str) -> bool {
    let is_constant = |word: &str| {
        looks_like_constant(word)
            && ["E_", "PHP_", "LOG_"]
                .iter()
                .any(|prefix| word.starts_with(prefix))
    };
    let is_number = |word: &str| word.bytes().all(|byte| byte.is_ascii_digit());
    let words = || {
        text.split(['&', '|', '^', '~', '!', '(', ')'])
            .map(|word| word.trim_matches(' '))
    };
    text.trim_ascii() == text
        && words().all(|word| is_constant(word) || is_number(word))
        && words().any(is_constant)
        && Scanner { rest: text }.value().is_ok()
}

pub(super) fn spell(text: &str) -> String {
    let is_harmless = |byte: u8| byte.is_ascii_alphanumeric() || b"_./:@%+,*-".contains(&byte);
    let may_be_constant = text.starts_with(|first: char| first.is_ascii_uppercase())
        && !text.contains(|character: char| character.is_ascii_lowercase());
    let is_word = text.bytes().all(is_harmless)
        && !may_be_constant
        && keyword(text).is_none()
        && matches!(env::parse_unquoted(text), Value::Text(_));
    if is_word || is_expression(text) {
        return text.to_owned();
    }
    let mut quoted = String::from('"');
    let mut characters = text.chars().peekable();
    while let Some(character) = characters.next() {
        match (character, characters.peek()) {
            // At the end of a line, `\"` would end the text, so a second one begins.
            ('"', Some('\n' | '\r')) => quoted.push_str("\\\"\"\""),
            ('"' | '\\' | '$', _) => quoted.extend(['\\', character]),
            _ => quoted.push(character),
        }
    }
    quoted + "\""
}

/// Everything behind `[PATH=…]` or `[HOST=…]` applies only there.
pub(super) fn is_conditional(section: &str) -> bool {
    let begin = section.get(..5).unwrap_or_default();
    begin.eq_ignore_ascii_case("PATH=") || begin.eq_ignore_ascii_case("HOST=")
}

fn is_line_end(character: char) -> bool {
    matches!(character, '\n' | '\r')
}

const NEEDS_QUOTES: &str = "this value needs double quotes around it";
const UNCLOSED_QUOTE: &str = "the quote opened here is not closed";
