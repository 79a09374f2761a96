//! The writes of the leader's steps.

use std::{sync::Arc, time::Instant};

use holdfast_core::State;
use holdfast_kernel::{admission::Actor, context::NodeContext};
use holdfast_model::certificate::{CertificateName, CertificatePart as Part};
use holdfast_proto::{Revision, Value};
use tonic::Status;

use super::TIMEOUT;
use crate::features::certificates::{
    change::{Change, Origin},
    stored,
};

/// `None` if someone else has changed the certificate, so that nothing was written.
pub(super) async fn commit(
    context: &Arc<NodeContext>,
    name: &CertificateName,
    change: &Change,
    note: &str,
) -> Result<Option<Revision>, Status> {
    for warning in &change.warnings {
        tracing::warn!(certificate = %name, warning, "a renewed certificate differs from the previous one");
    }
    let origin = Origin {
        request: None,
        actor: Actor::Node(context.author()),
        note: note.to_owned(),
    };
    change
        .commit(context, &origin, Instant::now() + TIMEOUT)
        .await
}

/// Stores why a renewal failed, for `kvctl status` and `kvctl certificate show`, unless the certificate has changed since `state`.
pub(super) async fn report(
    context: &Arc<NodeContext>,
    state: State,
    name: &CertificateName,
    why: String,
) {
    tracing::warn!(certificate = %name, %why, "could not renew a certificate");
    let key = name.key(Part::Problem);
    let is_deleted = state.get(name.key(Part::Settings).as_bytes()).is_none();
    if is_deleted || stored::text(&state, &key).as_ref() == Some(&why) {
        return;
    }
    let mut change = Change::new(&state, name);
    change.put(key, Value::Text(why));
    if let Err(status) = commit(context, name, &change, NOT_RENEWED).await {
        tracing::debug!(%status, "could not store why a renewal failed");
    }
}

// The notes in the history of a certificate.
pub(super) const RENEWED: &str = "renewed";
pub(super) const NOT_RENEWED: &str = "could not be renewed";
pub(super) const KEPT: &str = "got an answer that is not valid yet";
