//! The output at the end of a migration.

use serde_json::json;

use super::{comparison::Comparison, writer::Counts};
use crate::{convert::text::count, error::CommandError, session::Session};

pub(super) struct Summary {
    pub(super) comparison: Comparison,
    /// The writes of the whole run.
    pub(super) writes: Counts,
    /// Whether Holdfast had all changes of etcd at the end.
    pub(super) up_to_date: bool,
    pub(super) dry_run: bool,
}

impl Summary {
    pub(super) fn dry_run(comparison: Comparison) -> Self {
        Self {
            writes: comparison.differences,
            up_to_date: comparison.is_equal(),
            dry_run: true,
            comparison,
        }
    }

    pub(super) fn show(&self, session: &Session) -> Result<(), CommandError> {
        warn_about_leases(session, &self.comparison);
        if session.is_json() {
            return session.output.json(&self.to_json());
        }
        let Comparison {
            revision,
            keys,
            excluded,
            kept,
            ..
        } = self.comparison;
        let Counts {
            added,
            changed,
            deleted,
        } = self.writes;
        session.output.line(format_args!(
            "{} at etcd revision {revision}: {added} added, {changed} changed, {deleted} deleted; {excluded} \
             excluded, {kept} only in Holdfast",
            count(keys, "key")
        ))?;
        session.output.line(if self.dry_run {
            "dry run, nothing was written"
        } else if !self.up_to_date {
            "keys have changed since that revision; run the import again before you switch"
        } else if self.comparison.leases.is_empty() {
            "Holdfast is up to date: it is safe to switch if the clients of etcd are stopped"
        } else {
            "Holdfast is up to date except for the keys with leases: stop their owners before you switch"
        })
    }

    fn to_json(&self) -> serde_json::Value {
        let leases = self.comparison.leases.iter().map(|(id, keys)| {
            json!({ "id": format!("{id:016x}"), "keys": keys.count, "first_key": keys.first })
        });
        json!({
            "dry_run": self.dry_run,
            "etcd_revision": self.comparison.revision,
            "up_to_date": self.up_to_date,
            "keys": self.comparison.keys,
            "added": self.writes.added,
            "changed": self.writes.changed,
            "deleted": self.writes.deleted,
            "excluded": self.comparison.excluded,
            "kept": self.comparison.kept,
            "leases": leases.collect::<Vec<_>>(),
        })
    }
}

pub(super) fn warn_about_leases(session: &Session, comparison: &Comparison) {
    let leases = &comparison.leases;
    for (id, keys) in leases.iter().take(MAX_SHOWN_LEASES) {
        let others = match keys.count {
            1 => String::new(),
            all => format!(" and {} more", all - 1),
        };
        session.output.warn(format_args!(
            "not copied because of lease {id:016x}: {}{others}",
            keys.first
        ));
    }
    if leases.len() > MAX_SHOWN_LEASES {
        session.output.warn(format_args!(
            "there are {} such leases; -o json lists all of them",
            leases.len()
        ));
    }
}

const MAX_SHOWN_LEASES: usize = 20;
