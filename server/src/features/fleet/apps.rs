//! Findings about the agents of apps. They name the app and its commands, and none of its keys.

use bytes::Bytes;
use holdfast_core::{ReportKey, State};
use holdfast_model::{
    app::{AppName, Definition},
    certificate::CertificateName,
    finding::AGENTS,
};

use super::{
    problems::{HOOK_FAILED, NOT_SERVED, REFUSED, REJECTED, SILENT, UNHEALTHY},
    revisions,
    undo::Undo,
};
use crate::features::apps;

/// The agent of an app on one node.
pub(super) struct Agent<'a> {
    app: AppName,
    pub(super) node: &'a str,
}

impl<'a> Agent<'a> {
    /// The sender of a report about the files of its app, about a certificate, or about itself.
    pub(super) fn of(state: &State, key: &'a ReportKey) -> Option<Self> {
        let (app, node) = AppName::of_agent(&key.identity)?;
        state.get(app.definition_key().as_bytes())?;
        let is_its_work = key.prefix == app.prefix()
            || key.prefix == AGENTS
            || key.prefix.starts_with(CertificateName::PREFIX.as_bytes());
        is_its_work.then_some(Self { app, node })
    }

    /// The prefix under which its problem is listed. Only the certificate's own commands repair a certificate.
    pub(super) fn subject(&self, id: &str, key: &ReportKey) -> Bytes {
        match id {
            NOT_SERVED => key.prefix.clone(),
            _ => self.app.prefix().into(),
        }
    }
}

pub(super) fn solution(state: &State, id: &str, app: &AppName, undo: Option<&Undo>) -> String {
    let definition = apps::definition(state, app).and_then(Result::ok);
    match (id, undo, definition) {
        (REJECTED, Some(undo), _) if undo.lacks_secret => format!(
            "kvctl app push {app} --force # on a node with correct files; a rollback would need a file that was destroyed"
        ),
        // The service may have saved settings between that revision and the mistake.
        (REJECTED, Some(undo), definition) => format!(
            "kvctl app rollback {app} --to {} # undoes all later changes and saves; `kvctl app history {app}` has the revisions in between{}",
            revisions::listed(state, app, undo.revision),
            definition
                .and_then(|it| retry(state, app, &it))
                .unwrap_or_default()
        ),
        (SILENT | REFUSED, ..) => format!(
            "kvctl app attach {app} # on each of these nodes; for a machine that is gone for good: kvctl app detach {app} --lost NODE"
        ),
        (HOOK_FAILED | UNHEALTHY, _, Some(definition)) => format!(
            "{} # on that node; then correct the cause, or undo a change with: kvctl app rollback {app}",
            definition.log_command(app)
        ),
        _ => format!("kvctl app status {app}"),
    }
}

/// An outage with another cause may end while the agent tries earlier files.
fn retry(state: &State, app: &AppName, definition: &Definition) -> Option<String> {
    let newest = state.get(app.manifest_key().as_bytes())?.meta.revision;
    definition.can_restart().then(|| {
        format!(
            "; if the files were not the cause: kvctl app rollback {app} --to {newest} --restart"
        )
    })
}
