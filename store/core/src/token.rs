//! Join tokens. Each admits one node before it expires. Only digests of the tokens are stored.

use std::fmt;

use holdfast_proto::{NodeName, Timestamp, limits};
use imbl::OrdMap;

use crate::{
    TimeJump,
    hash::{RollingHash, RowBuffer, RowHash},
    member::Role,
    reply::{Cause, Refusal},
};

/// BLAKE3-256 of a token's secret.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct TokenDigest([u8; 32]);

/// Properties of a join token.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Token {
    /// Role of the new member.
    pub role: Role,
    /// When the token expires.
    pub expires: Timestamp,
    /// The only node name that can use the token. `None`: any.
    pub name: Option<NodeName>,
}

#[derive(Clone, Default)]
pub(crate) struct Tokens {
    pub(crate) all: OrdMap<TokenDigest, Token>,
    pub(crate) hash: RollingHash,
}

impl Tokens {
    pub(crate) fn create(
        &mut self,
        digest: TokenDigest,
        token: Token,
        now: Timestamp,
    ) -> Result<(), Refusal> {
        self.remove_expired(now);
        let life_ms = token.expires.millis_since(now);
        if life_ms == 0 || life_ms > limits::TOKEN_TTL_MS {
            return Err(Cause::TokenTtl(life_ms).into());
        }
        if self.all.contains_key(&digest) {
            return Err(Cause::TokenExists.into());
        }
        if self.all.len() >= limits::TOKENS {
            return Err(Cause::TooManyTokens(self.all.len()).into());
        }
        self.insert(digest, token);
        Ok(())
    }

    /// Checks that a node with this name can use the token now. Returns the node's role.
    pub(crate) fn check(
        &self,
        digest: TokenDigest,
        name: &NodeName,
        now: Timestamp,
    ) -> Result<Role, Refusal> {
        match self.all.get(&digest) {
            None => Err(Cause::TokenUnknown.into()),
            Some(token) if token.expires <= now => Err(Cause::TokenExpired.into()),
            Some(Token {
                name: Some(meant), ..
            }) if meant != name => Err(Cause::TokenForOther(meant, name).into()),
            Some(token) => Ok(token.role),
        }
    }

    pub(crate) fn insert(&mut self, digest: TokenDigest, token: Token) {
        self.hash.add(row_hash(&digest, &token));
        if let Some(before) = self.all.insert(digest, token) {
            self.hash.remove(row_hash(&digest, &before));
        }
    }

    /// Removes a token that was used or has expired.
    pub(crate) fn remove(&mut self, digest: TokenDigest) {
        if let Some(token) = self.all.remove(&digest) {
            self.hash.remove(row_hash(&digest, &token));
        }
    }

    /// Each token keeps the time that it had left.
    pub(crate) fn correct_time(&mut self, jump: TimeJump) {
        for (digest, mut token) in self.all.clone() {
            token.expires = jump.shift(token.expires);
            self.insert(digest, token);
        }
    }

    pub(crate) fn remove_expired(&mut self, now: Timestamp) {
        let expired = self.all.iter().filter(|(_, token)| token.expires <= now);
        for digest in expired.map(|(digest, _)| *digest).collect::<Vec<_>>() {
            self.remove(digest);
        }
    }
}

fn row_hash(digest: &TokenDigest, token: &Token) -> RowHash {
    RowBuffer::new(b't')
        .bytes(&digest.0)
        .number(token.role.number())
        .number(token.expires.as_millis())
        .bytes(token.name.as_ref().map_or("", NodeName::as_str).as_bytes())
        .finish()
}

impl TokenDigest {
    /// Computes the digest of a token's secret.
    pub fn of(secret: &[u8]) -> Self {
        Self(*blake3::hash(secret).as_bytes())
    }

    /// Creates the digest from its bytes.
    pub fn from_bytes(bytes: [u8; 32]) -> Self {
        Self(bytes)
    }

    /// Names the token without giving access.
    pub fn id(&self) -> u64 {
        u64::from_be_bytes(std::array::from_fn(|place| self.0[place]))
    }

    /// The bytes of the digest.
    pub fn as_bytes(&self) -> &[u8; 32] {
        &self.0
    }
}

impl fmt::Debug for TokenDigest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("TokenDigest(..)")
    }
}
