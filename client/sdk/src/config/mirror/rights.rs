//! Notices that a mirror has lost the right to its secrets. Its watch does not, since it needs only the right to read.

use std::time::Duration;

use holdfast_proto::KeyRange;

use super::Shared;
use crate::{Capability, Client, ReadError};

/// Asks regularly. Never returns.
pub(super) async fn follow(client: &Client, shared: &Shared) {
    // The agent holds the rights, and asks for itself.
    if client.uses_agent() {
        return std::future::pending().await;
    }
    loop {
        tokio::time::sleep(INTERVAL).await;
        // Only a server begins or ends a denial.
        let Ok(lost) = lost(client, shared).await else {
            continue;
        };
        if std::mem::replace(&mut *shared.lost_right.lock(), lost.clone()) != lost {
            lost.inspect(|problem| tracing::warn!(problem, "the mirror has lost a right"));
            shared.secrets_checked.send_replace(());
        }
    }
}

async fn lost(client: &Client, shared: &Shared) -> Result<Option<String>, ReadError> {
    let (secrets, access) = (shared.secrets.load_full(), client.access());
    let (Some((first, _)), Some((last, _))) = (secrets.get_min(), secrets.get_max()) else {
        return Ok(None);
    };
    let all = KeyRange::between(
        first.to_bytes(),
        Some([last.as_bytes(), b"\0"].concat().into()),
    );
    let parts = access.allowed(Capability::Reveal, all).await?;
    let outside = secrets
        .keys()
        .find(|key| !parts.iter().any(|part| part.contains(key.as_bytes())));
    let Some(key) = outside else {
        return Ok(None);
    };
    // Earlier releases do not name the parts.
    let allowed = access
        .allowed(Capability::Reveal, KeyRange::single(key))
        .await?;
    Ok(allowed.is_empty().then(|| {
        format!("this identity may no longer reveal {key}; give its role the right again (`kvctl role set`)")
    }))
}

const INTERVAL: Duration = Duration::from_secs(4);
