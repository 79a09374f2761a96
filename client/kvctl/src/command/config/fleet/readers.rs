//! The readers of a key, and whether each has loaded its value.

use holdfast_client::admin::{KeyReader, KeyReaders, Presence, Progress, Reader};
use serde_json::{Value as Json, json};

use super::show::{HEADINGS, entry_json, row};
use crate::{convert::text::count, error::CommandError, session::Session};

pub(super) fn show(session: &Session, key: &str, all: &KeyReaders) -> Result<(), CommandError> {
    let output = &session.output;
    if session.is_json() {
        return output.json(&readers_json(all));
    }
    if all.readers.is_empty() {
        output.info(format_args!(
            "no reader of {key} reports; agents and services that use the SDK report automatically, scripts do not"
        ));
        return Ok(());
    }
    let rows = all.readers.iter().map(|one| match &one.entry {
        Some(entry) => row(state(&one.reader), entry),
        None => [state(&one.reader), UNLISTED, "", "", "", "", ""].map(str::to_owned),
    });
    output.rows(HEADINGS, rows.collect())?;
    output.info(summary(key, all));
    Ok(())
}

/// The words of the list of reports, but only about this value.
fn state(reader: &Reader) -> &'static str {
    match (reader.presence, reader.progress) {
        (Presence::Revoked, _) => "revoked",
        (_, Progress::Loaded | Progress::Healthy) => "applied",
        (Presence::Silent, _) => "stale",
        (_, Progress::Rejected) => "rejected",
        (_, Progress::Pending) => "pending",
    }
}

fn summary(key: &str, all: &KeyReaders) -> String {
    let readers = all.readers.iter().map(|one| &one.reader);
    let counted = Vec::from_iter(readers.filter(|it| it.presence != Presence::Revoked));
    let loaded = counted.iter().filter(|it| it.progress.has_loaded());
    let healthy = counted.iter().filter(|it| it.progress == Progress::Healthy);
    format!(
        "revision {} of {key} is loaded by {} of {}, {} of them with a health check or probe",
        all.written,
        loaded.count(),
        count(counted.len() as u64, "reader"),
        healthy.count()
    )
}

fn readers_json(all: &KeyReaders) -> Json {
    let reports = all.readers.iter().filter_map(|one| one.entry.as_ref());
    let reader = |KeyReader { reader, .. }: &KeyReader| {
        json!({
            "name": reader.name,
            "standing": state(reader),
            "awaited": reader.is_awaited(),
            "healthy": reader.progress == Progress::Healthy,
        })
    };
    json!({
        "revision": all.revision,
        "now": all.now,
        "reports": Vec::from_iter(reports.map(entry_json)),
        "written": all.written,
        "readers": Vec::from_iter(all.readers.iter().map(reader)),
    })
}

const UNLISTED: &str = "(you may not list it)";
