//! The HTML that several pages use.

pub(super) mod chart;
pub(super) mod diff;
pub(super) mod finding;
pub(super) mod keys;
pub(super) mod layout;
mod prose;

use holdfast_model::advice::without_options;
use maud::{Html, html};

pub(super) use self::prose::prose;
use super::request::{Link, Request};
use crate::{
    convert::text::{escape, escape_lines},
    error::CommandError,
    output::Output,
};

/// The colour of a badge or message. Its text always says the same.
#[derive(Clone, Copy)]
pub(super) enum Tone {
    Neutral,
    Good,
    Warning,
    Bad,
}

impl Tone {
    fn class(self) -> &'static str {
        match self {
            Self::Neutral => "neutral",
            Self::Good => "good",
            Self::Warning => "warning",
            Self::Bad => "bad",
        }
    }

    pub(super) fn badge(self, text: &str) -> Html {
        html! { span class={ "badge " (self.class()) } { (text) } }
    }

    /// Sentences of Holdfast, as [`prose`].
    pub(super) fn message(self, text: impl std::fmt::Display) -> Html {
        self.paragraph(prose(&printable(&text.to_string())))
    }

    /// What a user has written, such as a note.
    pub(super) fn quote(self, text: &str) -> Html {
        self.paragraph(html! { (printable(text)) })
    }

    fn paragraph(self, content: Html) -> Html {
        let role = if matches!(self, Self::Bad) {
            "alert"
        } else {
            "status"
        };
        html! { p class={ "message " (self.class()) } role=(role) { (content) } }
    }
}

/// A table that scrolls sideways on a small screen. The style sheet shows `empty` instead if it has no rows.
pub(super) fn table(headings: &[&str], empty: &str, rows: Html) -> Html {
    html! {
        div.table {
            table {
                thead { tr { @for heading in headings { th scope="col" { (heading) } } } }
                tbody { (rows) }
            }
            p.empty { (prose(empty)) }
        }
    }
}

/// Cells with texts that users may have written.
pub(super) fn cells<const N: usize>(texts: [String; N]) -> Html {
    html! { @for text in texts { td.wrap { (escape(&text)) } } }
}

/// The warnings that a command would print.
pub(super) fn warnings(output: Output) -> Html {
    let warnings = output.into_warnings();
    html! {
        @for warning in warnings.iter().take(PAGE_ROWS) { (Tone::Warning.message(without_options(warning))) }
        @if warnings.len() > PAGE_ROWS { (Tone::Warning.message(format!("There are {} warnings in all.", warnings.len()))) }
    }
}

/// Marks a form in which people type a key, a prefix or a search, so that blanks around them are dropped.
pub(super) fn typed_mark() -> Html {
    html! { input type="hidden" name="typed" value="yes"; }
}

/// A labelled text field.
pub(super) fn field(label: &str, name: &str, value: &str, example: &str) -> Html {
    html! {
        label { (label) input name=(name) value=(value) placeholder=(example) autocomplete="off" spellcheck="false"; }
    }
}

/// A labelled list of choices. `none` names an additional, empty choice.
pub(super) fn select(
    label: &str,
    name: &str,
    none: Option<&str>,
    choices: &[&str],
    chosen: &str,
) -> Html {
    html! {
        label {
            (label)
            select name=(name) {
                @if let Some(none) = none { option value="" { (none) } }
                @for choice in choices { option value=(choice) selected[*choice == chosen] { (choice) } }
            }
        }
    }
}

/// The items that the field `offset` selects, and links to the others.
pub(super) fn paged<'a, T>(
    items: &'a [T],
    request: &Request,
    link: Link,
) -> Result<(&'a [T], Html), CommandError> {
    let start = request
        .optional::<usize>("offset")?
        .unwrap_or(0)
        .min(items.len());
    let end = (start + PAGE_ROWS).min(items.len());
    let at = |offset: usize| link.clone().with("offset", offset.to_string());
    let links = html! {
        p.actions {
            @if start > 0 { a.button rel="prev" href=(at(start.saturating_sub(PAGE_ROWS))) { "Previous page" } }
            @if end < items.len() { a.button rel="next" href=(at(end)) { "Next page" } }
        }
    };
    Ok((&items[start..end], links))
}

fn printable(text: &str) -> String {
    shorten(&escape_lines(text), MAX_MESSAGE_CHARACTERS)
}

pub(super) fn shorten(text: &str, characters: usize) -> String {
    match text.char_indices().nth(characters) {
        Some((end, _)) => format!("{}…", &text[..end]),
        None => text.to_owned(),
    }
}

/// A number with commas between thousands.
pub(super) fn number(number: u64) -> String {
    indicatif::HumanCount(number).to_string()
}

pub(super) const PAGE_ROWS: usize = 100;
const MAX_MESSAGE_CHARACTERS: usize = 4_000;
