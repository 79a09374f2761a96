//! Sign-in: a console with a sign-in token gets a short certificate for each session of a person.
//!
//! Invariants:
//! 1. Sign-in tokens reach only names that a sign-in has created, and nothing else certifies those names.
//! 2. A name belongs to one account, until an administrator [admits](super::waiting) another one.
//! 3. Such a name never has `admin:policy`, with which a console could grant itself everything.
//! 4. Its unlisted certificates are revoked. So any entry can make room for a new session.

use std::sync::Arc;

use holdfast_proto::{Timestamp, limits, v1};

use super::{
    Access, Claim, Conditions, IdentityInfo, Origin, Role, enrolment::bad_token, short_name,
    too_many,
};
use crate::{
    reply::{Reason, Refusal},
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
            return Err(bad_token(
                "the token was not created with `kvctl identity token --sign-in`",
            ));
        }
        let is_name = name
            .strip_prefix(SIGN_IN_PREFIX)
            .is_some_and(|rest| !rest.is_empty());
        if !is_name
            || name != name.to_ascii_lowercase()
            || !(1..=limits::SUBJECT_BYTES).contains(&subject.len())
        {
            let message = format!(
                "a sign-in needs a name in lower case that begins with {SIGN_IN_PREFIX}, and a subject of 1 to {} bytes",
                limits::SUBJECT_BYTES
            );
            return Err(Refusal::new(Reason::Invalid, message));
        }
        if let Some(other) = roles.iter().find(|role| !token.roles.contains(role)) {
            let message = format!(
                "the console's token cannot grant the role {other}; create one that can with `kvctl identity token \
                 --sign-in`"
            );
            return Err(Refusal::new(Reason::NotAllowed, message));
        }
        self.check_sign_in_roles(roles)?;
        let refuse = |why: &str| Err(Refusal::new(Reason::NameTaken, format!("{identity} {why}")));
        match self.identity(identity) {
            Some(known) if known.revoked.is_some() => {
                refuse("was revoked, and stays so; this account needs another name")
            }
            Some(known) if known.subject == *subject => Ok((token, Claim::Own)),
            Some(known) if known.is_from_sign_in() => Ok((token, Claim::Waits)),
            Some(_) => {
                refuse("exists, and was not created by a sign-in; this account needs another name")
            }
            None if self.exists(identity) => refuse(&format!(
                "has roles that no sign-in gave it; an administrator takes them away with `kvctl grant remove {name} ROLE`"
            )),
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
            let message =
                format!("{identity} has just been taken by another account; sign in again");
            return Err(Refusal::new(Reason::NameTaken, message));
        }
        let mut changed = self.clone();
        if let Some(certificate) = certificate {
            if !self.grants.contains_key(identity) && self.grants.len() >= at.limits.grants {
                return Err(too_many("identities with roles", at.limits.grants));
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
        let message = format!(
            "the role {} allows admin:policy, with which a console could grant itself everything; use other roles for \
             sign-ins",
            role.name()
        );
        Err(Refusal::new(Reason::NotAllowed, message))
    }

    /// Refuses `admin:policy` for a role of a sign-in token.
    pub(super) fn check_not_for_sign_in(&self, role: &Role, now: Timestamp) -> Result<(), Refusal> {
        let mut tokens = self.tokens_with_role(role.name(), now);
        let Some(token) = tokens.find(|token| token.sign_in && role.allows_policy()) else {
            return Ok(());
        };
        let message = format!(
            "the sign-in token {:016x} grants {}, so this role cannot allow admin:policy; nothing was changed; use \
             another role",
            token.id,
            role.name()
        );
        Err(Refusal::new(Reason::Invalid, message))
    }
}

pub(super) fn reserved(identity: &str) -> Refusal {
    let message = format!(
        "{identity} is reserved for a person who signs in at a console; choose another name"
    );
    Refusal::new(Reason::NameTaken, message)
}

/// Begins the names of people who sign in.
pub const SIGN_IN_PREFIX: &str = "sso.";
/// The end of the year 9999.
const FOR_EVER_MS: u64 = 253_402_300_799_000;
