//! Who this machine is.

use holdfast_client::{Capability, Client};
use holdfast_model::escrow::folder_of;

use super::EscrowError;

/// The name of the agent's identity. Also asks for the rights, because the audit log would record each refused attempt.
pub(super) async fn machine_name(client: &Client) -> Result<String, EscrowError> {
    let access = client.access();
    let own = access.can("", Capability::AdminPolicy, None).await?;
    let identity = own.identity;
    let machine = identity.trim_start_matches("client/");
    for capability in [Capability::Read, Capability::Create] {
        let decision = access
            .can("", capability, Some(folder_of(machine).into()))
            .await?;
        if !decision.allowed {
            return Err(EscrowError::Denied {
                identity,
                capability,
            });
        }
    }
    Ok(machine.to_owned())
}

/// Tells copies of a machine apart. A digest, because the id of a machine is confidential.
pub(super) fn hardware(machine: &str) -> String {
    let text = holdfast_os::machine_id() + machine;
    hex::encode(&blake3::derive_key("holdfast escrow hardware", text.as_bytes())[..8])
}
