//! `Cluster.ReplaceAuthority`: a planned rotation of the cluster CA, and `Cluster.AuthorityStatus`.

use std::time::{Duration, Instant};

use holdfast_core::State;
use holdfast_proto::v1;
use tonic::Status;

use super::{rotation, statuses};
use crate::{access::Caller, context::NodeContext, identity::authority::to_pem, status::Reason};

/// `Cluster.AuthorityStatus`.
pub(super) async fn status(
    context: &NodeContext,
    deadline: Instant,
) -> Result<v1::AuthorityStatusResponse, Status> {
    context.barrier(deadline).await?;
    let (in_use, next) = context.read(|state| {
        let mut trusted = state.authorities().filter(|one| one.retired.is_none());
        let in_use = trusted.next().map(|one| one.certificate.clone());
        (in_use, state.next_authority().cloned())
    });
    let in_use = match in_use.filter(|stored| !context.trust.is_own(stored)) {
        Some(certificate) => to_pem(&certificate.to_vec().into()),
        None => to_pem(&context.trust.own()),
    };
    Ok(v1::AuthorityStatusResponse {
        header: context.header_now(),
        ca_certificate: in_use,
        rotation: match &next {
            Some(next) => Some(rotation::progress(context, next).await),
            None => None,
        },
    })
}

/// `Cluster.ReplaceAuthority`. Continues a rotation in progress, whatever its cause.
pub(super) async fn replace(
    context: &NodeContext,
    caller: &Caller,
    deadline: Instant,
) -> Result<v1::ReplaceAuthorityResponse, Status> {
    context.barrier(deadline).await?;
    rotation::check_caller(context, caller, |_| true)?;
    if context.read(current).is_none() {
        statuses(context)
            .await
            .iter()
            .try_for_each(check_reachable)?;
        rotation::start(context, None, caller, deadline).await?;
    }
    let generation = context.read(current).ok_or_else(rotation::unknown)?;
    let rotation = rotation::distribute(context, generation, caller, deadline).await?;
    Ok(v1::ReplaceAuthorityResponse {
        header: context.header_now(),
        rotation: Some(rotation),
    })
}

/// The generation of a rotation in progress, or of one that has just ended: a repeated request must not start
/// another one.
fn current(state: &State) -> Option<u64> {
    if let Some(next) = state.next_authority() {
        return Some(next.generation);
    }
    let retired = state.authorities().filter_map(|one| one.retired);
    let since = state
        .clock()
        .as_millis()
        .saturating_sub(retired.max()?.as_millis());
    let newest = state.authorities().next_back()?;
    (since < REPEATED_WITHIN.as_millis() as u64).then_some(newest.generation)
}

/// Refuses to start what a member could not complete.
fn check_reachable(row: &v1::MemberStatus) -> Result<(), Status> {
    match &row.member {
        Some(member) if !row.reachable => Err(Reason::NotPossible.status(format!(
            "{} does not respond, and every member has to adopt the new CA; start or remove it first",
            member.name
        ))),
        _ => Ok(()),
    }
}

const REPEATED_WITHIN: Duration = Duration::from_secs(60 * 60);
