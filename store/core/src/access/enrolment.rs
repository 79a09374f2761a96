//! Enrolment tokens: each use gives a machine an identity with the token's roles.
//!
//! Invariants:
//! 1. A token takes over a name that has a certificate or a role only if its pattern is exactly that name.
//! 2. An enrolment that is repeated with the same name and key uses the token once.
//! 3. A token that has ended is kept for a while, so that its holder can be told why.

use std::sync::Arc;

use holdfast_proto::{Timestamp, limits, v1};

use super::{
    Access, GrantChange, Origin, PolicyError, check_identity, short_name, too_many, unknown_role,
};
use crate::{
    limits::Limits,
    reply::{Reason, Refusal},
    token::TokenDigest,
};

impl Access {
    /// All enrolment tokens, also those that have ended lately.
    pub fn tokens(&self) -> impl Iterator<Item = &v1::EnrolmentToken> {
        self.tokens.values()
    }

    /// Returns the token if it admits this identity with the key of this certificate id.
    pub fn check_enrolment(
        &self,
        digest: TokenDigest,
        identity: &str,
        certificate: u64,
        now: Timestamp,
    ) -> Result<&v1::EnrolmentToken, Refusal> {
        let refuse = |why: &str| {
            let message = format!("{why}; ask an administrator for a new one");
            Err(Refusal::new(Reason::TokenInvalid, message))
        };
        let name = short_name(identity);
        let Some(token) = self.tokens.get(&digest) else {
            return refuse("this cluster does not know the token, or it ended long ago");
        };
        if token.revoked_at_ms != 0 {
            return refuse("the token was revoked");
        }
        if token.expires_at_ms <= now.as_millis() {
            return refuse("the token has expired");
        }
        if self.is_repeated(token, identity, certificate) {
            return Ok(token);
        }
        if token.used >= token.uses {
            return refuse("the token is used up");
        }
        if !matches(&token.name, name) {
            return refuse(&format!("the token is for {}, not for {name}", token.name));
        }
        let exists = self.identities.contains_key(identity) || !self.roles_of(identity).is_empty();
        if self.is_revoked(identity) {
            let message = format!("{identity} was revoked, and stays so; choose another name");
            return Err(Refusal::new(Reason::NameTaken, message));
        }
        if exists && token.name != name {
            let message = format!(
                "{identity} exists already; choose another name, or ask an administrator for a token for this one \
                 (`kvctl identity token --name {name}`)"
            );
            return Err(Refusal::new(Reason::NameTaken, message));
        }
        Ok(token)
    }

    pub(super) fn enroll(
        &mut self,
        identity: Arc<str>,
        certificate: v1::IdentityCertificate,
        digest: TokenDigest,
        now: Timestamp,
        settled: Timestamp,
        limits: &Limits,
    ) -> Result<(), Refusal> {
        let token = self.check_enrolment(digest, &identity, certificate.id, now)?;
        let (mut token, mut changed) = (token.clone(), self.clone());
        let origin = Origin::Token(digest);
        changed.certify(identity.clone(), certificate, origin, settled, limits)?;
        if !self.is_repeated(&token, &identity, certificate.id) {
            let grant = GrantChange {
                identity,
                add: token.roles.iter().map(|role| role[..].into()).collect(),
                remove: Vec::new(),
            };
            changed.change_grant(grant, now, limits)?;
            token.used += 1;
            changed.insert_token(digest, token);
        }
        *self = changed;
        Ok(())
    }

    fn is_repeated(&self, token: &v1::EnrolmentToken, identity: &str, certificate: u64) -> bool {
        let known = self.identity(identity);
        let listed = known.and_then(|known| known.certificate(certificate));
        listed.is_some_and(|listed| listed.token == token.id)
    }

    pub(super) fn create_token(
        &mut self,
        digest: TokenDigest,
        token: v1::EnrolmentToken,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        if let Some(missing) = token.roles.iter().find(|name| self.role(name).is_none()) {
            return Err(Refusal::new(Reason::Invalid, unknown_role(missing)));
        }
        if self.tokens.len() >= limits::ENROLMENT_TOKENS {
            self.remove_tokens(|token| !is_usable(token, now));
        }
        if self.tokens.len() >= limits::ENROLMENT_TOKENS {
            return Err(too_many("usable tokens", limits::ENROLMENT_TOKENS));
        }
        self.insert_token(digest, token);
        Ok(())
    }

    pub(super) fn revoke_token(&mut self, id: u64, now: Timestamp) -> Result<(), Refusal> {
        if !self.tokens().any(|token| token.id == id) {
            let message = "there is no token with this id; see `kvctl identity token list`";
            return Err(Refusal::new(Reason::Invalid, message));
        }
        self.revoke_matching(now, |token| token.id == id);
        Ok(())
    }

    /// Revokes the tokens that were created before a time.
    pub(crate) fn revoke_tokens(&mut self, before: Timestamp, now: Timestamp) {
        self.revoke_matching(now, |token| token.created_at_ms < before.as_millis());
    }

    pub(super) fn revoke_matching(
        &mut self,
        now: Timestamp,
        is_meant: impl Fn(&v1::EnrolmentToken) -> bool,
    ) {
        for (digest, mut token) in self.tokens.clone() {
            if is_meant(&token) && token.revoked_at_ms == 0 {
                token.revoked_at_ms = now.as_millis();
                self.insert_token(digest, token);
            }
        }
    }

    pub(crate) fn remove_old_tokens(&mut self, now: Timestamp) {
        self.remove_tokens(|token| token.expires_at_ms.saturating_add(KEPT_MS) < now.as_millis());
    }

    /// The id of a usable token that grants this role.
    pub(super) fn token_with_role(&self, role: &str, now: Timestamp) -> Option<u64> {
        let mut usable = self.tokens().filter(|token| is_usable(token, now));
        let token = usable.find(|token| token.roles.iter().any(|one| one == role));
        token.map(|token| token.id)
    }
}

/// Checks a pattern of names: a name in which `*` stands for any text.
pub fn check_name_pattern(pattern: &str) -> Result<(), PolicyError> {
    let example = format!("client/{}", pattern.replace('*', "x"));
    check_identity(&example).map_err(|_| PolicyError::NamePattern)
}

fn is_usable(token: &v1::EnrolmentToken, now: Timestamp) -> bool {
    token.revoked_at_ms == 0 && token.used < token.uses && token.expires_at_ms > now.as_millis()
}

fn matches(pattern: &str, name: &str) -> bool {
    let Some((first, others)) = pattern.split_once('*') else {
        return pattern == name;
    };
    let (middle, last) = others.rsplit_once('*').unwrap_or(("", others));
    let rest = name
        .strip_prefix(first)
        .and_then(|rest| rest.strip_suffix(last));
    let mut parts = middle.split('*');
    rest.and_then(|rest| parts.try_fold(rest, |rest, part| Some(rest.split_once(part)?.1)))
        .is_some()
}

/// How long a token is kept after its expiry, in ms.
const KEPT_MS: u64 = 30 * 24 * 60 * 60 * 1_000;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_asterisk_stands_for_any_text() {
        for (pattern, name) in [
            ("*", "a"),
            ("pc-*", "pc-7"),
            ("*-w*-*1", "a-web-01"),
            ("a", "a"),
        ] {
            assert!(matches(pattern, name), "{pattern} {name}");
        }
        for (pattern, name) in [
            ("pc-*", "xpc-7"),
            ("ab*ba", "aba"),
            ("*a*a*", "ba"),
            ("a", "ab"),
        ] {
            assert!(!matches(pattern, name), "{pattern} {name}");
        }
    }
}
