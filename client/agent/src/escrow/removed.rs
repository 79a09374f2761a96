//! Tells the cluster about secrets whose table was removed from the settings. Nothing checks or replaces them any more.

use holdfast_client::Client;
use holdfast_model::escrow::{self, RECORDS};
use holdfast_proto::v1;

use super::{EscrowError, MAX_INTERVAL, identity, record::RecordFile};
use crate::settings::Settings;

/// Reports each of them once, and then drops its record.
pub(super) fn report(client: &Client, settings: &Settings) -> impl Future<Output = ()> + use<> {
    let mut names = RecordFile::names(&settings.state);
    names.retain(|name| settings.escrow.iter().all(|table| table.name != *name));
    let (client, state, host) = (
        client.clone(),
        settings.state.clone(),
        settings.node.clone(),
    );
    async move {
        for name in names {
            let file = RecordFile::new(&state, &name);
            while let Err(error) = report_one(&client, &file, &host).await {
                tracing::warn!(name, %error, "the cluster does not know that a secret is no longer checked");
                if !error.is_outage() {
                    break;
                }
                tokio::time::sleep(MAX_INTERVAL).await;
            }
        }
    }
}

async fn report_one(client: &Client, file: &RecordFile, host: &str) -> Result<(), EscrowError> {
    let record = file.load().await.unwrap_or_default();
    if let Some([machine, name, id]) = escrow::parts(record.key.as_bytes()) {
        let request = v1::EscrowCheckInRequest {
            name: name.to_owned(),
            id: id.to_owned(),
            previous_id: record.previous_id.clone(),
            problem: format!(
                "the agent has no table for {name} any more; add it again, or delete escrow/{machine}/{name}/ and \
                 {RECORDS}{machine}"
            ),
            host: host.to_owned(),
            previous_host: record.host.clone(),
            hardware: identity::hardware(machine),
            ..v1::EscrowCheckInRequest::default()
        };
        client.escrow().check_in(&request).await?;
    }
    Ok(file.remove()?)
}
