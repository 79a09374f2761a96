//! Scans a file line by line.

use holdfast_proto::Value;

use super::{
    super::{
        Format, FormatError,
        encoding::TextEncoding,
        findings::{Findings, values_in},
    },
    data,
};

/// A statement and its line number.
pub(super) struct Item {
    pub(super) line: usize,
    pub(super) statement: Statement,
}

pub(super) enum Statement {
    /// `[key]`, which contains the following values.
    Key(Vec<String>),
    /// `[-key]`
    DeleteKey(Vec<String>),
    /// `"name"=data`; no name for `@`.
    Value {
        name: Option<String>,
        value: Value,
        /// Whether an export writes it with another type.
        loses_type: bool,
    },
    /// `"name"=-`
    DeleteValue(Option<String>),
}

pub(super) fn scan(text: &str, code_page: Option<TextEncoding>, found: &mut Findings) -> Vec<Item> {
    let mut scanner = Scanner {
        rest: text,
        line: 1,
        strings: data::Strings::Utf16,
    };
    let mut items = Vec::new();
    if found.check(scanner.header(code_page)).is_none() {
        return items;
    }
    let mut in_key = false;
    let mut key_bytes = 0;
    while !found.is_full() {
        scanner.skip_blank();
        let line = scanner.line;
        let statement = match scanner.rest.chars().next() {
            None => return items,
            Some('[') => scanner.key(),
            Some('"' | '@') if in_key => scanner.value(),
            Some('"' | '@') => Err(syntax(line, "a value needs a [key] line above it")),
            Some(_) => Err(syntax(
                line,
                "expected [key], \"name\"=value, @=value or a comment after ';'",
            )),
        };
        let Some(statement) = found.check(statement) else {
            // A value above which the key is wrong is no second problem.
            in_key = true;
            scanner.skip_statement(line);
            continue;
        };
        in_key = !matches!(statement, Statement::DeleteKey(_))
            && (in_key || matches!(statement, Statement::Key(_)));
        let (values, bytes) = match &statement {
            Statement::Key(path) | Statement::DeleteKey(path) => {
                key_bytes = path.iter().map(|part| part.len() + 1).sum();
                // The spelling of each key above it is kept, too.
                (1 + path.len() / PARTS_PER_VALUE, key_bytes * path.len() / 2)
            }
            Statement::Value { name, value, .. } => {
                let name = name.as_ref().map_or(0, String::len);
                (values_in(value), key_bytes + name + value.size())
            }
            Statement::DeleteValue(name) => (1, key_bytes + name.as_ref().map_or(0, String::len)),
        };
        found.spend(values, bytes, Some(line));
        items.push(Item { line, statement });
    }
    items
}

struct Scanner<'a> {
    rest: &'a str,
    line: usize,
    strings: data::Strings,
}

impl<'a> Scanner<'a> {
    /// Continues with the next line that can begin a statement.
    fn skip_statement(&mut self, begun: usize) {
        let is_begin = |line: &str| line.trim_start().starts_with(['[', '"', '@']);
        if self.line == begun {
            self.take_line();
        }
        while !self.rest.is_empty() && !is_begin(self.peek_line()) {
            self.take_line();
        }
    }

    fn header(&mut self, code_page: Option<TextEncoding>) -> Result<(), FormatError> {
        while self.peek_line().trim().is_empty() && !self.rest.is_empty() {
            self.take_line();
        }
        let line = self.line;
        match self.take_line().trim() {
            "Windows Registry Editor Version 5.00" => Ok(()),
            "REGEDIT4" => {
                self.strings = data::Strings::CodePage(code_page);
                Ok(())
            }
            _ => Err(syntax(
                line,
                "the first line must be \"Windows Registry Editor Version 5.00\"",
            )),
        }
    }

    /// Skips empty lines, comments and leading spaces.
    fn skip_blank(&mut self) {
        loop {
            let line = self.peek_line();
            let trimmed = line.trim_start();
            if trimmed.trim_end().is_empty() || trimmed.starts_with(';') {
                if self.rest.is_empty() {
                    return;
                }
                self.take_line();
            } else {
                self.rest = &self.rest[line.len() - trimmed.len()..];
                return;
            }
        }
    }

