//! Identities and their certificates.
//!
//! A renewal keeps the key, so a certificate is known by its key, and revoking it also ends its renewals. Certificates of
//! earlier releases, and those that `kvd` issues without the cluster, are *unlisted* until they are renewed.

use std::sync::Arc;

use holdfast_proto::{Timestamp, limits, v1};

use super::{Access, Capabilities, Capability, FIRST_ADMIN, Rights, Role, Rule, SignIn, is_local};
use crate::{
    limits::Limits,
    reply::{Cause, Refusal},
    token::TokenDigest,
    version::records_issuers,
};

/// Certificate and revocation state of an identity.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IdentityInfo {
    /// When the newest certificate was issued. `None`: not by the cluster's service.
    pub issued: Option<Timestamp>,
    /// When the newest certificate expires.
    pub expires: Option<Timestamp>,
    /// When the identity was revoked.
    pub revoked: Option<Timestamp>,
    /// The listed certificates; the last one was issued or renewed last.
    pub certificates: Vec<v1::IdentityCertificate>,
    /// Unlisted certificates that were issued until then are revoked.
    pub unlisted_revoked: Option<Timestamp>,
    /// The account that signs in with this name. Empty: it is not from a sign-in.
    pub subject: String,
    /// When another machine last got this name.
    pub replaced: Option<Timestamp>,
    /// The machines that wait for this name, or were rejected.
    pub waiting: Vec<v1::WaitingMachine>,
}

/// What a change depends on, apart from the policy.
pub(crate) struct Conditions {
    pub(crate) now: Timestamp,
    pub(crate) settled: Timestamp,
    /// The cluster version.
    pub(crate) version: u32,
    pub(crate) limits: Limits,
}

/// What the policy needs to know about the certificate of a connection.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct ShownCertificate {
    /// See [`ShownCertificate::id_of`].
    pub id: u64,
    /// When it was issued.
    pub issued: Timestamp,
}

/// A change of certificates or enrolment tokens.
#[derive(Clone, Debug, PartialEq)]
pub enum IdentityChange {
    /// Lists a certificate, in place of an earlier one with the same key.
    Certify {
        /// `client/NAME`.
        identity: Arc<str>,
        /// The certificate.
        certificate: v1::IdentityCertificate,
        /// What allows it.
        origin: Origin,
    },
    /// Revokes certificates. The identity keeps its name and roles.
    RevokeCertificate {
        /// `client/NAME`.
        identity: Arc<str>,
        /// `None`: all that were issued so far, also unlisted ones.
        id: Option<u64>,
    },
    /// Creates an enrolment token.
    CreateToken(TokenDigest, v1::EnrolmentToken),
    /// Revokes the enrolment token with this id.
    RevokeToken(u64),
    /// Replaces the roles of a person, and lists the certificate of the new session.
    SignIn(SignIn, Option<v1::IdentityCertificate>),
    /// Records a machine that waits for its admission.
    Wait(v1::WaitingMachine),
    /// Admits the machine that waits for this identity with this key.
    Admit(Arc<str>, u64),
    /// Rejects the machine that waits for this identity with this key.
    Reject(Arc<str>, u64),
}

/// What allows a new certificate.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Origin {
    /// An administrator has issued it.
    Administrator,
    /// The client has shown a certificate with the same key, issued at this time.
    Renewal(Timestamp),
    /// The client has shown this enrolment token.
    Token(TokenDigest),
}

impl ShownCertificate {
    /// The id of the certificates with this key (SubjectPublicKeyInfo, DER).
    pub fn id_of(public_key: &[u8]) -> u64 {
        TokenDigest::of(public_key).id()
    }
}

impl IdentityInfo {
    /// The listed certificate with this id.
    pub fn certificate(&self, id: u64) -> Option<&v1::IdentityCertificate> {
        self.certificates.iter().find(|one| one.id == id)
    }

    /// The listed certificates that are neither revoked nor expired.
    pub fn valid_certificates(
        &self,
        now: Timestamp,
    ) -> impl Iterator<Item = &v1::IdentityCertificate> {
        let all = self.certificates.iter();
        all.filter(move |one| one.revoked_at_ms == 0 && one.expires_at_ms > now.as_millis())
    }

    /// When the newest certificate was revoked, if it was.
    pub fn newest_revoked(&self) -> Option<Timestamp> {
        let own = self.certificates.last().map(|one| one.revoked_at_ms);
        self.revoked.or(match own {
            Some(0) => None,
            Some(at) => Some(Timestamp::from_millis(at)),
            None => self.unlisted_revoked,
        })
    }

    /// Whether a known certificate is neither revoked nor expired.
    pub fn has_valid_certificate(&self, now: Timestamp) -> bool {
        let is_newest_valid =
            self.newest_revoked().is_none() && self.expires.is_some_and(|end| end > now);
        self.revoked.is_none() && (is_newest_valid || self.valid_certificates(now).next().is_some())
    }

