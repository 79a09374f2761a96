//! The options and the output of the commands that publish files.

use std::time::Duration;

use holdfast_app::{App, AppError, Loaded, Outcome, Progress, Published};
use serde_json::json;

use super::{
    attach::report,
    diff::headline,
    revert::{self, Origin},
};
use crate::{convert::duration, error::CommandError, output::Output, session::Session};

/// How a change reaches the nodes.
#[derive(Debug, clap::Args)]
pub(super) struct Publication {
    /// Change all nodes at once, instead of trying the files on one node that runs the service
    #[arg(long)]
    now: bool,

    /// How long the first node must work with the files before the others get them
    #[arg(long, value_name = "DURATION", value_parser = duration::parse_nonzero, default_value = "5s", conflicts_with = "now")]
    wait: Duration,

    /// Restart the service instead of reloading it, also if no file has changed
    #[arg(long)]
    restart: bool,

    /// Note for the history, not encrypted
    #[arg(long, value_name = "TEXT")]
    note: Option<String>,

    /// Name the changes without publishing them
    #[arg(long)]
    dry_run: bool,
}

impl Publication {
    pub(super) fn options(&self) -> holdfast_app::Publication {
        holdfast_app::Publication {
            trial: (!self.now).then_some(self.wait),
            restarts: self.restart,
            note: self.note.clone(),
            is_dry_run: self.dry_run,
            replaces: None,
        }
    }
}

pub(super) fn print(output: &Output, progress: Progress<'_>) {
    match progress {
        Progress::Change(path, before, after) => output.info(headline(path, before, after)),
        Progress::Info(text) => output.info(text),
        Progress::Warning(text) => output.warn(text),
    }
}

/// Reports the result.
pub(super) async fn finish(
    session: &Session,
    app: &App,
    result: Result<Published, AppError>,
    origin: Origin,
) -> Result<(), CommandError> {
    let Published { changed, outcome } = match result {
        Ok(published) => published,
        Err(AppError::Reverted(revert)) => {
            let definition = app.definition().await?;
            for denial in revert::denials(app.name(), &definition, &revert).await {
                session.output.warn(denial);
            }
            let cause = revert::local_cause(app.name(), &definition, &revert).await;
            let message = revert::explain(app, &definition, &revert, &cause, origin);
            return Err(CommandError::failed(message));
        }
        Err(error) => return Err(error.into()),
    };
    let mut result =
        json!({ "app": app.name(), "dry_run": outcome == Outcome::DryRun, "changed": changed });
    if let Outcome::Delivered(loaded) = outcome {
        result["loaded"] = json!(loaded.map(Loaded::as_str));
    }
    report(session, result)
}
