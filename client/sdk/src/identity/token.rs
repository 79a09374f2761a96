//! Creates, lists and revokes enrolment tokens.

use std::time::Duration;

use holdfast_proto::{Timestamp, v1};

use crate::{
    AccessClient, ReadError, Secret, WriteError, client::call::Call, transport::attempt::Attempt,
};

/// The options of a new enrolment token, which define what it allows.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenOptions {
    /// The roles of each new identity. Default: none.
    pub roles: Vec<String>,
    /// The names that machines may choose, where `*` stands for any text. A machine whose name exists already waits
    /// for its admission, unless the pattern is exactly that name. Default: `*`.
    pub names: String,
    /// The number of machines that can use the token. Default: 1.
    pub uses: u32,
    /// How long the token can be used; at most a year. Default: a day.
    pub ttl: Duration,
    /// How long each issued certificate is valid. Default: a year.
    pub validity: Duration,
    /// Whether the issued certificates are temporary, and therefore not renewed. Default: false.
    pub temporary: bool,
    /// Whether a machine at once replaces an enrolled machine of the same name, if that one has no
    /// other roles than the token's. Default: false.
    pub replace: bool,
    /// Whether the token is for a console that signs people in; see [`TokenOptions::for_sign_in`].
    /// Default: false.
    pub sign_in: bool,
}

/// An enrolment token without its secret.
#[derive(Clone, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub struct TokenInfo {
    /// The id that names the token in lists and in the audit log.
    pub id: u64,
    /// The options that the token was created with.
    pub options: TokenOptions,
    /// The number of machines that have used the token.
    pub used: u32,
    /// When the token expires.
    pub expires_at: Timestamp,
    /// The identity that created the token.
    pub author: String,
    /// Whether the token can be used.
    pub state: TokenState,
}

/// Whether a token can be used.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum TokenState {
    /// The token can be used.
    Valid,
    /// The token has no uses left.
    Used,
    /// The token has expired.
    Expired,
    /// An administrator, a new CA or a recovery has revoked the token.
    Revoked,
}

impl Default for TokenOptions {
    fn default() -> Self {
        let day = Duration::from_secs(24 * 60 * 60);
        Self {
            roles: Vec::new(),
            names: "*".to_owned(),
            uses: 1,
            ttl: day,
            validity: 365 * day,
            temporary: false,
            replace: false,
            sign_in: false,
        }
    }
}

impl TokenOptions {
    /// Returns the options for a token with which a console signs people in as `sso.NAME`, with
    /// some of these roles, for an hour at a time. The cluster ignores `names`, `uses` and `ttl`:
    /// the token lasts until it is revoked.
    pub fn for_sign_in(roles: Vec<String>) -> Self {
        Self {
            roles,
            validity: Duration::from_secs(60 * 60),
            temporary: true,
            sign_in: true,
            ..Self::default()
        }
    }
}

impl TokenState {
    /// The name of the state in lower case.
    pub fn as_str(self) -> &'static str {
        match self {
            Self::Valid => "valid",
            Self::Used => "used",
            Self::Expired => "expired",
            Self::Revoked => "revoked",
        }
    }
}

impl AccessClient {
    /// Creates an enrolment token, and returns its text, which the cluster does not keep.
    pub async fn create_token(
        &self,
        options: TokenOptions,
    ) -> Result<(Secret<String>, TokenInfo), WriteError> {
        let request = v1::TokenCreateRequest {
            token: Some(v1::EnrolmentToken {
                roles: options.roles,
                name: options.names,
                uses: options.uses,
                validity_ms: options.validity.as_millis() as u64,
                temporary: options.temporary,
                replace: options.replace,
                sign_in: options.sign_in,
                ..v1::EnrolmentToken::default()
            }),
            ttl_ms: options.ttl.as_millis() as u64,
        };
        // Each attempt creates a token.
        let call = Call {
            hedge: false,
            ..self.client.write_call()
        };
        let rpc = async |attempt: Attempt, request| attempt.access().token_create(request).await;
        let response = self.client.send(call, &request, rpc).await?.message;
        let token = TokenInfo::from_wire(response.token.unwrap_or_default(), 0);
        Ok((Secret::new(response.text), token))
    }

    /// Lists the enrolment tokens, oldest first. A token stays listed until 30 days after its
    /// expiry.
    pub async fn tokens(&self) -> Result<Vec<TokenInfo>, ReadError> {
        let rpc = async |attempt: Attempt, request| attempt.access().token_list(request).await;
        let response = self.client.send_read(&v1::TokenListRequest {}, rpc);
        let v1::TokenListResponse { tokens, now_ms, .. } = response.await?.message;
        let tokens = tokens.into_iter();
        Ok(tokens
            .map(|one| TokenInfo::from_wire(one, now_ms))
            .collect())
    }

    /// Revokes an enrolment token. Machines that have used it keep their identities.
    pub async fn revoke_token(&self, id: u64) -> Result<(), WriteError> {
        let write = self.client.begin_write();
        let request = v1::TokenRevokeRequest {
            request: Some(write.id().into()),
            id,
        };
        let rpc = async |attempt: Attempt, request| attempt.access().token_revoke(request).await;
        self.client.send_write(&request, rpc).await?;
        Ok(())
    }
}

impl TokenInfo {
    fn from_wire(wire: v1::EnrolmentToken, now_ms: u64) -> Self {
        Self {
            id: wire.id,
            state: match () {
                () if wire.revoked_at_ms != 0 => TokenState::Revoked,
                () if wire.used >= wire.uses => TokenState::Used,
                () if wire.expires_at_ms <= now_ms => TokenState::Expired,
                () => TokenState::Valid,
            },
            options: TokenOptions {
                roles: wire.roles,
                names: wire.name,
                uses: wire.uses,
                ttl: Duration::from_millis(wire.expires_at_ms.saturating_sub(wire.created_at_ms)),
                validity: Duration::from_millis(wire.validity_ms),
                temporary: wire.temporary,
                replace: wire.replace,
                sign_in: wire.sign_in,
            },
            used: wire.used,
            expires_at: Timestamp::from_millis(wire.expires_at_ms),
            author: wire.author,
        }
    }
}
