//! `holdfast.v1.Access`: roles, grants, identities, and test decisions.

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use holdfast_core::{
    State,
    access::{APPROVALS, Capability, Decision, EMERGENCY, Rights, Role, Target, check_identity},
    lock,
};
use holdfast_model::schema::ConfigSchema;
use holdfast_proto::{
    Key, KeyRange,
    log::v1 as log,
    v1::{self, access_server::Access},
};
use tonic::{Request, Response, Status};

use crate::{
    access::{Caller, Required},
    admission::{Body, Proposal},
    api::{certificates, convert},
    changes::schemas,
    context::{NodeContext, deadline},
    identity::{PublicKey, is_client_name},
    status::invalid,
};

/// `holdfast.v1.Access` of one node.
pub(crate) struct AccessService {
    context: Arc<NodeContext>,
}

impl AccessService {
    pub(crate) fn new(context: Arc<NodeContext>) -> Self {
        Self { context }
    }

    /// Proposes a change of the policy and returns the response header.
    async fn change(
        &self,
        caller: &Caller,
        id: Option<v1::RequestId>,
        body: Body,
        deadline: std::time::Instant,
    ) -> Result<Option<v1::Header>, Status> {
        let proposal = Proposal {
            request: id,
            author: caller.author().to_string(),
            note: String::new(),
            body,
        };
        let reply = self.context.propose(proposal, deadline).await?;
        Ok(self.context.header(reply.revision))
    }

    /// Returns a state that contains every change acknowledged before the call.
    async fn newest<T>(&self, request: &Request<T>) -> Result<State, Status> {
        self.context
            .barrier(deadline::of(request.metadata()))
            .await?;
        Ok(self.context.replica.store().view())
    }
}

#[tonic::async_trait]
impl Access for AccessService {
    async fn role_set(
        &self,
        request: Request<v1::RoleSetRequest>,
    ) -> Result<Response<v1::RoleSetResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        let request = request.into_inner();
        let role = request.role.unwrap_or_default();
        let role = Role::try_from(role).map_err(invalid)?;
        let body = Body::RoleSet(role.to_wire());
        let header = self
            .change(&caller, request.request, body, deadline)
            .await?;
        Ok(Response::new(v1::RoleSetResponse { header }))
    }

    async fn role_remove(
        &self,
        request: Request<v1::RoleRemoveRequest>,
    ) -> Result<Response<v1::RoleRemoveResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        let request = request.into_inner();
        let body = Body::RoleRemove(log::RoleRemove { name: request.name });
        let header = self
            .change(&caller, request.request, body, deadline)
            .await?;
        Ok(Response::new(v1::RoleRemoveResponse { header }))
    }

    async fn role_list(
        &self,
        request: Request<v1::RoleListRequest>,
    ) -> Result<Response<v1::RoleListResponse>, Status> {
        let state = self.newest(&request).await?;
        let roles = state.access().roles().map(|role| role.to_wire());
        Ok(Response::new(v1::RoleListResponse {
            header: self.context.header(state.revision()),
            roles: roles.collect(),
        }))
    }

    async fn grant_change(
        &self,
        request: Request<v1::GrantChangeRequest>,
    ) -> Result<Response<v1::GrantChangeResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        let request = request.into_inner();
        let body = Body::GrantChange(log::GrantChange {
            identity: request.identity,
            add: request.add,
            remove: request.remove,
        });
        let header = self
            .change(&caller, request.request, body, deadline)
            .await?;
        Ok(Response::new(v1::GrantChangeResponse { header }))
    }

    async fn grant_list(
        &self,
        request: Request<v1::GrantListRequest>,
    ) -> Result<Response<v1::GrantListResponse>, Status> {
        let state = self.newest(&request).await?;
        let grants = state.access().grants().into_iter();
        let grants = grants.map(|(identity, roles)| v1::AccessGrant {
            identity: identity.to_string(),
            roles: roles.iter().map(ToString::to_string).collect(),
        });
        Ok(Response::new(v1::GrantListResponse {
            header: self.context.header(state.revision()),
            grants: grants.collect(),
        }))
    }

    async fn identity_issue(
        &self,
        request: Request<v1::IdentityIssueRequest>,
    ) -> Result<Response<v1::IdentityIssueResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        let request = request.into_inner();
        if !is_client_name(&request.name) {
            return Err(invalid(
                "the name of an identity has 1 to 63 characters of a-z, A-Z, 0-9, '.', '_' and '-'",
            ));
        }
        let validity = validity(request.validity_ms)?;
        let public_key = PublicKey::from_request(&request.certificate_request).map_err(invalid)?;
        let authority = certificates::held(&self.context)?;
        let now = self.context.now();
        // Signed first, but returned only after the cluster has recorded it.
        let certificate = authority
            .sign_client_for(&request.name, &public_key, now, validity)
            .map_err(invalid)?;
        let ends = now + validity;
        let expires_at_ms = ends
            .duration_since(std::time::SystemTime::UNIX_EPOCH)
            .map_or(0, |since| since.as_millis() as u64);
        let body = Body::IdentityIssued(log::IdentityIssued {
            identity: format!("client/{}", request.name),
            expires_at_ms,
        });
        let header = self
            .change(&caller, request.request, body, deadline)
            .await?;
        Ok(Response::new(v1::IdentityIssueResponse {
            header,
            certificate: Bytes::copy_from_slice(&certificate),
            authority: Bytes::copy_from_slice(authority.certificate()),
            expires_at_ms,
        }))
    }

    async fn identity_revoke(
        &self,
        request: Request<v1::IdentityRevokeRequest>,
    ) -> Result<Response<v1::IdentityRevokeResponse>, Status> {
        let (deadline, caller) = (deadline::of(request.metadata()), Caller::of(&request));
        let request = request.into_inner();
        let body = Body::IdentityRevoke(log::IdentityRevoke {
            identity: request.identity,
        });
        let header = self
            .change(&caller, request.request, body, deadline)
            .await?;
        Ok(Response::new(v1::IdentityRevokeResponse { header }))
    }

    async fn identity_list(
        &self,
        request: Request<v1::IdentityListRequest>,
    ) -> Result<Response<v1::IdentityListResponse>, Status> {
        let state = self.newest(&request).await?;
        let identities = state.access().identities();
        let identities = identities.map(|(identity, known)| known.to_wire(identity));
        Ok(Response::new(v1::IdentityListResponse {
            header: self.context.header(state.revision()),
            identities: identities.collect(),
        }))
    }

    async fn can(
        &self,
        request: Request<v1::CanRequest>,
    ) -> Result<Response<v1::CanResponse>, Status> {
        let state = self.newest(&request).await?;
        let caller = Caller::of(&request);
        let request = request.into_inner();
        let identity = match request.identity.as_str() {
            "" => &**caller.author(),
            other => other,
        };
        if *identity != **caller.author() {
            let permit = caller.permit(&state);
            permit.meets(Required::Cluster(Capability::AdminPolicy))?;
            check_identity(identity).map_err(invalid)?;
        }
        let capability = v1::Capability::try_from(request.capability).ok();
        let capability = capability
            .and_then(Capability::from_wire)
            .ok_or_else(|| invalid("the request has no capability; select one"))?;
        let range = match (capability.is_admin(), request.range) {
            (true, None) => None,
            (true, Some(_)) => {
                return Err(invalid(format!(
                    "{capability} applies to the whole cluster; remove the key"
                )));
            }
            (false, range) => Some(checked_range(capability, convert::range(range)?)?),
        };
        let rights = state.access().rights(identity);
        let mut decision = decide(&rights, capability, range.as_ref());
        let schema = range
            .filter(|range| range.as_single().is_some() && state.range(range).next().is_some());
        if let Some(schema) = schema.filter(|schema| {
            !decision.allowed && schemas::may_read(&state, &rights, capability, schema)
        }) {
            let configuration =
                KeyRange::prefix(schema.start().slice(ConfigSchema::PREFIX.len()..));
            decision = rights.decide(capability, Target::Range(&configuration));
        }
        Ok(Response::new(v1::CanResponse {
            header: self.context.header(state.revision()),
            allowed: decision.allowed,
            role: decision
                .by
                .map_or_else(String::new, |by| by.role.to_string()),
            rule: decision.by.map_or(0, |by| by.index as u32),
            text: decision
                .by
                .map_or_else(String::new, |by| by.rule.to_string()),
            reason_required: decision.reason_required,
            revoked: rights.is_revoked(),
            identity: identity.to_owned(),
        }))
    }
}

