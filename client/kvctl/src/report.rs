//! The formats of reports, and CSV in which text stays text.

use clap::ValueEnum;

use crate::{arguments::Format, session::Session};

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub(crate) enum ReportFormat {
    /// Table with column headings
    Table,
    /// For spreadsheets; an apostrophe precedes text that would become a formula, number or date
    Csv,
    /// One JSON document
    Json,
}

impl ReportFormat {
    /// The chosen format, or else that of `--output`.
    pub(crate) fn or_output(chosen: Option<Self>, session: &Session) -> Self {
        chosen.unwrap_or(match session.common.output {
            Format::Json => Self::Json,
            _ => Self::Table,
        })
    }
}

/// Appends a line of RFC 4180. The first `trusted` cells are times and numbers of our own.
pub(crate) fn csv_line(to: &mut String, cells: &[impl AsRef<str>], trusted: usize) {
    for (place, cell) in cells.iter().map(AsRef::as_ref).enumerate() {
        if place > 0 {
            to.push(',');
        }
        if place < trusted || cell.is_empty() {
            to.push_str(cell);
            continue;
        }
        to.push('"');
        if is_converted(cell) {
            to.push('\'');
        }
        for (at, character) in cell.char_indices() {
            match character {
                '"' => to.push_str("\"\""),
                // Some regional settings split cells here, whatever the quotes.
                ';' if is_formula(&cell[at + 1..]) => to.push_str(";'"),
                _ if character.is_control() => to.extend(character.escape_default()),
                _ => to.push(character),
            }
        }
        to.push('"');
    }
    to.push_str("\r\n");
}

fn is_formula(text: &str) -> bool {
    let text = text.trim_start_matches(|c: char| c.is_whitespace() || c == '"');
    text.starts_with(['=', '+', '-', '@', '＝', '＋', '－', '＠'])
}

/// Whether a spreadsheet would take it for something else than text.
fn is_converted(text: &str) -> bool {
    let is_numeric = |c: char| c.is_ascii_digit() || " .,:/-+eE%$()".contains(c);
    is_formula(text)
        || (text.chars().all(is_numeric) && text.contains(|c: char| c.is_ascii_digit()))
        || ["true", "false"]
            .iter()
            .any(|word| text.eq_ignore_ascii_case(word))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn text_cannot_become_a_formula_a_number_or_another_cell() {
        let line = |cell: &str| {
            let mut line = String::new();
            csv_line(&mut line, &["7", cell], 1);
            line.strip_prefix("7,")
                .unwrap()
                .strip_suffix("\r\n")
                .unwrap()
                .to_owned()
        };
        for (text, cell) in [
            ("ticket 4711", r#""ticket 4711""#),
            ("=1+1", r#""'=1+1""#),
            (" @SUM(A1)", r#""' @SUM(A1)""#),
            ("0012", r#""'0012""#),
            ("12e5", r#""'12e5""#),
            ("a\",\"b", r#""a"",""b""#),
            ("a;=1", r#""a;'=1""#),
            ("a\n=1", r#""a\n=1""#),
        ] {
            assert_eq!(line(text), cell);
        }
    }
}