    fn peek_line(&self) -> &'a str {
        self.rest
            .split_once('\n')
            .map_or(self.rest, |(line, _)| line)
    }

    fn take_line(&mut self) -> &'a str {
        match self.rest.split_once('\n') {
            Some((line, rest)) => {
                self.rest = rest;
                self.line += 1;
                line
            }
            None => std::mem::take(&mut self.rest),
        }
    }

    fn key(&mut self) -> Result<Statement, FormatError> {
        let line_number = self.line;
        let line = self.take_line().trim();
        // Both the name of a key and a comment may contain ']'.
        let end = match line.strip_suffix(']') {
            Some(inner) if !inner.contains("];") && !inner.contains("] ;") => Some(inner.len()),
            _ => line
                .match_indices(']')
                .map(|(end, _)| end)
                .find(|end| line[end + 1..].trim_start().starts_with(';')),
        };
        let end = end.ok_or_else(|| syntax(line_number, "a [key] line ends with ']'"))?;
        let path = &line[1..end];
        let (path, deleted) = match path.strip_prefix('-') {
            Some(path) => (path, true),
            None => (path, false),
        };
        if path.len() > MAX_PATH_BYTES {
            return Err(syntax(line_number, "this key is too long; shorten it"));
        }
        let parts: Vec<String> = path.split('\\').map(str::to_owned).collect();
        if parts.iter().any(String::is_empty) || !path.to_ascii_uppercase().starts_with("HKEY_") {
            return Err(syntax(
                line_number,
                "a key starts with its hive, as in [HKEY_LOCAL_MACHINE\\SOFTWARE\\Name], and has no \
                 empty part",
            ));
        }
        Ok(if deleted {
            Statement::DeleteKey(parts)
        } else {
            Statement::Key(parts)
        })
    }

    fn value(&mut self) -> Result<Statement, FormatError> {
        let name = match self.rest.strip_prefix('@') {
            Some(rest) => {
                self.rest = rest;
                None
            }
            None => Some(self.quoted()?).filter(|name| !name.is_empty()),
        };
        self.skip_spaces();
        self.rest = self
            .rest
            .strip_prefix('=')
            .ok_or_else(|| syntax(self.line, "a value's name is followed by '='"))?;
        self.skip_spaces();
        if self.rest.starts_with('"') {
            let text = self.quoted()?;
            self.end_of_line()?;
            return Ok(Statement::Value {
                name,
                value: Value::Text(text),
                loses_type: false,
            });
        }
        if let Some(rest) = self.rest.strip_prefix('-') {
            self.rest = rest;
            self.end_of_line()?;
            return Ok(Statement::DeleteValue(name));
        }
        let line_number = self.line;
        let (kind, behind) = self.peek_line().split_once(':').ok_or_else(|| {
            syntax(
                line_number,
                "after '=' comes \"text\", dword:, hex:, hex(N): or '-'",
            )
        })?;
        self.rest = &self.rest[self.peek_line().len() - behind.len()..];
        let kind = kind.trim().to_ascii_lowercase();
        let value = match kind.as_str() {
            "dword" => data::dword(without_comment(self.take_line()))
                .map_err(|detail| syntax(line_number, detail))?,
            kind => {
                let kind = data::kind(kind).map_err(|detail| syntax(line_number, detail))?;
                let bytes = self.hex()?;
                data::value(kind, bytes, self.strings)
                    .map_err(|detail| syntax(line_number, detail))?
            }
        };
        let is_small = value
            .as_i64()
            .is_some_and(|number| u32::try_from(number).is_ok());
        let loses_type =
            matches!(kind.as_str(), "hex(0)" | "hex(5)") || (kind == "hex(b)" && is_small);
        Ok(Statement::Value {
            name,
            value,
            loses_type,
        })
    }

    /// Reads quoted text. It may contain line breaks and the escapes `\\` and `\"`.
    fn quoted(&mut self) -> Result<String, FormatError> {
        let opened = self.line;
        let mut text = String::new();
        let mut characters = self.rest[1..].chars();
        loop {
            match characters.next() {
                Some('"') => break,
                Some('\\') => match characters.next() {
                    Some(escaped @ ('"' | '\\')) => text.push(escaped),
                    _ => {
                        let line = std::mem::replace(&mut self.line, opened);
                        let why = "a backslash in text must be doubled (\\\\) or precede a quote";
                        return Err(syntax(line, why));
                    }
                },
                Some(character) => {
                    self.line += usize::from(character == '\n');
                    text.push(character);
                }
                None => {
                    self.line = opened;
                    return Err(syntax(opened, "the quote opened here is not closed"));
                }
            }
        }
        self.rest = characters.as_str();
        Ok(text)
    }

    /// Reads hexadecimal bytes. A backslash at the end continues the line.
    fn hex(&mut self) -> Result<Vec<u8>, FormatError> {
        let mut bytes = Vec::new();
        loop {
            let line_number = self.line;
            if self.rest.is_empty() && !bytes.is_empty() {
                return Err(syntax(line_number, "the file ends in a continued line"));
            }
            let line = without_comment(self.take_line());
            let (digits, is_continued) = match line.strip_suffix('\\') {
                Some(digits) => (digits.trim_end(), true),
                None => (line, false),
            };
            for pair in digits
                .split(',')
                .map(str::trim)
                .filter(|pair| !pair.is_empty())
            {
                if bytes.len() > MAX_DATA_BYTES {
                    return Err(syntax(line_number, "a value has at most 1 MiB; split it"));
                }
                let fits = pair.len() <= 2 && pair.bytes().all(|digit| digit.is_ascii_hexdigit());
                let byte = u8::from_str_radix(pair, 16).ok().filter(|_| fits);
                bytes.push(byte.ok_or_else(|| {
                    syntax(
                        line_number,
                        "bytes are two hexadecimal digits each, with commas between",
                    )
                })?);
            }
            if !is_continued {
                return Ok(bytes);
            }
        }
    }

    fn skip_spaces(&mut self) {
        self.rest = self.rest.trim_start_matches([' ', '\t']);
    }

    fn end_of_line(&mut self) -> Result<(), FormatError> {
        let line_number = self.line;
        match without_comment(self.take_line()) {
            "" => Ok(()),
            _ => Err(syntax(
                line_number,
                "only a comment after ';' may follow a value; is a quote missing?",
            )),
        }
    }
}

fn without_comment(line: &str) -> &str {
    line.split(';').next().unwrap_or_default().trim()
}

fn syntax(line: usize, detail: impl Into<String>) -> FormatError {
    FormatError::syntax(Some(line), Format::Reg, detail)
}

/// Longer paths make no valid key, whatever their root.
const MAX_PATH_BYTES: usize = 4 * holdfast_proto::limits::KEY_BYTES;
/// Text in UTF-16 has twice the size of its value.
const MAX_DATA_BYTES: usize = 2 * holdfast_proto::limits::VALUE_BYTES + 4;
/// So many parts of a path take the memory of a value.
const PARTS_PER_VALUE: usize = 4;
