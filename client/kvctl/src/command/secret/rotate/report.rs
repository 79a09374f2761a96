//! Says what a rotation waits for, and on what evidence it has ended the old login.

use std::time::Duration;

use holdfast_client::{
    Key,
    rotation::{Outcome, Presence, Progress, Reader, Wait},
};
use serde_json::json;

use crate::{
    convert::{
        duration,
        text::count,
        view::{KeyView, join},
    },
    error::CommandError,
    output::Output,
    session::Session,
};

pub(super) fn outcome(session: &Session, key: &Key, outcome: &Outcome) -> Result<(), CommandError> {
    let output = &session.output;
    if session.is_json() {
        return output.json(&join(KeyView::new(key), to_json(outcome)));
    }
    match outcome {
        Outcome::Rotated { readers, .. } => {
            if let Some(readers) = readers {
                show_evidence(output, readers);
            }
            output.info(format_args!(
                "{key} is rotated, and no older password is left"
            ));
        }
        Outcome::Cancelled => output.info(format_args!("{key} has its old login again")),
        Outcome::NotDue(left) => output.info(format_args!(
            "{key} is not due for {}",
            duration::show(in_seconds(*left))
        )),
        _ => {}
    }
    Ok(())
}

pub(super) fn waiting(wait: &Wait) -> String {
    match wait {
        Wait::Readers(readers) => format!("waiting for {}", names(readers.iter(), delay)),
        Wait::Overlap(left) => format!(
            "waiting {} for the end of the overlap",
            duration::show(in_seconds(*left))
        ),
        Wait::InUse => "waiting until the old login is no longer in use".to_owned(),
        _ => "waiting for another command that changes this login".to_owned(),
    }
}

fn show_evidence(output: &Output, readers: &[Reader]) {
    if readers.is_empty() {
        output.notice("no reader reports on this key, so only the overlap and the program have protected its users");
    }
    let label_of = |reader: &Reader| match (reader.presence, reader.progress) {
        (Presence::Revoked, _) => REVOKED,
        (_, Progress::Healthy) => HEALTHY,
        (_, Progress::Loaded) => LOADED,
        _ => AWAITED,
    };
    for label in [HEALTHY, LOADED, AWAITED, REVOKED] {
        let mut members = readers.iter().filter(|it| label_of(it) == label).peekable();
        if members.peek().is_some() {
            output.info(format_args!("{label}: {}", names(members, |_| "")));
        }
    }
}

fn delay(reader: &Reader) -> &'static str {
    match (reader.presence, reader.progress) {
        (Presence::Silent, _) => " (silent; `kvctl fleet forget` removes one that is gone)",
        (_, Progress::Rejected) => " (has rejected the new login)",
        _ => "",
    }
}

fn names<'a>(
    readers: impl Iterator<Item = &'a Reader>,
    remark: fn(&Reader) -> &'static str,
) -> String {
    let (mut names, mut others) = (Vec::new(), 0);
    for reader in readers {
        match &reader.name {
            Some(name) if names.len() < MAX_NAMED => {
                names.push(format!("{name}{}", remark(reader)))
            }
            _ => others += 1,
        }
    }
    if others > 0 {
        let noun = if names.is_empty() {
            "reader"
        } else {
            "other reader"
        };
        names.push(count(others, noun));
    }
    names.join(", ")
}

fn to_json(outcome: &Outcome) -> serde_json::Value {
    let (result, readers) = match outcome {
        Outcome::Rotated { readers, .. } => ("rotated", readers.as_deref().unwrap_or_default()),
        Outcome::Cancelled => ("cancelled", &[][..]),
        Outcome::NotDue(_) => ("not_due", &[][..]),
        Outcome::Waiting(Wait::Readers(readers)) => ("waiting", &readers[..]),
        _ => ("waiting", &[][..]),
    };
    let word = |value: &dyn std::fmt::Debug| format!("{value:?}").to_lowercase();
    let readers = readers.iter().map(|reader| {
        json!({ "name": reader.name, "progress": word(&reader.progress), "presence": word(&reader.presence) })
    });
    json!({ "result": result, "readers": Vec::from_iter(readers) })
}

fn in_seconds(time: Duration) -> Duration {
    Duration::from_secs(time.as_secs() + u64::from(time.subsec_nanos() > 0))
}

const MAX_NAMED: usize = 20;
const HEALTHY: &str = "loaded it and passed a health check";
const LOADED: &str = "loaded it, without a health check";
const AWAITED: &str = "did not have it yet";
const REVOKED: &str = "revoked, and not waited for";
