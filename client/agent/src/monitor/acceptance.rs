//! Whether the cluster accepts the agent's identity.
//!
//! A mirror cannot tell a revocation from a missing right. So the agent asks for the status of the nodes, which needs
//! neither a right nor a quorum. Silence changes nothing, because the agent is meant to outlast an outage.

use std::{sync::Arc, time::Duration};

use holdfast_client::{Client, ReadError};
use tokio::sync::watch;

use crate::values::MirrorPool;

/// The last word of the nodes about the agent's identity.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Acceptance {
    NotAsked,
    /// A node has accepted the identity, or none has answered yet.
    NotRefused,
    Revoked,
    /// Every node that answers rejects the certificate, or is not trusted.
    Untrusted,
}

impl Acceptance {
    /// Why the agent is not ready. Contains no names and addresses.
    pub(super) fn problem(self) -> Option<&'static str> {
        match self {
            Self::NotAsked => Some("the agent has not asked the cluster yet"),
            Self::NotRefused => None,
            Self::Revoked => Some(
                "the agent's identity or its certificate was revoked, so the agent gets no changes; give it a new identity",
            ),
            Self::Untrusted => Some(
                "no server accepts the agent's certificate, so the agent gets no changes; it has expired, or is of a retired \
                 CA or another cluster; unless it is renewed by itself, give the agent a new identity",
            ),
        }
    }

    /// Keeps `acceptance` current.
    pub(super) async fn follow(mirrors: Arc<MirrorPool>, acceptance: watch::Sender<Self>) {
        loop {
            let before = *acceptance.borrow();
            // Saves the nodes a request from every agent that works.
            let now = if mirrors.is_confirmed_within(MAX_AGE) && before == Self::NotRefused {
                before
            } else {
                before.after(&refusals(mirrors.client()).await)
            };
            if let Some(problem) = now.problem().filter(|_| now != before) {
                tracing::warn!(problem, "the agent is not ready");
            }
            acceptance.send_replace(now);
            tokio::time::sleep(INTERVAL).await;
        }
    }

    /// `refusals` has `None` for each node that has accepted the identity.
    fn after(self, refusals: &[Option<ReadError>]) -> Self {
        let any = |is: fn(&ReadError) -> bool| refusals.iter().flatten().any(is);
        // A node denies only what a majority has confirmed, while one that lags may still accept.
        if any(|error| matches!(error, ReadError::Denied { .. })) {
            Self::Revoked
        } else if refusals.iter().any(Option::is_none) {
            Self::NotRefused
        } else if any(|error| matches!(error, ReadError::Unauthorized { .. })) {
            Self::Untrusted
        } else if self == Self::NotAsked {
            Self::NotRefused
        } else {
            self
        }
    }
}

async fn refusals(client: &Client) -> Vec<Option<ReadError>> {
    let answers = client.cluster().status_each().await;
    Vec::from_iter(answers.into_iter().map(|(_, answer)| answer.err()))
}

const INTERVAL: Duration = Duration::from_secs(2);
/// Several checks of a mirror.
const MAX_AGE: Duration = Duration::from_secs(6);

#[cfg(test)]
mod tests {
    use super::{Acceptance::*, *};

    #[test]
    fn a_revocation_outweighs_an_acceptance_which_outweighs_a_stranger_and_silence() {
        let message = String::new;
        let denied = Some(ReadError::Denied { message: message() });
        let stranger = Some(ReadError::Unauthorized { message: message() });
        let silent = Some(ReadError::Unreachable {
            waited: Duration::ZERO,
            last: message(),
        });
        let answers = [denied, None, stranger, silent];
        for before in [NotAsked, NotRefused, Revoked, Untrusted] {
            assert_eq!(before.after(&answers), Revoked);
            assert_eq!(before.after(&answers[1..]), NotRefused);
            assert_eq!(before.after(&answers[2..]), Untrusted);
        }
        for before in [NotRefused, Revoked, Untrusted] {
            assert_eq!(before.after(&answers[3..]), before);
        }
        assert_eq!(NotAsked.after(&answers[3..]), NotRefused);
    }
}
