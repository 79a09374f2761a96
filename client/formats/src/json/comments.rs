//! JSON as people write it: with comments and trailing commas, as in `appsettings.json` or `tsconfig.json`, and with
//! no-break spaces, which editors for documents insert.

use std::borrow::Cow;

/// Replaces comments, trailing commas and no-break spaces by blanks, so that positions and line numbers stay.
pub(super) fn blank(text: &str) -> Cow<'_, str> {
    let bytes = text.as_bytes();
    let mut blanked: Option<Vec<u8>> = None;
    let mut blank = |range: std::ops::Range<usize>| {
        let copy = &mut blanked.get_or_insert_with(|| bytes.to_vec())[range];
        let bytes = copy.iter_mut().filter(|byte| **byte != b'\n');
        bytes.for_each(|byte| *byte = b' ');
    };
    // The last comma, if only blanks and comments have followed it.
    let mut comma = None;
    let mut at = 0;
    while let Some(&byte) = bytes.get(at) {
        let end = match (byte, bytes.get(at + 1)) {
            (b'"', _) => end_of_string(bytes, at),
            (b'/', Some(b'/')) => at + find(&bytes[at..], b"\n"),
            (b'/', Some(b'*')) => (at + 2 + find(&bytes[at + 2..], b"*/") + 2).min(bytes.len()),
            // U+00A0 in UTF-8.
            (0xc2, Some(0xa0)) => at + 2,
            _ => at + 1,
        };
        match byte {
            b'/' | 0xc2 if end > at + 1 => blank(at..end),
            b',' => comma = Some(at),
            b'}' | b']' => {
                if let Some(comma) = comma.take() {
                    blank(comma..comma + 1);
                }
            }
            b' ' | b'\t' | b'\r' | b'\n' => {}
            _ => comma = None,
        }
        at = end;
    }
    // Whole characters were replaced, so this is still UTF-8.
    let blanked = blanked.and_then(|bytes| String::from_utf8(bytes).ok());
    blanked.map_or(Cow::Borrowed(text), Cow::Owned)
}

fn end_of_string(bytes: &[u8], start: usize) -> usize {
    let mut at = start + 1;
    while let Some(&byte) = bytes.get(at) {
        match byte {
            b'"' => return at + 1,
            b'\\' => at += 2,
            _ => at += 1,
        }
    }
    bytes.len()
}

/// The position of `word`, or the length of the text.
fn find(bytes: &[u8], word: &[u8]) -> usize {
    let found = bytes.windows(word.len()).position(|window| window == word);
    found.unwrap_or(bytes.len())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn comments_and_trailing_commas_become_blanks() {
        for (text, expected) in [
            ("{\"a\": 1, // ü\n}", "{\"a\": 1       \n}"),
            ("[1, 2, /* x\n */ ]", "[1, 2      \n    ]"),
            ("{\"//\": \"/* , ]\", }", "{\"//\": \"/* , ]\"  }"),
            ("{\"a\\\"//\": 1}", "{\"a\\\"//\": 1}"),
            ("[1 /* open", "[1        "),
            ("[1,,]", "[1, ]"),
            ("{\"a\":\u{a0}\"\u{a0}\"}", "{\"a\":  \"\u{a0}\"}"),
        ] {
            assert_eq!(blank(text), expected);
        }
    }
}
