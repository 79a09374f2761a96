//! Python's `configparser`, with `allow_no_value`.
//!
//! Quotes and comments behind a value are part of it. Deeper lines continue it, also after empty ones. `%(name)s` and
//! `[DEFAULT]` are kept as they are, for the program to resolve.

use std::collections::HashSet;

use super::scan::{NO_SECTION, Reading, Scan, UNCLOSED_SECTION};

pub(super) fn scan(text: &str, scan: &mut Scan) {
    let (mut sections, mut names) = (HashSet::new(), HashSet::new());
    // The indentation of the last name, and the empty lines since its value.
    let mut open: Option<(usize, usize)> = None;
    let lines = text.lines().zip(1..);
    for (line, number) in
        lines.flat_map(|(line, number)| line.split('\r').map(move |line| (line, number)))
    {
        if scan.is_full() {
            return;
        }
        let content = line.trim_matches(is_blank);
        if content.starts_with(['#', ';']) {
            continue;
        }
        let indentation = line
            .chars()
            .take_while(|character| is_blank(*character))
            .count();
        match &mut open {
            Some((_, empty_lines)) if content.is_empty() => *empty_lines += 1,
            None if content.is_empty() => {}
            Some((above, empty_lines)) if indentation > *above => {
                let line_breaks = std::iter::repeat_n('\n', 1 + std::mem::take(empty_lines));
                match scan.statements.last_mut().map(|last| &mut last.reading) {
                    Some(Reading::Unquoted(value)) => {
                        value.extend(line_breaks.chain(content.chars()))
                    }
                    _ => scan.refuse(number, "this line continues a name without a value"),
                }
            }
            _ => {
                open = None;
                let section = content
                    .strip_prefix('[')
                    .and_then(|rest| rest.rsplit_once(']'));
                if let Some((section, _)) = section.filter(|(name, _)| !name.is_empty()) {
                    if !sections.insert(section) && section != "DEFAULT" {
                        scan.refuse(number, "this section is given twice; join them");
                    }
                    scan.begin_section(section, number);
                    continue;
                }
                let (name, reading) = match content.split_once(['=', ':']) {
                    Some((name, value)) => {
                        let value = value.trim_start_matches(is_blank).to_owned();
                        (name.trim_end_matches(is_blank), Reading::Unquoted(value))
                    }
                    None => (content, Reading::Missing),
                };
                let section = scan.sections.last().map(|section| section.key.clone());
                if reading == Reading::Missing && content.starts_with('[') {
                    scan.refuse(number, UNCLOSED_SECTION);
                } else if section.is_none() {
                    scan.refuse(number, NO_SECTION);
                } else if name.is_empty() {
                    scan.refuse(number, "a line needs a name");
                } else if !names.insert((section, name)) {
                    scan.refuse(number, "this name is given twice; remove one of them");
                } else {
                    scan.add(name, reading, number);
                    open = Some((indentation, 0));
                }
            }
        }
    }
}

/// As `str.strip` sees it.
fn is_blank(character: char) -> bool {
    character.is_whitespace() || ('\u{1c}'..='\u{1f}').contains(&character)
}

pub(super) fn spell(text: &str) -> String {
    let mut lines = text.split('\n');
    let first = lines.next().unwrap_or_default().to_owned();
    lines.fold(first, |spelled, line| match line {
        "" => spelled + "\n",
        line => spelled + "\n    " + line,
    })
}

/// Whether the default interpolation fails on this text.
pub(super) fn has_single_percent(text: &str) -> bool {
    text.replace("%%", "").replace("%(", "").contains('%')
}
