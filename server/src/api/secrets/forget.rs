//! `Secrets.ForgetHistory`: removes what is left of the time when a secret was plaintext.

use std::{sync::Arc, time::Instant};

use holdfast_core::{State, secrecy};
use holdfast_kernel::{
    access::Caller, admission::Body, api::convert, cluster_version, context::NodeContext,
    status::Reason,
};
use holdfast_model::proposal::ProposedChange;
use holdfast_proto::{Key, KeyRange, limits, log::v1 as log, overrides, v1};
use tonic::Status;

use crate::features::changes::proposals::plaintext;

/// Each step can be repeated, so the request needs no id.
pub(super) async fn forget(
    context: &Arc<NodeContext>,
    request: v1::ForgetHistoryRequest,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::ForgetHistoryResponse, Status> {
    let key = convert::key(request.key)?;
    cluster_version::require(
        context,
        FORGETS_FROM_VERSION,
        "forgetting a history",
        deadline,
    )
    .await?;
    if context.read(|state| state.secrecy(key.as_bytes()).is_none()) {
        return Err(Reason::NotPossible.status(format!(
            "{key} is no secret; nothing was changed; use `kvctl secret put --forget-history`"
        )));
    }
    let proposals = plaintext::showing(context, &key).await?;
    for proposal in &proposals {
        plaintext::remove(context, caller.author(), proposal, deadline).await?;
    }
    let keys = context.read(|state| with_plain_versions(state, &key));
    let forgotten = keys.iter().chain(proposals.iter().map(|(key, _)| key));
    let forgotten = Vec::from_iter(forgotten.map(Key::to_bytes));
    for keys in forgotten.chunks(limits::TRANSACTION_OPERATIONS) {
        let body = Body::ForgetPlain(log::ForgetPlain { keys: keys.into() });
        let author = caller.author().to_string();
        context.propose_for(author, body, deadline).await?;
    }
    Ok(v1::ForgetHistoryResponse {
        header: context.header_now(),
        keys: keys.len() as u64,
        proposals: proposals.len() as u64,
    })
}

/// Names the proposals that [`forget`] would remove.
pub(super) async fn remarks(
    context: &Arc<NodeContext>,
    caller: &Caller,
    key: &Key,
) -> Result<Vec<v1::Remark>, Status> {
    let proposals = plaintext::showing(context, key).await?;
    let permit = caller.permit_now(context);
    let remarks = proposals.into_iter().map(|(proposal, _)| {
        let name = proposal
            .as_str()
            .and_then(|it| it.strip_prefix(ProposedChange::PREFIX));
        let name = name.filter(|_| permit.list(&KeyRange::single(&proposal)).is_ok());
        v1::Remark {
            key: key.to_bytes(),
            kind: Some(v1::remark::Kind::PlainInProposal(
                name.unwrap_or_default().to_owned(),
            )),
        }
    });
    Ok(remarks.collect())
}

/// Those among a key, its overrides and their staged values.
fn with_plain_versions(state: &State, key: &Key) -> Vec<Key> {
    let near = state.known_keys(&overrides::range_of(key.as_bytes()));
    let related =
        near.filter(|it| secrecy::with_settings(it.as_bytes()).any(|it| it == key.as_bytes()));
    let all = related.chain([key]);
    let plain = all.filter(|it| state.newest_older_plain(it.as_bytes()).is_some());
    plain.cloned().collect()
}

/// The cluster version with [`Body::ForgetPlain`].
pub(super) const FORGETS_FROM_VERSION: u32 = 6;
