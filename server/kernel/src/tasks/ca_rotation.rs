//! Rotates the cluster CA.
//!
//! `kvctl ca replace` and `kvctl member remove NODE --compromised` start a rotation. Its progress is in the
//! replicated state (`holdfast_core::authority`), so any leader can continue it:
//!
//! 1. *Requested*: the leader creates the next CA, stores its key in its folder, and records the
//!    certificate. If the key is lost before another member has it, the next leader creates another CA.
//! 2. *Distributing*: each node adopts the next CA. Voters request the key over a mutually authenticated
//!    connection and sign their own certificate; other nodes request a certificate from a voter. The node
//!    then has a certificate of each CA (`crate::identity::tls` selects one) and records its progress.
//! 3. *Retired*: an operator with a certificate of the next CA retires the old one. Its certificates are
//!    refused, connections that use them are closed, and the new files replace the old ones.
//!
//! Nodes also recognize each other by public key (`crate::identity::tls::trust`), so a rotation does not
//! wait for a node that is down: it adopts the next CA when it returns. Exception: if a node that joined
//! in the meantime is the leader, the returning node does not know its key, and leadership has to be
//! transferred once to a node that it knows.
//!
//! [`crate::gate::ca_rotation`] describes what clients have to do.

mod adopt;
mod create;

use std::sync::Arc;

use holdfast_core::{Authority, Member, State};

use crate::{context::NodeContext, dir::NodeDir, identity::tls::NodeTls};

/// This node's part in CA rotations.
pub(crate) struct Rotation {
    context: Arc<NodeContext>,
    dir: Arc<NodeDir>,
    tls: NodeTls,
    source: TrustSource,
    lost: create::Lost,
}

/// The part of the state that determines which certificates are trusted.
#[derive(Default, PartialEq)]
struct TrustSource {
    authorities: Vec<Arc<Authority>>,
    members: Vec<Arc<Member>>,
}

impl TrustSource {
    fn of(state: &State) -> Self {
        Self {
            authorities: state.authorities().cloned().collect(),
            members: state.members().cloned().collect(),
        }
    }
}

impl Rotation {
    pub(crate) fn new(context: Arc<NodeContext>, dir: Arc<NodeDir>, tls: NodeTls) -> Self {
        Self {
            context,
            dir,
            tls,
            source: TrustSource::default(),
            lost: create::Lost::default(),
        }
    }

    /// Performs the next step. A failed step is repeated at the next call. Returns whether nothing was left to do.
    pub(crate) async fn advance(&mut self) -> bool {
        let state = self.context.replica.store().view();
        let now = TrustSource::of(&state);
        if now != self.source {
            self.context.trust.follow(&state);
            self.source = now;
        }
        let Some(newest) = state.authorities().next_back().cloned() else {
            return true;
        };
        let result = match newest.certificate.is_empty() {
            true => self.make(&newest).await,
            false if self.context.trust.is_own(&newest.certificate) => return true,
            false => self.take(&state, &newest).await,
        };
        if let Err(why) = result {
            let generation = newest.generation;
            tracing::debug!(generation, %why, "the next CA is not adopted yet");
        }
        false
    }
}
