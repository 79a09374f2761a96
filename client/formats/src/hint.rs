//! The causes of common mistakes in a line that a parser has refused.

/// What to append to the parser's message; may be empty.
pub(super) fn of(line: &str) -> &'static str {
    let line = &line[..line.floor_char_boundary(MAX_LINE_BYTES)];
    let has_word = |word: &str| {
        let mut words = line.split(|character: char| !character.is_alphanumeric());
        words.any(|other| other == word)
    };
    if line.contains(['\u{a0}', '\u{2007}', '\u{202f}', '\u{feff}']) {
        "; this line contains a no-break space, replace it by an ordinary one"
    } else if line.contains(['“', '”', '„', '‘', '’']) {
        "; this line contains typographic quotes, replace them by \" or '"
    } else if line.starts_with("```") {
        "; remove the lines with ```"
    } else {
        let found = FOREIGN_WORDS.iter().find(|(word, _)| has_word(word));
        found.map_or("", |(_, instead)| instead)
    }
}

/// Words of other languages that are no values here.
const FOREIGN_WORDS: [(&str, &str); 6] = [
    ("True", "; write true in lower case"),
    ("False", "; write false in lower case"),
    ("None", "; write null instead of None"),
    ("undefined", "; write null instead of undefined"),
    ("NaN", "; NaN is no value, use a number or null"),
    ("Infinity", "; Infinity is no value, use a number or null"),
];
/// Longer lines are not written by people.
const MAX_LINE_BYTES: usize = 16 << 10;
