//! Numbers and bytes as text, and other people's text on a terminal.

/// `1 key`, `2 keys`.
pub(crate) fn count(number: u64, noun: &str) -> String {
    let plural = if number == 1 { "" } else { "s" };
    format!("{number} {noun}{plural}")
}

/// Escapes control characters: text from the store must not start new lines or control the terminal.
pub(crate) fn escape(text: &str) -> String {
    escape_except(text, |_| 0)
}

/// Escapes control characters other than line breaks, for messages that have several lines.
pub(crate) fn escape_lines(text: &str) -> String {
    escape_except(text, |rest| usize::from(rest.starts_with('\n')))
}

/// Escapes control characters other than tabs and the ends of lines, for the content of a file.
pub(crate) fn escape_file(text: &str) -> String {
    escape_except(text, |rest| {
        usize::from(rest.starts_with(['\n', '\t']) || rest.starts_with("\r\n"))
    })
}

/// Escapes control characters other than tabs and colours, for a formatted line.
pub(crate) fn escape_line(text: &str) -> String {
    escape_except(text, |rest| {
        if rest.starts_with('\t') {
            1
        } else {
            color_length(rest)
        }
    })
}

/// Escapes control characters. `allowed` returns the length of a sequence at the start of the text that may stay.
fn escape_except(text: &str, allowed: impl Fn(&str) -> usize) -> String {
    let mut escaped = String::with_capacity(text.len());
    let mut rest = text;
    while let Some(character) = rest.chars().next() {
        let mut length = character.len_utf8();
        if !is_control(character) {
            escaped.push(character);
        } else if let kept @ 1.. = allowed(rest) {
            length = kept;
            escaped.push_str(&rest[..kept]);
        } else {
            escaped.extend(character.escape_default());
        }
        rest = &rest[length..];
    }
    escaped
}

/// The length of a sequence like `ESC [ 3 1 m`, which changes only the colour or weight of the text; 0: there is none.
fn color_length(text: &str) -> usize {
    let Some(rest) = text.strip_prefix("\x1b[") else {
        return 0;
    };
    let parameters = rest
        .bytes()
        .take_while(|byte| matches!(byte, b'0'..=b'9' | b';'));
    let end = parameters.count();
    match rest.as_bytes().get(end) {
        Some(b'm') => "\x1b[".len() + end + 1,
        _ => 0,
    }
}

/// Also the characters that change the direction of the text around them.
pub(crate) fn is_control(character: char) -> bool {
    character.is_control()
        || matches!(character, '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}' | '\u{2066}'..='\u{2069}')
}

/// A number with its unit, a plural noun. `bytes` are converted to the largest fitting unit.
pub(crate) fn size(number: u64, unit: &str) -> String {
    if unit != "bytes" {
        let unit = unit
            .strip_suffix('s')
            .filter(|_| number == 1)
            .unwrap_or(unit);
        return format!("{number} {unit}").trim_end().to_owned();
    }
    match number {
        0..1024 => format!("{number} B"),
        1024..1_048_576 => format!("{:.1} KiB", number as f64 / 1024.0),
        1_048_576..1_073_741_824 => format!("{:.1} MiB", number as f64 / 1_048_576.0),
        _ => format!("{:.1} GiB", number as f64 / 1_073_741_824.0),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn control_characters_are_escaped() {
        assert_eq!(
            escape("a\nb\u{1b}[31m\u{202e}é"),
            "a\\nb\\u{1b}[31m\\u{202e}é"
        );
        assert_eq!(escape_lines("a\nb\r"), "a\nb\\r");
        let line = "\u{1b}[1;31mkey\u{1b}[0m\t\u{1b}[2J\nfake";
        let escaped = "\u{1b}[1;31mkey\u{1b}[0m\t\\u{1b}[2J\\nfake";
        assert_eq!(escape_line(line), escaped);
    }

    #[test]
    fn sizes_are_printed_in_the_largest_fitting_unit() {
        assert_eq!(size(512, "operations"), "512 operations");
        assert_eq!(size(1, "leases"), "1 lease");
        assert_eq!(size(1024, "bytes"), "1.0 KiB");
        assert_eq!(size(1_073_741_824, "bytes"), "1.0 GiB");
    }
}
