//! Safe changes: schemas, rollouts and proposals.
//!
//! Each has its rules, which [`admission`](crate::admission) calls for every write, and its findings. Their keys and
//! formats are in [`holdfast_model`].

pub(crate) mod proposals;
pub(crate) mod rollouts;
pub(crate) mod schemas;

use holdfast_core::{Entry, State};
use holdfast_model::{finding::Severity, record::Violation};
use holdfast_proto::{Key, Timestamp, limits};

use crate::context::{
    NodeContext,
    findings::{Finding, Visibility},
};

/// Invalid records, reverted rollouts and changes without approval.
pub(crate) fn findings(context: &NodeContext, state: &State, now: Timestamp) -> Vec<Finding> {
    let mut findings = schemas::findings(context);
    findings.extend(rollouts::findings(state, now));
    findings.extend(proposals::findings(state, now));
    findings.extend(crate::features::alerts::rules::findings(
        &context.keys,
        state,
    ));
    findings
}

/// The finding for a record that an earlier release has stored, or whose author has lost a right.
pub(crate) fn invalid_record(key: &Key, why: &Violation) -> Finding {
    let description = format!("the record {key} has no effect: {why}");
    let solution = format!("kvctl delete {}", quoted(&key.to_string()));
    let finding = Finding::new(
        "record-invalid",
        Severity::Warning,
        key.to_string(),
        description,
        solution,
    );
    finding.visible_to(Visibility::Prefix(key.to_bytes()))
}

/// A word for the shell. Users choose the names in the commands of findings.
fn quoted(word: &str) -> String {
    let is_plain =
        |character: char| character.is_ascii_alphanumeric() || "/._-".contains(character);
    match !word.is_empty() && word.chars().all(is_plain) {
        true => word.to_owned(),
        false => format!(
            "'{}'",
            word.replace('\'', r"'\''").replace(char::is_control, "?")
        ),
    }
}

/// Appends a remark to a note, which is shortened if both do not fit.
fn with_remark(note: &str, remark: &str) -> String {
    let separator = if note.is_empty() { "" } else { "; " };
    let room = limits::NOTE_BYTES.saturating_sub(separator.len() + remark.len());
    format!(
        "{}{separator}{remark}",
        &note[..note.floor_char_boundary(room)]
    )
}

/// The text of a record; empty if its value has none.
fn text(entry: &Entry) -> &str {
    entry.value.as_str().unwrap_or_default()
}

/// Whether a finding about an event still lasts.
fn is_recent(state: &State, entry: &Entry, now: Timestamp) -> bool {
    now.millis_since(state.corrected_time(entry.meta.at)) < 24 * 60 * 60 * 1_000
}
