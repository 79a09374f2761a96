//! The formats of reports, and CSV in which text stays text.

use clap::ValueEnum;

use crate::{arguments::Format, convert::text::is_control, session::Session};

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
                _ if is_control(character) => to.extend(character.escape_default()),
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
    let word = text.trim_matches(|c: char| !c.is_alphabetic());
    let is_month = |month: &str| {
        month
            .get(..word.len())
            .is_some_and(|it| it.eq_ignore_ascii_case(word))
    };
    let is_date = word.len() >= 3 && MONTHS.split(' ').any(is_month);
    is_formula(text)
        || text.starts_with('#')
        || ((is_date || text.chars().all(is_numeric))
            && text.contains(|c: char| c.is_ascii_digit()))
        || ["true", "false"]
            .iter()
            .any(|word| text.eq_ignore_ascii_case(word))
}

const MONTHS: &str =
    "january february march april may june july august september october november december";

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
            ("MAR-1", r#""'MAR-1""#),
            ("#N/A", r#""'#N/A""#),
            ("mars-1", r#""mars-1""#),
            ("12e5", r#""'12e5""#),
            ("a\",\"b", r#""a"",""b""#),
            ("a;=1", r#""a;'=1""#),
            ("a\n=1", r#""a\n=1""#),
        ] {
            assert_eq!(line(text), cell);
        }
    }
}
