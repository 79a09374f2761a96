//! Writing INI for one dialect, or for all that may read it.

use holdfast_proto::Value;

use super::{
    generic, mysql,
    order::Place,
    php, python,
    scan::{Reading, Scan, is_flag},
};
use crate::{
    Dialect, FileWarning, RenderError, WarningReason, document, findings::Findings, name, plain,
};

/// Whether the program reads the value from lines that an import reads back.
pub(crate) fn has_own_form(key: &str, value: &Value, dialect: Option<Dialect>) -> bool {
    match (value, dialect) {
        (Value::List(_), Some(Dialect::Python)) => false,
        (Value::List(items), Some(Dialect::Samba)) => {
            items.len() > 1 && key.to_lowercase().ends_with("/include")
        }
        (Value::List(items), _) => items.len() > 1,
        (_, Some(Dialect::Php | Dialect::Samba)) if document::is_null(value) => false,
        (_, None) if document::is_null(value) => key.rsplit('/').next().is_some_and(is_flag),
        _ => plain::is_scalar(value) || document::is_null(value) || document::is_empty_table(value),
    }
}

pub(crate) fn write(
    entries: &[(String, Value)],
    dialect: Option<Dialect>,
    ruled_out: &[Dialect],
    warnings: &mut Vec<FileWarning>,
) -> Result<String, RenderError> {
    let readers = Dialect::INI
        .iter()
        .copied()
        .filter(|reader| !ruled_out.contains(reader));
    let writer = Writer {
        dialect,
        readers: readers.collect(),
    };
    let mut statements = Vec::with_capacity(entries.len());
    for (key, value) in entries {
        let statement = writer.statement(key, value)?;
        writer.check(key, value, &statement, warnings)?;
        statements.push(statement);
    }
    let mut placed: Vec<_> = statements
        .iter()
        .map(|statement| {
            (
                Place::of(statement.section.as_deref(), &statement.name, dialect),
                &statement.lines,
            )
        })
        .collect();
    placed.sort_by_key(|(place, _)| *place);
    let mut out = String::new();
    let mut section = None;
    for (place, lines) in placed {
        if place.section != section {
            section = place.section;
            out.push_str(if out.is_empty() { "" } else { "\n" });
            out.extend(section.map(|section| format!("[{section}]\n")));
        }
        out.push_str(lines);
    }
    Ok(out)
}

pub(crate) fn unreadable(key: &str, dialect: Dialect) -> RenderError {
    let limits = match dialect {
        Dialect::Php => "names cannot be words such as no, or contain operators, quotes, = or ;",
        Dialect::Mysql => {
            "names need a section and have no blank, colon, = or #; a line has at most 4093 bytes"
        }
        Dialect::Samba => {
            "values have no line break, no two blanks in a row, and neither a blank nor \\ at their ends"
        }
        _ => {
            "names need a section and have no colon or =; the lines of a value do not begin with # or ;, have no blank at their ends, and the last one is not empty"
        }
    };
    RenderError::unreadable(
        key,
        format!("in the dialect {dialect}, {limits}; change this key, or use a template"),
    )
}

struct Writer {
    dialect: Option<Dialect>,
    /// Without a dialect: those that may read the file.
    readers: Vec<Dialect>,
}

struct Statement {
    section: Option<String>,
    name: String,
    /// Each with its line break.
    lines: String,
    /// What the program must read from them.
    readings: Vec<Reading>,
}

