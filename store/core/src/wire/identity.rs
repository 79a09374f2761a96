//! Commands about certificates of clients and enrolment tokens.

use bytes::Bytes;
use holdfast_proto::{
    Timestamp,
    log::v1::{self as wire, identity_change::Change},
    v1,
};

use super::field::{parse_digest, parse_identity, parse_roles};
use crate::{
    access::{IdentityChange, Origin, SignIn, check_name_pattern},
    command::CommandError,
    token::TokenDigest,
};

impl TryFrom<wire::IdentityChange> for IdentityChange {
    type Error = CommandError;

    fn try_from(wire: wire::IdentityChange) -> Result<Self, CommandError> {
        let unknown = CommandError::Missing("the change of an identity is not known here");
        Ok(match wire.change.ok_or(unknown)? {
            Change::Certify(certify) => Self::Certify {
                identity: parse_identity(certify.identity)?,
                certificate: certify
                    .certificate
                    .ok_or(CommandError::Missing("the certificate is not set"))?,
                origin: match (&certify.token_digest[..], certify.renews_issued_at_ms) {
                    ([], 0) => Origin::Administrator,
                    ([], issued) => Origin::Renewal(Timestamp::from_millis(issued)),
                    (digest, _) => Origin::Token(parse_digest(digest)?),
                },
            },
            Change::CertificateRevoke(revoke) => Self::RevokeCertificate {
                identity: parse_identity(revoke.identity)?,
                id: (revoke.id != 0).then_some(revoke.id),
            },
            Change::TokenCreate(token) => {
                let (digest, token) = parse_token(token)?;
                Self::CreateToken(digest, token)
            }
            Change::TokenRevoke(id) => Self::RevokeToken(id),
            Change::SignIn(wire) => {
                parse_roles(wire.roles.clone())?;
                let sign_in = SignIn {
                    identity: parse_identity(wire.identity)?,
                    subject: wire.subject,
                    roles: wire.roles,
                    token: parse_digest(&wire.token_digest)?,
                };
                Self::SignIn(sign_in, wire.certificate)
            }
            Change::Wait(machine) => {
                parse_identity(machine.identity.clone())?;
                parse_roles(machine.roles.clone())?;
                Self::Wait(machine)
            }
            Change::Admit(it) => Self::Admit(parse_identity(it.identity)?, it.key),
            Change::Reject(it) => Self::Reject(parse_identity(it.identity)?, it.key),
        })
    }
}

impl From<IdentityChange> for wire::IdentityChange {
    fn from(change: IdentityChange) -> Self {
        let change = match change {
            IdentityChange::Certify {
                identity,
                certificate,
                origin,
            } => Change::Certify(wire::Certify {
                identity: identity.to_string(),
                certificate: Some(certificate),
                renews_issued_at_ms: match origin {
                    Origin::Renewal(issued) => issued.as_millis(),
                    _ => 0,
                },
                token_digest: match origin {
                    Origin::Token(digest) => Bytes::copy_from_slice(digest.as_bytes()),
                    _ => Bytes::new(),
                },
            }),
            IdentityChange::RevokeCertificate { identity, id } => {
                Change::CertificateRevoke(wire::CertificateRevoke {
                    identity: identity.to_string(),
                    id: id.unwrap_or(0),
                })
            }
            IdentityChange::CreateToken(digest, token) => {
                Change::TokenCreate(token_to_wire(digest, token))
            }
            IdentityChange::RevokeToken(id) => Change::TokenRevoke(id),
            IdentityChange::SignIn(sign_in, certificate) => Change::SignIn(wire::SignIn {
                identity: sign_in.identity.to_string(),
                subject: sign_in.subject,
                roles: sign_in.roles,
                token_digest: Bytes::copy_from_slice(sign_in.token.as_bytes()),
                certificate,
            }),
            IdentityChange::Wait(machine) => Change::Wait(machine),
            IdentityChange::Admit(identity, key) => Change::Admit(waiting_key(&identity, key)),
            IdentityChange::Reject(identity, key) => Change::Reject(waiting_key(&identity, key)),
        };
        Self {
            change: Some(change),
        }
    }
}

fn waiting_key(identity: &str, key: u64) -> wire::WaitingKey {
    wire::WaitingKey {
        identity: identity.to_owned(),
        key,
    }
}

pub(crate) fn parse_token(
    wire: wire::DigestedToken,
) -> Result<(TokenDigest, v1::EnrolmentToken), CommandError> {
    let token = wire.token.unwrap_or_default();
    parse_roles(token.roles.clone())?;
    check_name_pattern(&token.name)?;
    Ok((parse_digest(&wire.digest)?, token))
}

pub(crate) fn token_to_wire(digest: TokenDigest, token: v1::EnrolmentToken) -> wire::DigestedToken {
    wire::DigestedToken {
        digest: Bytes::copy_from_slice(digest.as_bytes()),
        token: Some(token),
    }
}
