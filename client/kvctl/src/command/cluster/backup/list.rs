//! `backup list`: the backups of all members.

use serde_json::json;

use super::BackupView;
use crate::{
    convert::{arguments::only_named, text::size, time},
    error::CommandError,
    session::Session,
};

/// List the backups of all members, newest first
#[derive(Debug, clap::Args)]
pub(crate) struct List {
    /// Only this backup [default: all]
    name: Option<String>,
}

impl List {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let mut all = client.backups().list().await?;
        all.backups = only_named("backup", all.backups, self.name.as_deref(), |one| &one.name)?;
        if session.is_json() {
            return session.output.json(&json!({
                "backups": all.backups.iter().map(BackupView::new).collect::<Vec<_>>(),
                "problems": all.problems,
            }));
        }
        let readable = all.backups.iter().filter(|one| one.problem.is_empty());
        let rows = readable.map(|backup| {
            [
                backup.member_name.clone(),
                backup.name.clone(),
                time::short(backup.at),
                backup.revision.to_string(),
                backup.keys.to_string(),
                size(backup.bytes, "bytes"),
                if backup.sealed {
                    "encrypted"
                } else {
                    "plaintext"
                }
                .to_owned(),
                match (backup.cluster == all.cluster, backup.scheduled) {
                    (false, _) => "other cluster",
                    (true, true) => "scheduled",
                    (true, false) => "manual",
                }
                .to_owned(),
            ]
        });
        session.output.rows(HEADINGS, rows.collect())?;
        for backup in all.backups.iter().filter(|one| !one.problem.is_empty()) {
            let (member, problem) = (&backup.member_name, &backup.problem);
            session.output.warn(format_args!("{member}: {problem}"));
        }
        for backup in &all.backups {
            if let Some(why) = &backup.failed_test {
                let (member, name) = (&backup.member_name, &backup.name);
                session
                    .output
                    .warn(format_args!("{member}: a test of {name} has failed: {why}"));
            }
        }
        for problem in &all.problems {
            session.output.warn(problem);
        }
        Ok(())
    }
}

const HEADINGS: [&str; 8] = [
    "NODE",
    "NAME",
    "CREATED (UTC)",
    "REVISION",
    "KEYS",
    "SIZE",
    "CONTENT",
    "ORIGIN",
];
