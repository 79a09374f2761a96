//! Access control: roles and their rules, the roles granted to identities, and client certificates.

use std::{fmt, time::Duration};

use bytes::Bytes;
use holdfast_proto::{
    KeyRange, Timestamp,
    access::{Capability, Rule},
    v1,
};

use crate::{Client, ReadError, WriteError, transport::attempt::Attempt};

/// Whether a client may renew its own certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Renewal {
    /// The client may renew a certificate that is valid for at least a year. For an administrator,
    /// a day is enough.
    ByValidity,
    /// The client may renew the certificate, whatever its validity.
    Allowed,
    /// The client may never renew the certificate.
    Temporary,
}

/// Reads and changes the access policy. Created by [`Client::access`].
///
/// Every method needs permission to administer the policy, except [`AccessClient::can`] about the
/// caller itself. Changes apply at once, also to open watches.
///
/// ```no_run
/// use holdfast_client::{Client, admin::{Capability, Rule}};
///
/// # async fn example(client: Client) -> Result<(), Box<dyn std::error::Error>> {
/// let access = client.access();
/// let read_shop: Rule = "allow read shop/".parse()?;
/// access.set_role("shop-reader", [read_shop]).await?;
/// access.change_grant("client/web", &["shop-reader"], &[]).await?;
///
/// let decision = access.can("client/web", Capability::Read, Some("shop/greeting".into())).await?;
/// assert!(decision.allowed);
/// # Ok(()) }
/// ```
#[derive(Clone, Debug)]
pub struct AccessClient {
    pub(crate) client: Client,
}

/// A named set of rules.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessRole {
    /// The name of the role: 1 to 63 characters of `a-z`, `0-9`, `.`, `_` and `-`.
    pub name: String,
    /// The rules that allow or deny permissions. Their order has no effect.
    pub rules: Vec<Rule>,
    /// Whether the role exists in every cluster and cannot be changed.
    pub built_in: bool,
}

/// The roles granted to an identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessGrant {
    /// The identity that has the roles: `client/NAME`.
    pub identity: String,
    /// The names of the granted roles.
    pub roles: Vec<String>,
}

/// The certificate and revocation state of an identity.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessIdentity {
    /// The name of the identity: `client/NAME`.
    pub identity: String,
    /// When the identity's latest certificate was issued; `None`: the cluster has not issued it.
    pub issued_at: Option<Timestamp>,
    /// When the identity's latest certificate expires.
    pub expires_at: Option<Timestamp>,
    /// When the identity was revoked.
    pub revoked_at: Option<Timestamp>,
}

/// A certificate that the cluster CA has just issued for the identity of a client.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IssuedCertificate {
    /// The new certificate, DER.
    pub certificate: Bytes,
    /// The certificate of the CA that signed the new certificate, DER.
    pub authority: Bytes,
    /// When the certificate expires.
    pub expires_at: Timestamp,
}

/// The result of an access check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AccessDecision {
    /// The identity that was checked.
    pub identity: String,
    /// Whether access is allowed.
    pub allowed: bool,
    /// The rule that decided. `None`: no rule matched, and access is denied by default.
    pub by: Option<DecidingRule>,
    /// Whether access requires a reason.
    pub reason_required: bool,
    /// Whether the identity was revoked, and therefore has no access at all.
    pub revoked: bool,
}

/// The rule that decided an access check, and its position in its role.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DecidingRule {
    /// The role that contains the rule.
    pub role: String,
    /// The index of the rule in its role, starting with 0.
    pub place: u32,
    /// The rule in text form, such as `allow read:app/`.
    pub text: String,
}

/// Formats the rule with its position: `rule 1 of role app (allow read:app/)`.
impl fmt::Display for DecidingRule {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let place = u64::from(self.place) + 1;
        write!(f, "rule {place} of role {} ({})", self.role, self.text)
    }
}

impl Client {
    /// Returns the client that reads and changes the access policy.
    pub fn access(&self) -> AccessClient {
        AccessClient {
            client: self.clone(),
        }
    }
}