/// Converts a range as the services do: a lock is the range of its contenders.
fn checked_range(capability: Capability, range: KeyRange) -> Result<KeyRange, Status> {
    match (capability, range.as_single()) {
        (Capability::Lock, Some(name)) => {
            let name = Key::new(name.clone()).map_err(invalid)?;
            Ok(lock::contenders(&name))
        }
        _ => Ok(range),
    }
}

/// Decides like [`crate::access::Permit`].
fn decide<'a>(
    rights: &'a Rights,
    capability: Capability,
    range: Option<&KeyRange>,
) -> Decision<'a> {
    let Some(range) = range else {
        return rights.decide(capability, Target::Cluster);
    };
    if let Some(key) = range.as_single() {
        return match (
            capability,
            key.strip_prefix(APPROVALS),
            key.strip_prefix(EMERGENCY),
        ) {
            (Capability::Write, Some(key), _) => rights.decide_approval(capability, key),
            (Capability::Write, _, Some(key)) => rights.decide_emergency(capability, key),
            _ => rights.decide(capability, Target::Key(key)),
        };
    }
    let decision = rights.decide(capability, Target::Range(range));
    if capability == Capability::Read && decision.allowed {
        let listing = rights.decide(Capability::List, Target::Range(range));
        if !listing.allowed {
            return listing;
        }
    }
    decision
}

fn validity(ms: u64) -> Result<Duration, Status> {
    let validity = match ms {
        0 => DEFAULT_VALIDITY,
        ms => Duration::from_millis(ms),
    };
    if !(MIN_VALIDITY..=MAX_VALIDITY).contains(&validity) {
        return Err(invalid(
            "the validity of a certificate must be between one minute and ten years",
        ));
    }
    Ok(validity)
}

const DAY: Duration = Duration::from_secs(24 * 60 * 60);
const DEFAULT_VALIDITY: Duration = DAY.saturating_mul(365);
const MIN_VALIDITY: Duration = Duration::from_secs(60);
const MAX_VALIDITY: Duration = DAY.saturating_mul(3_650);
