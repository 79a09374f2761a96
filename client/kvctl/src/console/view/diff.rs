//! The difference between two values, line by line.

use std::time::Duration;

use holdfast_client::Value;
use maud::{Html, html};
use similar::{ChangeTag, TextDiff};

use super::{Tone, keys::editable};
use crate::convert::text::escape;

/// `None` stands for a key that does not exist.
pub(in crate::console) fn diff(before: Option<&Value>, after: Option<&Value>) -> Html {
    if let Some(Value::Sealed(_)) = after {
        return Tone::Neutral.message("The key gets a new secret, which is not shown.");
    }
    if before == after {
        return Tone::Neutral.message("The values are the same.");
    }
    // With the added line break, an empty value and a final line break are visible lines.
    let [old, new] =
        [before, after].map(|value| value.map_or_else(String::new, |value| editable(value) + "\n"));
    let diff = TextDiff::configure()
        .timeout(MAX_TIME)
        .diff_lines(&old, &new);
    let groups = diff.grouped_ops(CONTEXT_LINES);
    let mut changes = groups
        .iter()
        .flatten()
        .flat_map(|operation| diff.iter_changes(operation));
    let kinds = before.map(Value::kind).zip(after.map(Value::kind));
    html! {
        @if let Some((old, new)) = kinds.filter(|(old, new)| old != new) {
            (Tone::Warning.message(format!("The type changes from {old} to {new}.")))
        }
        @if after.is_none() { (Tone::Warning.message("This change deletes the key.")) }
        div.diff {
            @for change in changes.by_ref().take(MAX_LINES) {
                @let text = escape(change.value().trim_end_matches('\n'));
                @let line = change.new_index().or(change.old_index()).unwrap_or(0) + 1;
                @match change.tag() {
                    ChangeTag::Delete => { del data-line=(line) { (text) } }
                    ChangeTag::Insert => { ins data-line=(line) { (text) } }
                    ChangeTag::Equal => { span data-line=(line) { (text) } }
                }
            }
        }
        @if changes.next().is_some() {
            (Tone::Warning.message(format!("Only the first {MAX_LINES} lines of the difference are shown.")))
        }
    }
}

const CONTEXT_LINES: usize = 3;
const MAX_LINES: usize = 5_000;
/// After this time the difference is still correct, but not the shortest.
const MAX_TIME: Duration = Duration::from_millis(500);
