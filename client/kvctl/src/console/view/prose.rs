//! Sentences of Holdfast, in which backticks mark commands and settings.

use maud::{Html, html};

/// Shows the text between backticks as code. Never pass a value or a note of a user.
///
/// A sentence may quote a key or a value that has backticks itself. So only a backtick at the start of a word and
/// outside double quotes opens code, and only one at the end of a word closes it. All others stay.
pub(in crate::console) fn prose(text: &str) -> Html {
    let mut parts = Vec::new();
    let mut rest = text;
    while let Some((before, code, after)) = split_at_code(rest) {
        parts.push(html! { (before) code { (code) } });
        rest = after;
    }
    html! { @for part in parts { (part) } (rest) }
}

fn split_at_code(text: &str) -> Option<(&str, &str, &str)> {
    let mut backticks = text.match_indices('`').map(|(index, _)| index);
    let open =
        backticks.find(|index| starts_word(&text[..*index]) && !is_quoted(&text[..*index]))?;
    let close = backticks.find(|index| ends_word(&text[index + 1..]))?;
    Some((&text[..open], &text[open + 1..close], &text[close + 1..]))
}

fn starts_word(before: &str) -> bool {
    before.is_empty() || before.ends_with([' ', '\n', '('])
}

fn is_quoted(before: &str) -> bool {
    let quotes = before.matches('"').count() - before.matches("\\\"").count();
    quotes % 2 == 1
}

fn ends_word(after: &str) -> bool {
    after.is_empty() || after.starts_with([' ', '\n', ')', '.', ',', ':', ';', '?'])
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn backticks_around_words_become_code_and_all_text_is_escaped() {
        for (text, expected) in [
            ("`a b`, or (`c`)", "<code>a b</code>, or (<code>c</code>)"),
            ("<b> `<i>`", "&lt;b&gt; <code>&lt;i&gt;</code>"),
            ("a/`b`: run `c`", "a/`b`: run <code>c</code>"),
            ("'`date`' is no number", "'`date`' is no number"),
            ("\"a `b` c\": `d`", "&quot;a `b` c&quot;: <code>d</code>"),
            ("run `get 'a`b'`.", "run <code>get 'a`b'</code>."),
            ("cut `of…", "cut `of…"),
        ] {
            assert_eq!(prose(text).into_string(), expected);
        }
    }
}