impl AccessClient {
    /// Lists all roles, built-in ones first.
    pub async fn roles(&self) -> Result<Vec<AccessRole>, ReadError> {
        let rpc = async |attempt: Attempt, request| attempt.access().role_list(request).await;
        let response = self.client.send_read(&v1::RoleListRequest {}, rpc).await?;
        response.message.roles.into_iter().map(role).collect()
    }

    /// Creates a role or replaces its rules.
    pub async fn set_role(
        &self,
        name: impl Into<String>,
        rules: impl IntoIterator<Item = Rule>,
    ) -> Result<(), WriteError> {
        self.write_role(name.into(), rules, false).await
    }

    /// Creates a role. The call is refused if the role exists.
    pub async fn create_role(
        &self,
        name: impl Into<String>,
        rules: impl IntoIterator<Item = Rule>,
    ) -> Result<(), WriteError> {
        self.write_role(name.into(), rules, true).await
    }

    async fn write_role(
        &self,
        name: String,
        rules: impl IntoIterator<Item = Rule>,
        only_new: bool,
    ) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::RoleSetRequest {
            request: Some(write.id().into()),
            only_new,
            role: Some(v1::AccessRole {
                name,
                rules: rules.into_iter().map(|rule| rule.to_wire()).collect(),
                built_in: false,
            }),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().role_set(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }

    /// Removes and adds rules of an existing role in one step, so that concurrent changes of other rules are kept.
    /// Refused if the role lacks a rule of `remove`.
    pub async fn change_role(
        &self,
        name: impl Into<String>,
        add: &[Rule],
        remove: &[Rule],
    ) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::RoleChangeRequest {
            request: Some(write.id().into()),
            add: Some(v1::AccessRole {
                name: name.into(),
                rules: add.iter().map(Rule::to_wire).collect(),
                built_in: false,
            }),
            remove: remove.iter().map(Rule::to_wire).collect(),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().role_change(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }

    /// Deletes a role. The role must not be granted to any identity.
    pub async fn remove_role(&self, name: impl Into<String>) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::RoleRemoveRequest {
            request: Some(write.id().into()),
            name: name.into(),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().role_remove(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }

    /// Lists the granted roles of each identity.
    pub async fn grants(&self) -> Result<Vec<AccessGrant>, ReadError> {
        let rpc = async |attempt: Attempt, request| attempt.access().grant_list(request).await;
        let response = self.client.send_read(&v1::GrantListRequest {}, rpc).await?;
        let grants = response.message.grants.into_iter();
        Ok(grants
            .map(|grant| AccessGrant {
                identity: grant.identity,
                roles: grant.roles,
            })
            .collect())
    }

    /// Grants roles to an identity (`client/NAME`) and removes others, atomically. Adding a role
    /// that the identity has, or removing one that it lacks, has no effect.
    pub async fn change_grant(
        &self,
        identity: impl Into<String>,
        add: &[&str],
        remove: &[&str],
    ) -> Result<(), WriteError> {
        let owned = |roles: &[&str]| roles.iter().map(|&role| role.to_owned()).collect();
        let write = self.client.begin_write();
        let request = v1::GrantChangeRequest {
            request: Some(write.id().into()),
            identity: identity.into(),
            add: owned(add),
            remove: owned(remove),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().grant_change(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }

    /// Issues a certificate for `client/NAME` and the public key of a certificate request (PKCS#10,
    /// DER). All other fields of the request are ignored.
    ///
    /// The default validity is one year. A certificate with a shorter validity is [not
    /// renewed](Renewal::ByValidity).
    pub async fn issue(
        &self,
        name: impl Into<String>,
        certificate_request: impl Into<Bytes>,
        validity: Option<Duration>,
    ) -> Result<IssuedCertificate, WriteError> {
        self.issue_with(name, certificate_request, validity, Renewal::ByValidity)
            .await
    }

    /// Permanently revokes an identity (`client/NAME`): its certificates are rejected, its roles
    /// are removed, and the name cannot be used again.
    pub async fn revoke(&self, identity: impl Into<String>) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::IdentityRevokeRequest {
            request: Some(write.id().into()),
            identity: identity.into(),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().identity_revoke(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }

    /// Lists all identities with a certificate, and those that were revoked.
    pub async fn identities(&self) -> Result<Vec<AccessIdentity>, ReadError> {
        let request = v1::IdentityListRequest::default();
        let rpc = async |attempt: Attempt, request| attempt.access().identity_list(request).await;
        let response = self.client.send_read(&request, rpc).await?;
        let identities = response.message.identities.into_iter();
        Ok(identities
            .map(|known| AccessIdentity {
                identity: known.identity,
                issued_at: time(known.issued_at_ms),
                expires_at: time(known.expires_at_ms),
                revoked_at: time(known.revoked_at_ms),
            })
            .collect())
    }

    /// Checks whether an identity (`client/NAME`; empty: this client) has a capability for a range
    /// of keys (`None`: for the cluster), and which rule decides. Every client may ask about
    /// itself.
    pub async fn can(
        &self,
        identity: impl Into<String>,
        capability: Capability,
        range: Option<KeyRange>,
    ) -> Result<AccessDecision, ReadError> {
        let response = self.ask(identity.into(), capability, range).await?;
        let by = (!response.role.is_empty()).then_some(DecidingRule {
            role: response.role,
            place: response.rule,
            text: response.text,
        });
        Ok(AccessDecision {
            identity: response.identity,
            allowed: response.allowed,
            by,
            reason_required: response.reason_required,
            revoked: response.revoked,
        })
    }

    /// Whether a read is known to be denied. Unlike the denied read, asking leaves no record in the audit log.
    pub(crate) async fn refuses_to_read(&self, range: KeyRange) -> bool {
        let decision = self.can("", Capability::Read, Some(range)).await;
        decision.is_ok_and(|decision| !decision.allowed)
    }

    /// Returns the parts of a range in which this client has a capability, in order. The client can
    /// request each part as a whole.
    pub async fn allowed(
        &self,
        capability: Capability,
        range: impl Into<KeyRange>,
    ) -> Result<Vec<KeyRange>, ReadError> {
        let range = range.into();
        let response = self
            .ask(String::new(), capability, Some(range.clone()))
            .await?;
        if response.allowed {
            return Ok(vec![range]);
        }
        let parts = response.ranges.into_iter().map(KeyRange::from);
        let parts = parts.filter(|part| part.overlaps(&range)).map(|part| {
            let start = part.start().max(range.start()).clone();
            let (one, other) = (
                part.continue_from(start.clone()),
                range.continue_from(start),
            );
            if one.is_within(&other) { one } else { other }
        });
        Ok(parts.collect())
    }

    pub(crate) async fn ask(
        &self,
        identity: String,
        capability: Capability,
        range: Option<KeyRange>,
    ) -> Result<v1::CanResponse, ReadError> {
        let request = v1::CanRequest {
            identity,
            capability: capability.to_wire().into(),
            range: range.map(Into::into),
        };
        let rpc = async |attempt: Attempt, request| attempt.access().can(request).await;
        let response = self.client.send_read(&request, rpc);
        Ok(response.await?.message)
    }
}

fn role(wire: v1::AccessRole) -> Result<AccessRole, ReadError> {
    let rules = wire.rules.into_iter().map(Rule::try_from);
    let unknown = |error: holdfast_proto::access::RuleError| ReadError::Invalid {
        message: format!("role {}: {error}; update this program", wire.name),
    };
    Ok(AccessRole {
        rules: rules.collect::<Result<_, _>>().map_err(unknown)?,
        name: wire.name,
        built_in: wire.built_in,
    })
}

/// 0 means never.
pub(crate) fn time(millis: u64) -> Option<Timestamp> {
    (millis != 0).then(|| Timestamp::from_millis(millis))
}
