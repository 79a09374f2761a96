//! Issues, lists and revokes single certificates of an identity.

use std::time::Duration;

use bytes::Bytes;
use holdfast_proto::{Timestamp, v1};

use crate::{
    AccessClient, IssuedCertificate, ReadError, Reason, WriteError,
    admin::access::{Renewal, time},
    transport::attempt::Attempt,
};

/// A certificate of a client and its renewals, which all have the same key.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct ClientCertificate {
    /// The id of the certificate, which is derived from its key.
    pub id: u64,
    /// When the certificate was issued or last renewed.
    pub issued_at: Timestamp,
    /// When the certificate expires.
    pub expires_at: Timestamp,
    /// How long the certificate is valid after each renewal.
    pub validity: Duration,
    /// Whether the client may renew the certificate.
    pub renewal: Renewal,
    /// When the certificate was revoked; `None`: it is not revoked.
    pub revoked_at: Option<Timestamp>,
    /// The id of the token with which the certificate was enrolled.
    pub token: Option<u64>,
}

impl AccessClient {
    /// Issues a certificate for `client/NAME`, and sets whether the client may renew it.
    /// [`AccessClient::issue`] describes the other arguments.
    pub async fn issue_with(
        &self,
        name: impl Into<String>,
        certificate_request: impl Into<Bytes>,
        validity: Option<Duration>,
        renewal: Renewal,
    ) -> Result<IssuedCertificate, WriteError> {
        let write = self.client.begin_write();
        let mut request = v1::IdentityIssueRequest {
            request: Some(write.id().into()),
            name: name.into(),
            certificate_request: certificate_request.into(),
            validity_ms: validity.map_or(0, |validity| validity.as_millis() as u64),
            renewal: 0,
        };
        request.set_renewal(match renewal {
            Renewal::ByValidity => v1::Renewal::Unspecified,
            Renewal::Allowed => v1::Renewal::Allowed,
            Renewal::Temporary => v1::Renewal::Temporary,
        });
        let rpc = async |attempt: Attempt, request| attempt.access().identity_issue(request).await;
        let response = self.client.send_write(&request, rpc).await?.message;
        Ok(IssuedCertificate {
            certificate: response.certificate,
            authority: response.authority,
            expires_at: Timestamp::from_millis(response.expires_at_ms),
        })
    }

    /// Revokes the certificate of this client, which must be from a sign-in. Other sessions of the person continue.
    pub async fn sign_out(&self) -> Result<(), WriteError> {
        let rpc = async |attempt: Attempt, request| attempt.access().sign_out(request).await;
        let response = self.client.send_write(&v1::SignOutRequest {}, rpc);
        match response.await.map_err(WriteError::from) {
            // It is revoked already, perhaps by an earlier attempt.
            Ok(_) | Err(WriteError::Denied { .. }) => Ok(()),
            Err(error) => Err(error),
        }
    }

    /// Lists the certificates of an identity (`client/NAME`). Certificates of earlier releases, and
    /// certificates that `kvd` has written, appear with their first renewal.
    pub async fn certificates(&self, identity: &str) -> Result<Vec<ClientCertificate>, ReadError> {
        let request = v1::IdentityListRequest {
            certificates_of: identity.to_owned(),
            ..v1::IdentityListRequest::default()
        };
        let rpc = async |attempt: Attempt, request| attempt.access().identity_list(request).await;
        let response = self.client.send_read(&request, rpc);
        let identities = response.await?.message.identities.into_iter();
        let certificates = identities.flat_map(|known| known.certificates);
        Ok(certificates.map(ClientCertificate::from_wire).collect())
    }

    /// Revokes a certificate with its renewals. With `None`, the call revokes all certificates of
    /// the identity, listed or not. The identity keeps its name and roles, and can get a new
    /// certificate.
    pub async fn revoke_certificate(
        &self,
        identity: impl Into<String>,
        id: Option<u64>,
    ) -> Result<(), WriteError> {
        if id == Some(0) {
            return Err(WriteError::Refused {
                reason: Reason::Invalid,
                message: "no certificate has the id 0".into(),
            });
        }
        let write = self.client.begin_write();
        let request = v1::CertificateRevokeRequest {
            request: Some(write.id().into()),
            identity: identity.into(),
            id: id.unwrap_or(0),
        };
        let rpc =
            async |attempt: Attempt, request| attempt.access().certificate_revoke(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }
}

impl ClientCertificate {
    pub(super) fn from_wire(wire: v1::IdentityCertificate) -> Self {
        Self {
            id: wire.id,
            issued_at: Timestamp::from_millis(wire.issued_at_ms),
            expires_at: Timestamp::from_millis(wire.expires_at_ms),
            validity: Duration::from_millis(wire.validity_ms),
            renewal: match wire.renewal() {
                v1::Renewal::Unspecified => Renewal::ByValidity,
                v1::Renewal::Allowed => Renewal::Allowed,
                v1::Renewal::Temporary => Renewal::Temporary,
            },
            revoked_at: time(wire.revoked_at_ms),
            token: (wire.token != 0).then_some(wire.token),
        }
    }
}
