//! `member remove --compromised`: removes a member and replaces the cluster CA.

use holdfast_client::Client;
use serde_json::json;

use super::{
    super::{ca::rotation, find_member},
    removal::{self, RemovalView},
};
use crate::{convert::view::join, error::CommandError, session::Session};

/// Removes the member with this name or id and rotates the CA.
pub(super) async fn remove(
    session: &Session,
    client: &Client,
    named: &str,
    skip_confirmation: bool,
    cut_off_clients: bool,
) -> Result<(), CommandError> {
    let file = rotation::context_file(session)?;
    let (member, _) = find_member::resolve_for_removal(client, named).await?;
    removal::confirm_unless(skip_confirmation, &member)?;
    let patient = client.with_timeout(rotation::timeout(session));
    let removed = patient.cluster().remove_compromised(member.id).await?;
    let ended = rotation::complete(
        session,
        client,
        file.as_deref(),
        removed.rotation,
        cut_off_clients,
    )
    .await?;
    if session.is_json() {
        let rotation = json!({ "rotation": ended.json() });
        let report = match &removed.removal {
            Some(report) => join(RemovalView::new(report), rotation),
            None => join(json!({ "id": member.id.0 }), rotation),
        };
        session.output.json(&report)?;
    } else {
        let report = removed.removal.as_ref().map(removal::lines);
        let lines = report.into_iter().flatten();
        lines
            .chain(ended.lines("the CA whose key the removed member may have had"))
            .try_for_each(|line| session.output.line(line))?;
    }
    ended.check()
}
