//! What an import changes, as text and as JSON.

use holdfast_client::formats::{Change, ImportPlan, Imported};
use serde_json::{Value as Json, json};

use super::{super::diff, draft::Decided};
use crate::{
    convert::{
        text::count,
        view::{KeyView, ValueView, join},
    },
    error::CommandError,
    output::Output,
    session::Session,
};

/// An import that was made or, without `done`, planned.
pub(super) struct Report<'a> {
    pub(super) import: &'a Decided,
    pub(super) done: Option<Imported>,
}

impl Report<'_> {
    pub(super) fn show(&self, session: &Session) -> Result<(), CommandError> {
        let output = &session.output;
        if session.is_json() {
            return output.json(&self.to_json());
        }
        if self.done.is_none() {
            show_changes(output, &self.import.plan)?;
            for key in &self.import.secrets {
                output.line(format_args!("{key}: encrypted as a secret"))?;
            }
        }
        let ChangeCounts {
            added,
            changed,
            deleted,
        } = ChangeCounts::of(self.import.plan.changes());
        let mut counts = format!(
            "{added} added, {changed} changed, {deleted} deleted, {} unchanged",
            self.import.unchanged
        );
        if !self.import.secrets.is_empty() {
            counts.push_str(&format!(", {} encrypted", self.import.secrets.len()));
        }
        output.info(match self.done {
            None => format!("dry run, nothing was written: {counts}"),
            Some(Imported {
                revision: Some(revision),
                written: 0,
                deleted: 0,
            }) => {
                format!(
                    "only the dialect or the root was written ({counts}) at revision {revision}"
                )
            }
            Some(Imported {
                revision: Some(revision),
                ..
            }) => {
                let keys = self.import.keys();
                let keys = count(keys as u64, "key");
                format!("{keys} written ({counts}) at revision {revision}")
            }
            Some(_) => format!("nothing to write ({counts})"),
        });
        Ok(())
    }

    fn to_json(&self) -> Json {
        let ChangeCounts {
            added,
            changed,
            deleted,
        } = ChangeCounts::of(self.import.plan.changes());
        let changes = self.import.plan.changes().iter().map(|change| {
            let sides = json!({
                "before": change.before.as_ref().map(|before| ValueView::new(&before.value)),
                "after": change.after.as_ref().map(ValueView::new),
            });
            join(KeyView::new(&change.key), sides)
        });
        let secrets = self.import.secrets.iter().map(KeyView::new);
        json!({
            "prefix": self.import.prefix,
            "dry_run": self.done.is_none(),
            "revision": self.done.and_then(|done| done.revision),
            "batches": self.import.plan.revisions(),
            "added": added,
            "changed": changed,
            "deleted": deleted,
            "unchanged": self.import.unchanged,
            "changes": changes.collect::<Vec<_>>(),
            "secrets": secrets.collect::<Vec<_>>(),
        })
    }
}

fn show_changes(output: &Output, plan: &ImportPlan) -> Result<(), CommandError> {
    plan.changes().iter().try_for_each(|change| {
        let before = change.before.as_ref().map(|before| &before.value);
        diff::show(output, &change.key, before, change.after.as_ref())
    })
}

/// Number of keys by kind of change.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct ChangeCounts {
    pub(crate) added: usize,
    pub(crate) changed: usize,
    pub(crate) deleted: usize,
}

impl ChangeCounts {
    pub(crate) fn of(changes: &[Change]) -> Self {
        let mut counts = Self::default();
        for change in changes {
            match (&change.before, &change.after) {
                (None, _) => counts.added += 1,
                (Some(_), Some(_)) => counts.changed += 1,
                (Some(_), None) => counts.deleted += 1,
            }
        }
        counts
    }
}

#[cfg(test)]
mod tests {
    use holdfast_client::{
        Key,
        formats::{self, Format},
    };

    use super::*;

    #[test]
    fn import_json_has_the_documented_structure() {
        let document = formats::read(b"A=1\n", Format::Env).unwrap();
        let plan = ImportPlan::new(&document, "p", []).unwrap();
        let report = Report {
            import: &Decided {
                prefix: "p/".to_owned(),
                plan,
                secrets: vec![Key::try_from("p/B").unwrap()],
                unchanged: 0,
            },
            done: None,
        };
        assert_eq!(
            report.to_json().to_string(),
            r#"{"prefix":"p/","dry_run":true,"revision":null,"batches":1,"added":1,"changed":0,"deleted":0,"unchanged":0,"changes":[{"key":"p/A","before":null,"after":{"type":"integer","value":1}}],"secrets":[{"key":"p/B"}]}"#
        );
    }
}
