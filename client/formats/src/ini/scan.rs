//! The lines of a file, as one dialect reads them.

use std::collections::HashSet;

use holdfast_proto::Value;

use super::{generic, mysql, php, python, samba};
use crate::{
    Dialect, FileFormat, FormatError, WarningReason, document, env, findings::Findings, name, plain,
};

pub(super) struct Scan {
    /// `None`: the rules of `generic`.
    pub(super) dialect: Option<Dialect>,
    /// Each `[section]` line.
    pub(super) sections: Vec<Section>,
    /// Ordered by line.
    pub(super) statements: Vec<Statement>,
    pub(super) found: Findings,
    has_ignored_line: bool,
}

pub(super) struct Section {
    pub(super) name: String,
    /// The beginning of its keys, without the last `/`.
    pub(super) key: String,
    pub(super) line: usize,
}

pub(super) struct Statement {
    /// The index of its section.
    pub(super) section: Option<usize>,
    pub(super) name: String,
    pub(super) reading: Reading,
    pub(super) line: usize,
}

/// What the program reads as the value.
#[derive(Clone, PartialEq)]
pub(super) enum Reading {
    /// The line has only a name.
    Missing,
    Unquoted(String),
    Quoted(String),
    /// One of PHP's words, such as `On`.
    Flag(bool),
}

impl Scan {
    /// Scans a file within what is left of the limits of `found`.
    pub(super) fn of(text: &str, dialect: Option<Dialect>, found: &Findings) -> Self {
        let mut scan = Self {
            dialect,
            sections: Vec::new(),
            statements: Vec::new(),
            found: found.first_pass(),
            has_ignored_line: false,
        };
        match dialect {
            Some(Dialect::Php) => php::scan(text, &mut scan),
            Some(Dialect::Mysql) => mysql::scan(text, &mut scan),
            Some(Dialect::Samba) => samba::scan(text, &mut scan),
            Some(Dialect::Python) => python::scan(text, &mut scan),
            _ => generic::scan(text, &mut scan),
        }
        scan
    }

    pub(super) fn begin_section(&mut self, name: &str, line: usize) {
        let key = name::join(name.split('/'));
        if self.found.check_key(&key, Some(line)) && self.found.spend(1, key.len(), Some(line)) {
            let name = name.to_owned();
            self.sections.push(Section { name, key, line });
        }
    }

    /// Adds a statement to the current section.
    pub(super) fn add(&mut self, name: &str, reading: Reading, line: usize) {
        self.add_to(self.sections.len().checked_sub(1), name, reading, line);
    }

    pub(super) fn add_to(
        &mut self,
        section: Option<usize>,
        name: &str,
        reading: Reading,
        line: usize,
    ) {
        let above = section.map_or(0, |index| self.sections[index].key.len());
        self.found
            .spend(1, above + name.len() + reading.text().len(), Some(line));
        let name = name.to_owned();
        self.statements.push(Statement {
            section,
            name,
            reading,
            line,
        });
    }

    /// The key of the last statement.
    pub(super) fn last_key(&self) -> String {
        let last = self.statements.last();
        last.map(|statement| self.key(statement))
            .unwrap_or_default()
    }

    /// Notes a line that the program skips. It may be a stray password, so only its number is kept.
    pub(super) fn ignore(&mut self, line: usize) {
        self.has_ignored_line = true;
        self.found.spend(1, 0, Some(line));
        self.found.warn("", Some(line), WarningReason::Ignored);
    }

    pub(super) fn refuse(&mut self, line: usize, detail: &str) {
        let detail = match self.dialect {
            Some(dialect) => format!("in the dialect {dialect}, {detail}"),
            None => detail.to_owned(),
        };
        self.found
            .add(FormatError::line(Some(line), FileFormat::Ini, detail));
    }

    pub(super) fn is_full(&self) -> bool {
        self.found.is_full()
    }

    pub(super) fn has_problems(&self) -> bool {
        self.found.has_problems()
    }

    /// Whether the file may have been written for this dialect. Python takes any line for a name without a value, but
    /// only if the program asks for that.
    pub(super) fn is_understood(&self) -> bool {
        let is_stray = |statement: &Statement| {
            statement.reading == Reading::Missing && !is_flag(&statement.name)
        };
        !self.has_problems() && !self.has_ignored_line && !self.statements.iter().any(is_stray)
    }