    /// Whether it is a person who signs in at a console.
    pub fn is_from_sign_in(&self) -> bool {
        !self.subject.is_empty()
    }

    /// What it may not do, whatever its roles allow.
    pub(super) fn restriction(&self) -> Option<Role> {
        let (name, capability, prefix) = match self.replaced {
            _ if self.is_from_sign_in() => ("sign-in", Capability::AdminPolicy, ""),
            // Also its own keys: a rollback can make an old secret look new.
            Some(_) => ("replaced-machine", Capability::Reveal, "escrow/{identity}/"),
            None => return None,
        };
        let rule = Rule::new(true, Capabilities::of(&[capability]), prefix.into(), false);
        let role = Role::new(name, vec![rule.expect("the rule is valid")]);
        Some(role.expect("the name is valid"))
    }

    /// Revokes a certificate; `None`: all.
    pub(super) fn revoke(&mut self, id: Option<u64>, now: Timestamp) {
        let is_meant = |key| id.is_none_or(|id| id == key);
        for one in &mut self.certificates {
            if one.revoked_at_ms == 0 && is_meant(one.id) {
                one.revoked_at_ms = now.as_millis();
            }
        }
        // Without a token, it waits by virtue of that certificate.
        self.waiting
            .retain(|one| one.token != 0 || !is_meant(one.key));
        if id.is_none() {
            // After a correction of the time, an earlier revocation may reach further.
            self.unlisted_revoked = self.unlisted_revoked.max(Some(now));
        }
    }

    pub(super) fn has_revoked_certificate(&self, now: Timestamp) -> bool {
        let mut listed = self.certificates.iter();
        self.unlisted_revoked.is_some()
            || listed.any(|one| one.revoked_at_ms != 0 && one.expires_at_ms > now.as_millis())
    }

    fn is_certificate_revoked(&self, shown: ShownCertificate) -> bool {
        match self.certificate(shown.id) {
            Some(listed) => listed.revoked_at_ms != 0,
            None => self.unlisted_revoked.is_some_and(|at| shown.issued <= at),
        }
    }

    /// Drops certificates that cannot be renewed any more and, at the limit, one that may do without its entry.
    fn make_space(&mut self, settled: Timestamp) -> Result<(), Refusal> {
        let is_kept = |one: &v1::IdentityCertificate| {
            one.expires_at_ms.saturating_add(limits::RENEWAL_GRACE_MS) > settled.as_millis()
        };
        self.certificates.retain(is_kept);
        if self.certificates.len() < limits::IDENTITY_CERTIFICATES {
            return Ok(());
        }
        // Unlisted, a revoked certificate would be valid, and a short one would no longer be renewed.
        let all_revoked = self.unlisted_revoked.map_or(0, Timestamp::as_millis);
        let listed = self.certificates.iter().enumerate();
        let dispensable = listed.filter(|(_, one)| one.revoked_at_ms <= all_revoked);
        let least = dispensable.min_by_key(|(_, one)| {
            let is_renewed = one.renewal() == v1::Renewal::Allowed;
            (one.revoked_at_ms == 0, is_renewed, one.expires_at_ms)
        });
        let Some((least, _)) = least else {
            return Err(Cause::TooManyRevoked.into());
        };
        self.certificates.remove(least);
        Ok(())
    }
}

impl Access {
    /// What is known about an identity's certificates.
    pub fn identity(&self, identity: &str) -> Option<&IdentityInfo> {
        self.identities.get(identity)
    }

    /// The rights of an identity that shows this certificate.
    pub fn rights_with(&self, identity: &str, shown: ShownCertificate) -> Rights {
        let known = self.identity(identity).filter(|one| one.revoked.is_none());
        if known.is_some_and(|known| known.is_certificate_revoked(shown)) {
            Rights::of_revoked_certificate()
        } else {
            self.rights(identity)
        }
    }

    pub(crate) fn perform(
        &mut self,
        change: IdentityChange,
        at: &Conditions,
    ) -> Result<(), Refusal> {
        let (now, limits) = (at.now, &at.limits);
        match change {
            IdentityChange::Certify {
                identity,
                certificate,
                origin: Origin::Token(digest),
            } => self.enroll(identity, certificate, digest, at),
            IdentityChange::Certify {
                identity,
                origin: Origin::Administrator,
                ..
            } if self.is_from_sign_in(&identity) => Err(Cause::ReservedForSignIn(&identity).into()),
            IdentityChange::Certify {
                identity,
                certificate,
                origin,
            } => self.certify(identity, certificate, origin, at),
            IdentityChange::RevokeCertificate { identity, id } => {
                self.revoke_certificate(identity, id, now, limits)
            }
            IdentityChange::CreateToken(digest, token) => self.create_token(digest, token, now),
            IdentityChange::RevokeToken(id) => self.revoke_token(id, now),
            IdentityChange::SignIn(sign_in, certificate) => self.sign_in(sign_in, certificate, at),
            IdentityChange::Wait(machine) => self.wait(machine, limits),
            IdentityChange::Admit(identity, key) => self.admit(identity, key, at),
            IdentityChange::Reject(identity, key) => self.reject(identity, key),
        }
    }

