//! `override show`: inspects an emergency override.

use std::{path::PathBuf, process::ExitCode, time::SystemTime};

use holdfast_client::Override;
use serde_json::json;

use super::OverrideView;
use crate::{
    convert::{arguments::read_text, time, view::join},
    error::CommandError,
    output::{BAD, GOOD},
    session::Session,
};

/// Show an emergency override, and exit with 1 if it is invalid
///
/// Needs no server, so it does not check whether the signer is an administrator; services do. Shows the names
/// of the fields, not their values.
#[derive(Debug, clap::Args)]
pub(crate) struct Show {
    /// Override file; - reads standard input
    file: PathBuf,
}

impl Show {
    pub(super) fn run(self, session: &Session) -> Result<ExitCode, CommandError> {
        let context = session.own_context()?;
        let text = read_text(&self.file)?;
        let output = &session.output;
        let read = match Override::inspect(&context, &text, SystemTime::now()) {
            Ok(read) => read,
            Err(error) => {
                let problem = error.to_string();
                if session.is_json() {
                    output.json(&json!({ "problem": problem }))?
                } else {
                    output.line(format_args!("{BAD}invalid{BAD:#}: {problem}"))?
                }
                return Ok(ExitCode::FAILURE);
            }
        };
        if session.is_json() {
            output.json(&join(OverrideView::new(&read), json!({ "problem": null })))?;
            return Ok(ExitCode::SUCCESS);
        }
        let until = time::short(read.expires().into());
        let rows = [
            ("prefix", read.prefix().to_owned()),
            ("signer", read.signer().to_owned()),
            ("until", format!("{until} UTC")),
            ("reason", read.reason().to_owned()),
            ("fields", read.fields().join(", ")),
        ];
        output.line(format_args!("{GOOD}valid{GOOD:#}"))?;
        for (name, value) in rows {
            output.line(format_args!("{name:<8}{value}"))?;
        }
        Ok(ExitCode::SUCCESS)
    }
}
