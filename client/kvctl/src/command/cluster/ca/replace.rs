//! `ca replace`: a planned replacement of the cluster CA.

use super::rotation;
use crate::{error::CommandError, prompt, session::Session};

/// Replace the cluster CA while the cluster works, and renew the certificate of this context
///
/// Nodes, kvagent, kvctl and the SDK get certificates of the new CA by themselves. Other clients, such as those of etcd,
/// need a new one (`kvctl identity issue`). The old CA is retired when no client needs it any more.
/// Repeat the command to continue after an interruption, also if `kvctl member remove --compromised` was interrupted.
#[derive(Debug, clap::Args)]
pub(crate) struct Replace {
    /// Retire the old CA even if other clients still use certificates of it
    #[arg(long)]
    cut_off_clients: bool,
    /// Do not ask for confirmation
    #[arg(long)]
    yes: bool,
}

impl Replace {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let file = rotation::context_file(session)?;
        let client = session.connect().await?;
        let is_continued = client.cluster().ca().await?.rotation.is_some();
        prompt::confirm_unless(
            self.yes || is_continued,
            "This replaces the cluster CA; clients that do not follow by themselves will need a new certificate. Continue?",
        )?;
        let patient = client.with_timeout(rotation::timeout(session));
        let mut started = patient.cluster().replace_ca().await?;
        if started.retired_at.is_some() {
            session.output.info(
                "the CA was replaced within the last hour, so it was not replaced again; this is the result",
            );
        }
        if !self.cut_off_clients {
            rotation::wait_for_clients(&client, &mut started).await?;
        }
        let ended = rotation::complete(
            session,
            &client,
            file.as_deref(),
            started,
            self.cut_off_clients,
        )
        .await?;
        if session.is_json() {
            session.output.json(&ended.json())?;
        } else {
            let mut lines = ended.lines("the previous one").into_iter();
            lines.try_for_each(|line| session.output.line(line))?;
        }
        ended.check()
    }
}