    pub(super) fn section_name(&self, statement: &Statement) -> Option<&str> {
        statement
            .section
            .map(|index| self.sections[index].name.as_str())
    }

    pub(super) fn key(&self, statement: &Statement) -> String {
        let name = name::encode(&statement.name);
        match statement.section {
            Some(index) => format!("{}/{name}", self.sections[index].key),
            None => name,
        }
    }

    /// The lines and keys that another scan of the file has not read alike.
    pub(super) fn differences<'a>(
        &'a self,
        other: &'a Self,
    ) -> impl Iterator<Item = (usize, String)> + 'a {
        let statements = self
            .statements
            .iter()
            .filter(|statement| !other.has(self, statement));
        let sections = self
            .sections
            .iter()
            .zip(&other.sections)
            .filter(|(own, other)| own.key != other.key);
        let sections = sections.map(|(own, _)| (own.line, own.key.clone()));
        statements
            .map(|statement| (statement.line, self.key(statement)))
            .chain(sections)
    }

    /// The lines and keys of the names and sections that were given before. Some programs then forget the earlier ones.
    pub(super) fn repetitions(&self) -> Vec<(usize, String)> {
        let sections = self
            .sections
            .iter()
            .map(|section| (section.line, section.key.clone()));
        let statements = self
            .statements
            .iter()
            .map(|statement| (statement.line, self.key(statement)));
        let mut seen = HashSet::new();
        sections
            .chain(statements)
            .filter(|(_, key)| !seen.insert(key.clone()))
            .collect()
    }

    /// Whether this scan has read the same as another one in the line of its statement.
    fn has(&self, other: &Self, statement: &Statement) -> bool {
        let own = self
            .statements
            .binary_search_by_key(&statement.line, |own| own.line);
        match own.map(|index| &self.statements[index]) {
            Ok(own) => {
                own.name == statement.name
                    && self.section_name(own) == other.section_name(statement)
                    && own.reading.agrees_with(&statement.reading)
            }
            // PHP takes `#name=value` for a statement, which no program asks for.
            Err(_) => statement.name.starts_with('#'),
        }
    }
}

impl Reading {
    pub(super) fn text(&self) -> &str {
        match self {
            Self::Unquoted(text) | Self::Quoted(text) => text,
            Self::Flag(true) => "1",
            Self::Flag(false) | Self::Missing => "",
        }
    }

    /// PHP's words mean to it what they mean to other programs.
    pub(super) fn agrees_with(&self, other: &Self) -> bool {
        match (self, other) {
            (Self::Flag(_), Self::Unquoted(_)) | (Self::Unquoted(_), Self::Flag(_)) => true,
            (Self::Missing, _) | (_, Self::Missing) => self == other,
            _ => self.text() == other.text(),
        }
    }

    pub(super) fn into_value(self, dialect: Option<Dialect>) -> Value {
        match self {
            Self::Missing => document::null(),
            Self::Flag(flag) => Value::Boolean(flag),
            Self::Unquoted(text) => env::parse_unquoted(&text),
            // In PHP and MySQL, markers need quotes.
            Self::Quoted(text) => match env::parse_unquoted(&text) {
                marked if dialect.is_some() && !plain::is_scalar(&marked) => marked,
                _ => Value::Text(text),
            },
        }
    }
}

/// Whether a line without a value is a name such as `skip-networking`, and not one of another format.
pub(super) fn is_flag(line: &str) -> bool {
    line.chars()
        .all(|character| character.is_alphanumeric() || "-_.".contains(character))
        || line.starts_with('!')
}

/// The text between quotes that enclose the value.
pub(super) fn between_quotes(value: &str) -> Option<&str> {
    let quote = value
        .chars()
        .next()
        .filter(|first| "\"'".contains(*first))?;
    value[1..].strip_suffix(quote)
}

pub(super) const UNCLOSED_SECTION: &str = "a [section] line ends with ']'";
pub(super) const NO_SECTION: &str = "a name needs a [section] line above it";
