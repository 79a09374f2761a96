//! Sign-in: a console with a sign-in token gets a short certificate for each session of a person.
//!
//! Invariants:
//! 1. Sign-in tokens reach only names that a sign-in has created, and nothing else certifies those names.
//! 2. A name belongs to one account, until an administrator [admits](super::waiting) another one.
//! 3. Such a name never has `admin:policy`, with which a console could grant itself everything.
//! 4. Its unlisted certificates are revoked. So any entry can make room for a new session.

use std::sync::Arc;

use holdfast_proto::{Timestamp, limits, v1};

use super::{Access, Claim, Conditions, IdentityInfo, Origin, Role, short_name};
use crate::{
    reply::{Cause, Refusal},
    token::TokenDigest,
};

/// What a console says about a person.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SignIn {
    /// `client/sso.NAME`.
    pub identity: Arc<str>,
    /// The provider and its id of the account.
    pub subject: String,
    /// They replace the roles of the identity.
    pub roles: Vec<String>,
    /// The console's token.
    pub token: TokenDigest,
}

impl Access {
    /// Whether this is a person who signs in at a console.
    pub fn is_from_sign_in(&self, identity: &str) -> bool {
        self.identity(identity)
            .is_some_and(IdentityInfo::is_from_sign_in)
    }

    /// Returns the token if it is valid for this sign-in. [`Claim::Waits`]: the name belongs to another account.
    pub fn check_sign_in(
        &self,
        sign_in: &SignIn,
        now: Timestamp,
    ) -> Result<(&v1::EnrolmentToken, Claim), Refusal> {
        let SignIn {
            identity,
            subject,
            roles,
            ..
        } = sign_in;
        let (token, name) = (
            self.current_token(sign_in.token, now)?,
            short_name(identity),
        );
        if !token.sign_in {
            return Err(Cause::NoSignInToken.into());
        }
        let is_name = name
            .strip_prefix(SIGN_IN_PREFIX)
            .is_some_and(|rest| !rest.is_empty());
        if !is_name
            || name != name.to_ascii_lowercase()
            || !(1..=limits::SUBJECT_BYTES).contains(&subject.len())
        {
            return Err(Cause::SignInMalformed.into());
        }
        if let Some(other) = roles.iter().find(|role| !token.roles.contains(role)) {
            return Err(Cause::SignInRoleDenied(other).into());
        }
        self.check_sign_in_roles(roles)?;
        match self.identity(identity) {
            Some(known) if known.revoked.is_some() => Err(Cause::SignInOfRevoked(identity).into()),
            Some(known) if known.subject == *subject => Ok((token, Claim::Own)),
            Some(known) if known.is_from_sign_in() => Ok((token, Claim::Waits)),
            Some(_) => Err(Cause::SignInOfOther(identity).into()),
            None if self.exists(identity) => Err(Cause::SignInHasRoles(identity).into()),
            None => Ok((token, Claim::Own)),
        }
    }

    pub(super) fn sign_in(
        &mut self,
        sign_in: SignIn,
        certificate: Option<v1::IdentityCertificate>,
        at: &Conditions,
    ) -> Result<(), Refusal> {
        let identity = &sign_in.identity;
        if self.check_sign_in(&sign_in, at.now)?.1 == Claim::Waits {
            return Err(Cause::SignInOvertaken(identity).into());
        }
        let mut changed = self.clone();
        if let Some(certificate) = certificate {
            if !self.grants.contains_key(identity) && self.grants.len() >= at.limits.grants {
                return Err(Cause::TooManyGrants(at.limits.grants).into());
            }
            let mut known = self.certifiable(identity, &at.limits)?;
            if known.certificate(certificate.id).is_none() {
                changed.count_use(sign_in.token);
            }
            (known.subject, known.unlisted_revoked) =
                (sign_in.subject, Some(Timestamp::from_millis(FOR_EVER_MS)));
            changed.insert_identity(identity.clone(), known);
            changed.certify(
                identity.clone(),
                certificate,
                Origin::Token(sign_in.token),
                at,
            )?;
        }
        let mut roles: Vec<Arc<str>> = sign_in.roles.iter().map(|role| role[..].into()).collect();
        roles.sort_unstable();
        roles.dedup();
        changed.store_default_grants();
        changed.insert_grant(identity.clone(), roles.into());
        *self = changed;
        Ok(())
    }

    pub(super) fn check_sign_in_roles(&self, roles: &[String]) -> Result<(), Refusal> {
        let mut roles = roles.iter().filter_map(|name| self.role(name));
        let Some(role) = roles.find(Role::allows_policy) else {
            return Ok(());
        };
        Err(Cause::SignInWithPolicy(role.name()).into())
    }

    /// Refuses `admin:policy` for a role of a sign-in token.
    pub(super) fn check_not_for_sign_in(&self, role: &Role, now: Timestamp) -> Result<(), Refusal> {
        let mut tokens = self.tokens_with_role(role.name(), now);
        let Some(token) = tokens.find(|token| token.sign_in && role.allows_policy()) else {
            return Ok(());
        };
        Err(Cause::PolicyForSignIn(token.id, role.name()).into())
    }
}

/// Begins the names of people who sign in.
pub const SIGN_IN_PREFIX: &str = "sso.";
/// The end of the year 9999.
const FOR_EVER_MS: u64 = 253_402_300_799_000;
