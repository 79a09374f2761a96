//! Keys, values and lists of them.

use base64::prelude::{BASE64_STANDARD, Engine as _};
use holdfast_client::{Entry, History, Key, Value};
use maud::{Html, html};

use super::{PAGE_ROWS, Tone, field, number, shorten, table, typed_mark};
use crate::{
    console::{
        request::{Link, Request},
        scan::Scanned,
    },
    convert::{text::escape, time, value},
};

/// A key or a part of one, with invisible characters escaped.
pub(in crate::console) fn name(bytes: &[u8]) -> String {
    Key::new(bytes).map_or_else(|_| "(no name)".to_owned(), |key| escape(&key.to_string()))
}

/// The beginning of a value, on one line.
pub(in crate::console) fn preview(value: Option<&Value>) -> String {
    value.map_or_else(String::new, |value| {
        shorten(&value::show(value), PREVIEW_CHARACTERS)
    })
}

/// Bytes that are text, as most values of etcd clients are.
pub(in crate::console) fn bytes_as_text(value: &Value) -> Option<&str> {
    let Value::Bytes(bytes) = value else {
        return None;
    };
    let is_text = |text: &&str| {
        text.chars()
            .all(|character| !character.is_control() || "\n\t".contains(character))
    };
    str::from_utf8(bytes).ok().filter(is_text)
}

/// A whole value as text. Bytes that are no text are in base64.
pub(in crate::console) fn editable(value: &Value) -> String {
    match value {
        Value::Text(text) | Value::Json(text) => text.clone(),
        Value::Bytes(bytes) => {
            bytes_as_text(value).map_or_else(|| BASE64_STANDARD.encode(bytes), str::to_owned)
        }
        Value::List(items) => format!("{:#}", serde_json::json!(items)),
        other => value::show(other),
    }
}

/// Links to the folders that contain a key or prefix.
pub(in crate::console) fn breadcrumbs(page: &str, path: &[u8]) -> Html {
    let ends: Vec<usize> = (0..path.len()).filter(|end| path[*end] == b'/').collect();
    let starts = std::iter::once(0).chain(ends.iter().map(|end| end + 1));
    html! {
        nav.breadcrumbs aria-label="Folders" {
            a href=(page) { "All " (page) }
            @for (start, end) in starts.zip(&ends) {
                " / "
                a href=(Link::to(page).with("prefix", &path[..=*end])) { (name(&path[start..*end])) }
            }
        }
    }
}

/// The fields `prefix` and `search`.
pub(in crate::console) fn search_form(page: &str, request: &Request, label: &str) -> Html {
    html! {
        form.row action=(page) role="search" {
            (field(label, "search", &request.text("search"), "Press / to search"))
            (field("Prefix", "prefix", &request.text("prefix"), "All keys"))
            (typed_mark())
            button { "Search" }
        }
    }
}

/// Replaces a list of which the operator may see nothing, and leads to what they may see.
pub(in crate::console) fn not_listable(page: &str, prefix: &[u8]) -> Html {
    html! {
        (Tone::Neutral.message("Your roles do not allow listing anything here."))
        @if !prefix.is_empty() { p.actions { a.button href=(page) { "Show what they allow" } } }
    }
}

/// The rows of a scan and the link that continues it. The script follows that link until the page is full.
pub(in crate::console) fn listing(
    page: &str,
    request: &Request,
    headings: &[&str],
    scanned: &Scanned,
) -> Html {
    let first = request.link(page, &["prefix", "search"]);
    html! {
        div id="listing" data-rows=(PAGE_ROWS) {
            (table(headings, "Nothing found.", html! { @for row in &scanned.rows { (row) } }))
            p.actions {
                @if !request.bytes("from").is_empty() { a.button href=(first) { "First page" } }
                span.actions id="more" {
                    @if let Some(next) = &scanned.next {
                        a.button rel="next" href=(first.clone().with("from", next)) { "Next page" }
                        span.faint { (number(scanned.remaining)) " more keys to look at" }
                    }
                }
            }
        }
    }
}

/// The cells for the time, author and note of a version.
pub(in crate::console) fn authorship(entry: &Entry) -> Html {
    html! {
        td { (time::short(entry.at)) }
        td { (escape(&entry.author)) }
        td.wrap { (escape(&entry.note)) }
    }
}

/// The link to the next page of a history, if there is one.
pub(in crate::console) fn older_versions(page: &str, history: &History) -> Html {
    html! {
        @if let Some(oldest) = history.versions.last().filter(|_| history.more) {
            @let link = Link::key(page, &oldest.entry.key).with("before", oldest.entry.modified.to_string());
            a.button rel="next" href=(link) { "Older versions" }
        }
    }
}

const PREVIEW_CHARACTERS: usize = 120;
