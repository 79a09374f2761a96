//! Join tokens: what a new node needs to find a cluster, to trust it, and to join once.
//!
//! [`holdfast_model::token`] describes their text.
//!
//! The cluster stores the role, the expiry and whether a token was used, under its [digest](JoinToken::digest).

use std::{fmt, str::FromStr};

use holdfast_model::token::{JOIN as PREFIX, TokenText};
use zeroize::{Zeroize, Zeroizing};

use super::CaPin;

/// A token with which a new node finds a cluster, trusts it, and joins it once. `Debug` does not show the token's secret.
#[derive(Clone, PartialEq, Eq)]
pub struct JoinToken {
    cluster_id: String,
    secret: [u8; SECRET_BYTES],
    ca_pin: CaPin,
    endpoints: Vec<String>,
}

/// Why text is not a join token.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum TokenError {
    /// The text does not begin with the prefix of a join token.
    #[error("not a join token: it does not begin with hf1-; create one with `kvctl member token`")]
    Foreign,
    /// The token is truncated or was changed.
    #[error("the join token is damaged or truncated; copy all of it, in one line")]
    Damaged,
}

impl JoinToken {
    /// Generates a token for a cluster. `endpoints` are the addresses of the cluster's nodes (`HOST:PORT`, at least one).
    pub fn generate(cluster_id: &str, ca_pin: CaPin, endpoints: Vec<String>) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            secret: rand::random(),
            ca_pin,
            endpoints,
        }
    }

    /// The token with a secret that several nodes derive from another one.
    pub fn derived(
        cluster_id: &str,
        ca_pin: CaPin,
        endpoints: Vec<String>,
        secret: [u8; SECRET_BYTES],
    ) -> Self {
        Self {
            cluster_id: cluster_id.to_owned(),
            secret,
            ca_pin,
            endpoints,
        }
    }

    /// Returns the id of the token's cluster.
    pub fn cluster_id(&self) -> &str {
        &self.cluster_id
    }

    /// Returns the hash that the public key of the cluster CA must have.
    pub fn ca_pin(&self) -> &CaPin {
        &self.ca_pin
    }

    /// Returns the addresses, `HOST:PORT`, that the nodes had when the token was created.
    pub fn endpoints(&self) -> &[String] {
        &self.endpoints
    }

    /// Returns the BLAKE3-256 hash of the token's secret. The cluster stores only this hash.
    pub fn digest(&self) -> [u8; 32] {
        *blake3::hash(&self.secret).as_bytes()
    }

    /// Returns the token as text. Show the text only to the operator who created the token.
    pub fn reveal(&self) -> Zeroizing<String> {
        let text = TokenText {
            cluster: self.cluster_id.clone(),
            secret: Zeroizing::new(self.secret),
            pins: [*self.ca_pin.as_bytes()],
            fields: self.endpoints.clone(),
        };
        text.encode(PREFIX)
    }
}

impl FromStr for JoinToken {
    type Err = TokenError;

    fn from_str(text: &str) -> Result<Self, TokenError> {
        let body = text
            .trim()
            .strip_prefix(PREFIX)
            .ok_or(TokenError::Foreign)?;
        let text = TokenText::<1>::decode(body).ok_or(TokenError::Damaged)?;
        Ok(Self {
            cluster_id: text.cluster,
            secret: *text.secret,
            ca_pin: CaPin::from_bytes(text.pins[0]),
            endpoints: text.fields,
        })
    }
}

impl fmt::Debug for JoinToken {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JoinToken")
            .field("cluster_id", &self.cluster_id)
            .finish_non_exhaustive()
    }
}

impl Drop for JoinToken {
    fn drop(&mut self) {
        self.secret.zeroize();
    }
}

const SECRET_BYTES: usize = 16;

#[cfg(test)]
mod tests {
    use super::*;

    fn token() -> JoinToken {
        JoinToken::generate(
            "00112233445566778899aabbccddeeff",
            CaPin::from_bytes([7; 32]),
            vec!["127.0.0.1:7101".to_owned(), "[::1]:7102".to_owned()],
        )
    }

    #[test]
    fn a_token_round_trips_through_text() {
        let token = token();
        let pasted = format!("  {}\n", token.reveal().as_str());
        let again: JoinToken = pasted.parse().unwrap();
        assert!(again == token);
        assert_eq!(again.digest(), token.digest());
        assert_eq!(again.endpoints(), ["127.0.0.1:7101", "[::1]:7102"]);
    }

    #[test]
    fn truncated_or_changed_tokens_are_reported_as_damaged() {
        let text = token().reveal();
        for end in PREFIX.len()..text.len() {
            assert_eq!(
                text[..end].parse::<JoinToken>().err(),
                Some(TokenError::Damaged),
                "{end}"
            );
        }
        let altered = text.replacen(
            &text[40..41],
            if &text[40..41] == "A" { "B" } else { "A" },
            1,
        );
        assert_eq!(
            altered.parse::<JoinToken>().err(),
            Some(TokenError::Damaged)
        );
        assert_eq!(
            "K10abc".parse::<JoinToken>().err(),
            Some(TokenError::Foreign)
        );
    }

    #[test]
    fn secrets_are_unique_and_hidden_from_debug() {
        let (one, two) = (token(), token());
        assert_ne!(one.digest(), two.digest());
        assert!(!format!("{one:?}").contains(&hex::encode(one.secret)));
        assert!(!format!("{one:?}").contains(one.reveal().as_str()));
    }
}
