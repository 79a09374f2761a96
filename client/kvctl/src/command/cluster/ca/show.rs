//! `ca show`: the cluster CA and the progress of its replacement.

use holdfast_client::{Member, Rotation, Timestamp, certificates::CertificateChain};
use serde_json::json;

use super::rotation::rotation_json;
use crate::{convert::time, error::CommandError, session::Session};

/// Show the cluster CA and, while it is being replaced, who has certificates of the new one
#[derive(Debug, clap::Args)]
pub(crate) struct Show {}

impl Show {
    pub(crate) async fn run(self, session: &Session) -> Result<(), CommandError> {
        let client = session.connect().await?;
        let ca = client.cluster().ca().await?;
        let chain = CertificateChain::from_pem(ca.certificate.as_bytes())
            .map_err(|error| CommandError::failed(error.to_string()))?;
        let info = chain.info();
        let [from, until] = [info.not_before, info.not_after].map(Timestamp::from);
        let output = &session.output;
        if session.is_json() {
            return output.json(&json!({
                "subject": info.subject,
                "sha256": info.fingerprint,
                "valid_from": from,
                "expires_at": until,
                "rotation": ca.rotation.as_ref().map(rotation_json),
            }));
        }
        output.line(format_args!("subject      {}", info.subject))?;
        output.line(format_args!("SHA-256      {}", info.fingerprint))?;
        output.line(format_args!("valid until  {} UTC", time::short(until)))?;
        let Some(rotation) = &ca.rotation else {
            return Ok(());
        };
        output.line("")?;
        output.line(format_args!(
            "CA {} is replacing it, as {} requested at {} UTC. To continue: `kvctl ca replace`",
            rotation.generation,
            rotation.asked_by,
            time::short(rotation.asked_at)
        ))?;
        let members = client.cluster().member_list().await?.members;
        let rows = members.iter().map(|member| node_row(member, rotation));
        output.rows(["NODE", "CERTIFICATE"], rows.collect())?;
        if !rotation.clients_to_renew.is_empty() {
            output.line("Clients with certificates of the old CA:")?;
        }
        let mut clients = rotation.clients_to_renew.iter();
        clients.try_for_each(|name| output.line(format_args!("  {name}")))
    }
}

fn node_row(member: &Member, rotation: &Rotation) -> [String; 2] {
    let certificate = match rotation.taken.contains(&member.id) {
        true => "new CA",
        false if rotation.away.contains(&member.id) => "old CA; it does not respond",
        false => "old CA",
    };
    [member.name.clone(), certificate.to_owned()]
}
