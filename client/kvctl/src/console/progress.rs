//! An action that outlasts its request. A live page shows its steps, and then its result.

use std::sync::Arc;

use maud::{Html, html};
use parking_lot::Mutex;

use super::view::Tone;
use crate::error::CommandError;

#[derive(Clone, Default)]
pub(super) struct Progress(Arc<Mutex<Report>>);

#[derive(Default)]
struct Report {
    steps: Vec<String>,
    warnings: Vec<String>,
    /// `None` while it runs.
    result: Option<Result<(), CommandError>>,
}

impl Progress {
    pub(super) fn step(&self, text: String) {
        self.0.lock().steps.push(text);
    }

    pub(super) fn warn(&self, text: String) {
        let warnings = &mut self.0.lock().warnings;
        if !warnings.contains(&text) {
            warnings.push(text);
        }
    }

    pub(super) fn end(&self, result: Result<(), CommandError>) {
        self.0.lock().result = Some(result);
    }

    pub(super) fn show(&self) -> Html {
        let report = self.0.lock();
        let steps = report.steps.join("\n");
        html! {
            div id="running" {
                @match &report.result {
                    None => (Tone::Neutral.message(format!("In progress. It continues if you leave this page.\n{steps}"))),
                    Some(Ok(())) => (Tone::Good.message(steps)),
                    Some(Err(error)) => (Tone::Bad.message(error.for_console())),
                }
                @for warning in &report.warnings { (Tone::Warning.message(warning)) }
            }
        }
    }
}