impl Writer {
    fn statement(&self, key: &str, value: &Value) -> Result<Statement, RenderError> {
        let has_own_form = has_own_form(key, value, self.dialect);
        let is_section = has_own_form && document::is_empty_table(value);
        let mut names = name::split(key)?;
        let name = names.pop_if(|_| !is_section).unwrap_or_default();
        let values: Vec<_> = match value {
            _ if is_section => Vec::new(),
            _ if has_own_form && document::is_null(value) => vec![None],
            // The items of a list are text without quotes, too.
            Value::List(items) if has_own_form => items
                .iter()
                .map(|item| match plain::scalar(item) {
                    Value::Boolean(_) if self.dialect == Some(Dialect::Php) => {
                        Some(Value::Text(item.clone()))
                    }
                    scalar => Some(scalar),
                })
                .collect(),
            value => vec![Some(value.clone())],
        };
        let is_directive = self.dialect == Some(Dialect::Mysql) && mysql::is_directive(key);
        let mut statement = Statement {
            section: (!names.is_empty()).then(|| names.join("/")),
            name,
            lines: String::new(),
            readings: Vec::new(),
        };
        for value in values {
            let spelled = value.as_ref().map(|value| self.spell(value));
            let text = value.as_ref().map(plain::marked_text);
            let name = &statement.name;
            statement.lines += &match (&spelled, &text) {
                (_, Some(path)) if is_directive => format!("{name} {path}\n"),
                (Some(value), _) if self.dialect.is_none() => format!("{name}={value}\n"),
                (Some(value), _) if value.is_empty() || value.starts_with('\n') => {
                    format!("{name} ={value}\n")
                }
                (Some(value), _) => format!("{name} = {value}\n"),
                (None, _) => format!("{name}\n"),
            };
            statement
                .readings
                .push(text.map_or(Reading::Missing, Reading::Unquoted));
        }
        Ok(statement)
    }

    fn spell(&self, value: &Value) -> String {
        let text = plain::marked_text(value);
        match (value, self.dialect) {
            (Value::Boolean(true), Some(Dialect::Php)) => "On".to_owned(),
            (Value::Boolean(false), Some(Dialect::Php)) => "Off".to_owned(),
            (Value::Text(_), None) => generic::spell(&text, &self.readers),
            (Value::Boolean(_) | Value::Integer(_) | Value::Float(_), _)
            | (_, None | Some(Dialect::Samba)) => text,
            (_, Some(Dialect::Php)) => php::spell(&text),
            (_, Some(Dialect::Mysql)) => mysql::spell(&text),
            (_, Some(_)) => python::spell(&text),
        }
    }

    /// Reads the lines alone, so that an error names the right key.
    fn check(
        &self,
        key: &str,
        value: &Value,
        statement: &Statement,
        warnings: &mut Vec<FileWarning>,
    ) -> Result<(), RenderError> {
        let is_python = self.dialect == Some(Dialect::Python);
        if is_python && value.as_str().is_some_and(python::has_single_percent) {
            warnings.push(FileWarning::new(key, WarningReason::Percent));
        }
        let name = statement.name.as_str();
        let is_list =
            name.ends_with("[]") || matches!(name, "extension" | "zend_extension" | "include");
        if self.dialect == Some(Dialect::Php) && statement.readings.len() > 1 && !is_list {
            warnings.push(FileWarning::new(key, WarningReason::Repeated));
        }
        match self.dialect {
            Some(dialect) if !statement.is_read_by(dialect, statement.section.as_deref()) => {
                return Err(unreadable(key, dialect));
            }
            Some(_) => {}
            None => {
                let section = statement.section.as_deref().or(Some("top"));
                let is_switch =
                    |text: &str| PHP_WORDS.iter().any(|word| word.eq_ignore_ascii_case(text));
                if (self.readers.contains(&Dialect::Php)
                    && matches!(value, Value::Text(text) if is_switch(text)))
                    || !self
                        .readers
                        .iter()
                        .all(|reader| statement.is_read_by(*reader, section))
                {
                    warnings.push(FileWarning::new(key, WarningReason::Dialects));
                }
            }
        }
        Ok(())
    }
}

impl Statement {
    fn is_read_by(&self, dialect: Dialect, section: Option<&str>) -> bool {
        let header = section
            .map(|section| format!("[{section}]\n"))
            .unwrap_or_default();
        let text = header + &self.lines;
        let scan = Scan::of(&text, Some(dialect), &Findings::unlimited());
        let mut read = scan.statements.iter().zip(&self.readings);
        !text.contains('\0')
            && !scan.has_problems()
            && scan.found.content.variables.is_empty()
            && scan
                .sections
                .iter()
                .map(|section| section.name.as_str())
                .eq(section)
            && scan.statements.len() == self.readings.len()
            && read
                .all(|(read, reading)| read.name == self.name && read.reading.agrees_with(reading))
    }
}

/// Without quotes, PHP reads these as `1` or as empty text. Other programs need them without.
const PHP_WORDS: [&str; 6] = ["on", "off", "yes", "no", "none", "null"];