    /// Records that an unlisted certificate was issued.
    pub(crate) fn issue(
        &mut self,
        identity: &str,
        expires: Timestamp,
        now: Timestamp,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let known = IdentityInfo {
            issued: Some(now),
            expires: Some(expires),
            ..self.certifiable(identity, limits)?
        };
        self.change(now, |access| access.insert_identity(identity.into(), known))
    }

    pub(super) fn certify(
        &mut self,
        identity: Arc<str>,
        mut certificate: v1::IdentityCertificate,
        origin: Origin,
        at: &Conditions,
    ) -> Result<(), Refusal> {
        let mut known = self.certifiable(&identity, &at.limits)?;
        let issued = match origin {
            Origin::Renewal(issued) => issued,
            _ => Timestamp::from_millis(u64::MAX),
        };
        let id = certificate.id;
        if known.is_certificate_revoked(ShownCertificate { id, issued }) {
            return Err(Cause::KeyRevoked.into());
        }
        let earlier = known.certificate(id).map_or(0, |one| one.expires_at_ms);
        if certificate.issued_by.is_empty() && records_issuers(at.version) {
            certificate.issued_by = self.issuer_of(&certificate, &known);
        }
        known.certificates.retain(|one| one.id != id);
        known.waiting.retain(|one| one.key != id);
        known.make_space(at.settled)?;
        known.issued = Some(Timestamp::from_millis(certificate.issued_at_ms));
        known.expires = Some(Timestamp::from_millis(certificate.expires_at_ms));
        known.certificates.push(v1::IdentityCertificate {
            // A revocation must outlast every certificate with this key.
            expires_at_ms: certificate.expires_at_ms.max(earlier),
            ..certificate
        });
        self.insert_identity(identity, known);
        Ok(())
    }

    /// The author of the token of a certificate, or else the issuer of the one that it renews.
    fn issuer_of(&self, certificate: &v1::IdentityCertificate, known: &IdentityInfo) -> String {
        let token = self.tokens().find(|token| token.id == certificate.token);
        let renewed = known.certificate(certificate.id);
        let issuer = token.map(|token| &token.author);
        let issuer = issuer.or(renewed.map(|one| &one.issued_by));
        issuer.cloned().unwrap_or_default()
    }

    /// Revokes an identity and the tokens that it has created, and withdraws its roles.
    pub(crate) fn revoke(
        &mut self,
        identity: &str,
        now: Timestamp,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let mut known = self.known_or_new(identity, limits)?;
        known.revoked.get_or_insert(now);
        known.waiting.clear();
        self.change(now, |access| {
            access.revoke_matching(now, |token| token.author == identity);
            access.store_default_grants();
            access.insert_grant(identity.into(), Arc::default());
            access.insert_identity(identity.into(), known);
        })
    }

    fn revoke_certificate(
        &mut self,
        identity: Arc<str>,
        id: Option<u64>,
        now: Timestamp,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let mut known = self.known_or_new(&identity, limits)?;
        if !self.exists(&identity) || id.is_some_and(|id| known.certificate(id).is_none()) {
            return Err(Cause::CertificateMissing(&identity).into());
        }
        known.revoke(id, now);
        if known.is_from_sign_in() {
            // A sign-out must work even if no administrator has a valid certificate.
            self.insert_identity(identity, known);
            return Ok(());
        }
        self.change(now, |access| {
            // A thief may have created them.
            access.revoke_matching(now, |token| token.author == *identity);
            access.insert_identity(identity, known);
        })
    }

    /// Whether the identity can hold a valid certificate. The first administrator's certificate is issued when the cluster
    /// is created, and is unlisted.
    pub(super) fn can_authenticate(&self, identity: &str, now: Timestamp) -> bool {
        let known = self.identity(identity);
        let is_first = identity == FIRST_ADMIN
            && known.is_none_or(|one| one.revoked.is_none() && !one.has_revoked_certificate(now));
        is_first || known.is_some_and(|known| known.has_valid_certificate(now))
    }

    /// The state of an identity that may get a certificate.
    pub(super) fn certifiable(
        &self,
        identity: &str,
        limits: &Limits,
    ) -> Result<IdentityInfo, Refusal> {
        if self.is_revoked(identity) {
            return Err(Cause::IssueToRevoked(identity).into());
        }
        if is_local(identity) {
            return Err(Cause::IssueToLocal(identity).into());
        }
        self.known_or_new(identity, limits)
    }

    fn known_or_new(&self, identity: &str, limits: &Limits) -> Result<IdentityInfo, Refusal> {
        match self.identity(identity) {
            Some(known) => Ok(known.clone()),
            None if self.identities.len() < limits.identities => Ok(IdentityInfo::default()),
            None => Err(Cause::TooManyIdentities(limits.identities).into()),
        }
    }
}
