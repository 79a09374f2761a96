//! The certificates that an administrator has given to others. It may have kept their keys.

use std::collections::BTreeMap;

use futures::{StreamExt as _, TryStreamExt as _, stream};
use holdfast_proto::v1;

use super::ClientCertificate;
use crate::{
    AccessClient, AuditClient, AuditRecord, Client, ReadError, admin::AuditFilter,
    transport::attempt::Attempt,
};

/// A certificate that one identity has issued for another, or that one of its tokens has enrolled.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct GivenCertificate {
    /// The identity that the certificate is for.
    pub identity: String,
    /// The certificate, which is not revoked.
    pub certificate: ClientCertificate,
}

/// What the audit log says about a certificate that does not name its issuer.
enum Trace {
    IssuedAt(u64),
    Token(u64),
}

impl AccessClient {
    /// Returns the certificates of others that `client/NAME` has issued or enrolled, from cluster version 6 on. Leaves out those
    /// that are revoked. [`AuditClient::earlier_certificates_from`] finds the earlier ones.
    pub async fn certificates_from(
        &self,
        issuer: &str,
    ) -> Result<Vec<GivenCertificate>, ReadError> {
        let request = v1::IdentityListRequest {
            issued_by: issuer.to_owned(),
            ..v1::IdentityListRequest::default()
        };
        list(&self.client, issuer, request, |_| true).await
    }
}

impl AuditClient {
    /// Like [`AccessClient::certificates_from`], for the time before cluster version 6, as far as the audit log reaches.
    ///
    /// The log does not say which certificate of a name was issued. So the result also has the others of that name that were
    /// issued in the same minute, or have been renewed.
    pub async fn earlier_certificates_from(
        &self,
        issuer: &str,
    ) -> Result<Vec<GivenCertificate>, ReadError> {
        let filter = AuditFilter {
            action: "holdfast.v1.Access/".to_owned(),
            ..AuditFilter::default()
        };
        let mut search = self.search(filter).await?;
        let mut traces: BTreeMap<String, Vec<Trace>> = BTreeMap::new();
        while let Some(records) = search.next().await? {
            for (identity, trace) in records.iter().filter_map(|it| Trace::of(it, issuer)) {
                traces.entry(identity).or_default().push(trace);
            }
        }
        let lists = stream::iter(traces).map(|(identity, traces)| {
            let request = v1::IdentityListRequest {
                certificates_of: identity,
                ..v1::IdentityListRequest::default()
            };
            list(&self.client, issuer, request, move |one| {
                one.issued_by.is_empty() && traces.iter().any(|trace| trace.leads_to(one))
            })
        });
        lists.buffered(CONCURRENT_REQUESTS).try_concat().await
    }
}

impl Trace {
    /// With the identity that has got the certificate. These records are stored as the earlier releases have written them.
    fn of(record: &AuditRecord, issuer: &str) -> Option<(String, Self)> {
        match record.act.as_str() {
            _ if record.allowed == Some(false) => None,
            "holdfast.v1.Access/IdentityIssue" if record.identity == issuer => {
                let target = str::from_utf8(&record.target).ok()?;
                let identity = target.strip_prefix("a certificate for ")?;
                Some((identity.to_owned(), Self::IssuedAt(record.at.as_millis())))
            }
            "holdfast.v1.Access/Enroll" => {
                let (token, author) = record
                    .rule
                    .strip_prefix("holds token ")?
                    .split_once(" of ")?;
                let token = u64::from_str_radix(token, 16).ok()?;
                (author == issuer).then(|| (record.identity.clone(), Self::Token(token)))
            }
            _ => None,
        }
    }

    fn leads_to(&self, certificate: &v1::IdentityCertificate) -> bool {
        match *self {
            Self::Token(token) => certificate.token == token,
            Self::IssuedAt(at_ms) => {
                let is_of_then = certificate.issued_at_ms.abs_diff(at_ms) < MINUTE_MS;
                certificate.token == 0 && (is_of_then || certificate.renewed)
            }
        }
    }
}

async fn list(
    client: &Client,
    issuer: &str,
    request: v1::IdentityListRequest,
    is_wanted: impl Fn(&v1::IdentityCertificate) -> bool,
) -> Result<Vec<GivenCertificate>, ReadError> {
    let rpc = async |attempt: Attempt, request| attempt.access().identity_list(request).await;
    let identities = client.send_read(&request, rpc).await?.message.identities;
    let mut given = Vec::new();
    for known in identities {
        if known.identity == issuer || known.revoked_at_ms != 0 {
            continue;
        }
        for one in known.certificates {
            if one.revoked_at_ms == 0 && is_wanted(&one) {
                given.push(GivenCertificate {
                    identity: known.identity.clone(),
                    certificate: ClientCertificate::from_wire(one),
                });
            }
        }
    }
    Ok(given)
}

const CONCURRENT_REQUESTS: usize = 16;
const MINUTE_MS: u64 = 60_000;
